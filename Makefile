# Levada: what a user or a CI machine runs. Everything works on a plain Debian machine; what is missing is installed
# by scripts/setup-test-tools.sh (apt packages, a Python venv and tools under target/). No container engine is needed.
export PATH := $(PATH):$(HOME)/.cargo/bin:$(CURDIR)/target/test-tools/rust/bin
PYTEST = target/test-venv/bin/pytest
PART = scripts/part.sh
BESIDE = scripts/beside.sh
RELEASE = cargo build --release --locked -p levada
.DEFAULT_GOAL := help
.PHONY: help build plugins java-host demo check test test-long test-placements test-rust test-foreign fuzz bench package lint fmt clean-tools

# No test may contact a cloud's instance metadata service.
check test test-long test-placements test-rust test-foreign bench demo: export AWS_EC2_METADATA_DISABLED = true

help: ## this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  make %-15s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## the release binary, target/release/levada
	@scripts/setup-test-tools.sh build
	$(RELEASE)

PLUGINS = file http postgres s3
plugins: ## the file, HTTP, PostgreSQL and S3 connectors as libraries for plugin.path, in target/plugins
	@scripts/setup-test-tools.sh build
	cargo build --release --locked -p levada $(PLUGINS:%=-p levada-connector-%-plugin)
	install -D -t target/plugins $(PLUGINS:%=target/release/liblevada_connector_%.so)

java-host: ## the host for Kafka Connect plugin jars, in target/java-host; needs a JDK 17 and Maven
	@scripts/setup-test-tools.sh java-host
	scripts/java-host.sh

demo: PROFILE ?= quick
demo: ## a database's changes into files and S3, a mirror, Iceberg and HTTP with real data and a kill -9 half-way; PROFILE=release for full speed
	@echo "The first run takes about 8 minutes on two cores, later ones about one."
	@echo "[1/3] Installing the compilers"
	@scripts/setup-test-tools.sh compilers
	@echo "[2/3] Building Levada with the profile '$(PROFILE)', and installing what the demo needs"
	@$(BESIDE) "scripts/setup-test-tools.sh demo" cargo build --profile $(PROFILE) --locked -p levada -p levada-streams-bench --bin levada --bin order-totals \
		--no-default-features --features levada/http,levada/iceberg,levada/mysql,levada/postgres,levada/s3,levada/sql
	@echo "[3/3] Running the demo"
	@scripts/demo.sh $(PROFILE)

check: ## formatting, clippy and the tests of one crate: make check CRATE=levada-transforms [ARGS=filter]
	@test -n "$(CRATE)" || { echo "usage: make check CRATE=NAME; CONTRIBUTING.md lists the crates" >&2; exit 2; }
	@scripts/setup-test-tools.sh check $(CRATE)
	cargo fmt -p $(CRATE) --check
	scripts/rust-tests.sh $(CRATE) $(ARGS)

test: export PROPTEST_RNG_SEED ?= 1 # the same histories at each run; `make test-long` tries others
test: ## everything CI runs: linters, Rust tests and the foreign-client suites, on one development build
	@$(PART) --begin
	@$(PART) "build tools" scripts/setup-test-tools.sh check levada-bus
	@$(PART) formatting cargo fmt --all --check
	@$(PART) "clippy and build, beside the installation of the test tools" \
		$(BESIDE) "scripts/setup-test-tools.sh test && scripts/java-host.sh" scripts/rust-tests.sh workspace --no-run
	@$(PART) "Python and JavaScript linters" scripts/lint-scripts.sh
	@$(PART) "dependency rules" cargo deny --locked check --hide-inclusion-graph bans licenses sources
	@$(PART) "Rust tests" scripts/rust-tests.sh workspace
	@$(PART) "foreign clients" $(PYTEST) tests/foreign -m "not long" --durations 15 --numprocesses 2 --dist loadfile
	@$(PART) --end

test-long test-placements: export LEVADA_BIN ?= $(CURDIR)/target/release/levada
test-long: ## the release build, more seeds, more kill -9 rounds, a second S3 server, the public Rust API, and a soak test (LEVADA_SOAK_SECONDS, 3600)
	@scripts/setup-test-tools.sh long
	scripts/check-api.sh
	scripts/java-host.sh
	$(RELEASE)
	scripts/rust-tests.sh workspace
	NEXTEST_PROFILE=long scripts/rust-tests.sh workspace --run-ignored only
	scripts/test-seaweedfs.sh
	$(PYTEST) tests/foreign --rounds 10
	$(MAKE) test-placements

PLACEMENT_SUITES = placements changes files http http_runtime postgres s3 preview connect_kill9
test-placements: plugins ## the connector suites again, with the libraries of `make plugins` in a process and in the daemon
	@scripts/setup-test-tools.sh test
	LEVADA_TEST_PLACEMENT=process $(PYTEST) $(PLACEMENT_SUITES:%=tests/foreign/test_%.py) -m "not long" $(ARGS)
	LEVADA_TEST_PLACEMENT=dylib $(PYTEST) $(PLACEMENT_SUITES:%=tests/foreign/test_%.py) -m "not long" $(ARGS)

test-rust: ## only clippy and the Rust tests; ARGS go to nextest
	@scripts/setup-test-tools.sh test
	scripts/rust-tests.sh workspace $(ARGS)

test-foreign: ## only the foreign-client suites; ARGS go to pytest
	@scripts/setup-test-tools.sh test
	@scripts/java-host.sh
	scripts/cargo-dev.sh build -p levada -p levada-connector-api -p levada-streams --bins --examples
	$(PYTEST) tests/foreign $(ARGS)

fuzz: ## coverage-guided fuzzing of the parsers, two minutes each: make fuzz [ARGS='TARGET|all SECONDS']
	@scripts/setup-test-tools.sh build
	scripts/fuzz.sh $(ARGS)

bench: PROFILE ?= release
bench: ## speed and memory, side by side with Apache Kafka and Connect; PROFILE=dist as packaged, or profiling
	@scripts/setup-test-tools.sh bench
	@scripts/java-host.sh
	cargo build --profile $(PROFILE) --locked -p levada -p levada-streams-bench -p levada-records-bench
	@LEVADA_BIN=$${LEVADA_BIN:-$(CURDIR)/target/$(PROFILE)/levada} target/test-venv/bin/python bench/run.py $(ARGS)

package: ## a Debian package, a tar archive and their checksums in target/package, with LTO and OpenSSL compiled in
	@scripts/setup-test-tools.sh package
	cargo build --profile dist --locked -p levada --features vendored-openssl
	@LEVADA_BIN=target/dist/levada scripts/package.sh

lint: ## all linters: rustfmt, clippy, tidy, cargo-deny, ruff, mypy, ESLint
	@scripts/setup-test-tools.sh lint
	cargo fmt --all --check
	cargo fmt --manifest-path fuzz/Cargo.toml --check
	scripts/cargo-dev.sh check --workspace --all-targets
	cargo xtask tidy
	cargo deny --locked check --hide-inclusion-graph bans licenses sources
	scripts/lint-scripts.sh

fmt: ## formats the code
	cargo fmt --all

clean-tools: ## removes what setup-test-tools.sh put under target/
	rm -rf target/test-tools target/test-venv target/peers
