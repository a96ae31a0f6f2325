#!/usr/bin/env bash
# Cargo's RUSTC_WRAPPER for scripts/fuzz.sh: adds libFuzzer's coverage counters to Levada's own crates, on the stable toolchain.
# Dependencies get none, so that the fuzzer spends its time on our code.
case ${CARGO_PKG_NAME:-}:${CARGO_CRATE_NAME:-} in
  levada-connector-derive:* | *:build_script_*) exec "$@" ;;
  levada-*)
    exec "$@" -C passes=sancov-module -C llvm-args=-sanitizer-coverage-level=3 -C llvm-args=-sanitizer-coverage-inline-8bit-counters \
      -C llvm-args=-sanitizer-coverage-pc-table -C llvm-args=-sanitizer-coverage-trace-compares
    ;;
  *) exec "$@" ;;
esac
