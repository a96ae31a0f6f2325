# Levada: what a user or a CI machine runs. Everything works on a plain Debian machine; what is missing is installed
# by scripts/setup-test-tools.sh (apt packages, a Python venv and jars under target/). No container engine is needed.
CARGO ?= $(shell command -v cargo || echo $(HOME)/.cargo/bin/cargo)
PYTEST = target/test-venv/bin/pytest
PART = scripts/part.sh
.DEFAULT_GOAL := help
.PHONY: help build demo test test-long test-rust test-foreign bench package lint fmt clean-tools

help: ## this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  make %-13s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## the release binary, target/release/levada
	@scripts/setup-test-tools.sh build
	$(CARGO) build --release --locked --workspace

demo: ## files, PostgreSQL, S3 and HTTP with real data and a kill -9 half-way
	@scripts/setup-test-tools.sh demo
	$(CARGO) build --release --locked --workspace
	@scripts/demo.sh

test: export PROPTEST_RNG_SEED ?= 1 # the same histories at each run; `make test-long` tries others
test: ## everything CI runs: formatting, clippy, Rust tests, packages, foreign clients against the release binary
	@$(PART) --begin
	@$(PART) "test tools" scripts/setup-test-tools.sh test
	@$(PART) formatting $(CARGO) fmt --all --check
	@$(PART) tidy $(CARGO) xtask tidy
	@$(PART) "clippy and build of all targets" scripts/with-clippy.sh $(CARGO) test --locked --workspace --no-run
	@$(PART) "Rust tests" scripts/with-clippy.sh $(CARGO) test --locked --workspace
	@$(PART) "release build" $(CARGO) build --release --locked -p levada
	@$(PART) packages scripts/package.sh
	@$(PART) "foreign clients" $(PYTEST) tests/foreign -m "not long" --durations 15
	@$(PART) --end

test-long: ## more seeds, more kill -9 rounds, fuzz runs
	@scripts/setup-test-tools.sh long
	$(CARGO) test --locked --workspace -- --include-ignored
	$(CARGO) build --release --locked -p levada
	@scripts/package.sh
	$(PYTEST) tests/foreign --rounds 10

test-rust: ## only the Rust tests
	@scripts/setup-test-tools.sh build
	$(CARGO) test --locked --workspace

test-foreign: ## only the foreign-client suites; ARGS go to pytest
	@scripts/setup-test-tools.sh test
	$(CARGO) build --release --locked -p levada
	@scripts/package.sh
	$(CARGO) build --locked -p levada-connector-api -p levada-streams --examples
	$(PYTEST) tests/foreign $(ARGS)

bench: ## speed and memory, side by side with Apache Kafka and Connect
	@scripts/setup-test-tools.sh bench
	$(CARGO) build --release --locked --workspace
	@target/test-venv/bin/python bench/run.py $(ARGS)

package: ## a Debian package and a tar archive in target/package
	@scripts/setup-test-tools.sh build
	$(CARGO) build --release --locked -p levada
	@scripts/package.sh

lint: ## formatting, clippy, dependency direction and file sizes, dependency licences
	$(CARGO) fmt --all --check
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings
	$(CARGO) xtask tidy
	@if command -v cargo-deny >/dev/null; then $(CARGO) deny --locked check bans licenses sources; else echo "lint: cargo-deny is not installed, its check was not run"; fi

fmt: ## formats the code
	$(CARGO) fmt --all

clean-tools: ## removes what setup-test-tools.sh put under target/
	rm -rf target/test-tools target/test-venv target/peers
