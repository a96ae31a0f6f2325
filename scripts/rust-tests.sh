#!/usr/bin/env bash
# rust-tests.sh CRATE|workspace [NEXTEST-ARGUMENT...]: clippy and the tests, each test with a timeout (.config/nextest.toml).
# Without arguments for nextest, the documentation tests follow.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
case $1 in
  workspace) packages=(--workspace) ;;
  levada-bus) packages=(--package "$1" --features rdkafka) ;;
  levada-connector-kit | levada-formats) packages=(--package "$1" --all-features) ;;
  *) packages=(--package "$1") ;;
esac
shift

# Clippy's driver compiles the workspace's own crates, so that one pass both lints and builds them.
RUSTC_WORKSPACE_WRAPPER=$(rustc --print sysroot)/bin/clippy-driver
export RUSTC_WORKSPACE_WRAPPER
# The form in which `cargo clippy -- -D warnings` passes this to the driver.
export CLIPPY_ARGS=-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__

# librdkafka is compiled with the same flags in every profile. If a release build has the locked version, link that one
# instead of running the build script again.
options=(--locked)
version=$(sed -n '/^name = "rdkafka-sys"$/{n;s/^version = "\(.*\)"$/\1/p;}' Cargo.lock)
for build in target/release/build/rdkafka-sys-*; do
  if [ -f "$build/out/src/librdkafka.a" ] && grep -qsF "rdkafka-sys-$version/" "target/release/deps"/rdkafka_sys-*.d \
    && ! grep -qs openssl-build "$build/out/Makefile.config"; then
    table=target.$(rustc --print host-tuple).rdkafka
    options+=(--config "$table.rustc-link-search=['native=$PWD/$build/out/src']" --config "$table.rustc-link-lib=['static=rdkafka']")
    break
  fi
done

# Three slots for each core: see `threads-required` in .config/nextest.toml.
export NEXTEST_TEST_THREADS=${NEXTEST_TEST_THREADS:-$((3 * $(nproc)))}
cargo nextest run "${options[@]}" "${packages[@]}" --no-tests "$([ $# = 0 ] && echo warn || echo fail)" "$@"
case "$# ${packages[*]}" in
  *xtask | *-bench | *-plugin) ;; # they have no library with documentation
  "0 "*) cargo test "${options[@]}" "${packages[@]}" --doc --quiet ;;
esac
