#!/usr/bin/env bash
# fuzz.sh [TARGET|all] [SECONDS]: builds fuzz/ and runs each target for SECONDS (120). Corpora, logs and failing inputs are kept
# in target/fuzz. See fuzz/README.md.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
out=$PWD/target/fuzz
seconds=${2:-120}

build=(--manifest-path fuzz/Cargo.toml --target-dir "$out")
case ${1:-all} in plugin-*) build+=(--no-default-features) ;; esac

# The same versions as in the product. Cargo adds libFuzzer and drops what is not needed.
[ fuzz/Cargo.lock -nt Cargo.lock ] || cp Cargo.lock fuzz/Cargo.lock
RUSTC_WRAPPER=$PWD/fuzz/instrument.sh cargo build --quiet "${build[@]}"
fuzzer=$out/debug/levada-fuzz

if [ "${1:-all}" = all ]; then mapfile -t targets < <(env -u FUZZ_TARGET "$fuzzer" 2>/dev/null); else targets=("$1"); fi
failed=0
for target in "${targets[@]}"; do
  mkdir -p "$out/corpus/$target" "$out/failures"
  if FUZZ_TARGET=$target FUZZ_CORPUS=$out/corpus/$target "$fuzzer" -max_total_time="$seconds" -timeout=10 -max_len=8192 \
    -rss_limit_mb=512 -artifact_prefix="$out/failures/$target-" "$out/corpus/$target" >"$out/$target.log" 2>&1; then
    echo "ok $target: $(grep DONE "$out/$target.log" | tr -s '\t' ' ')"
  else
    failed=1
    echo "FAILED $target:"
    grep -A1 -E 'panicked|SUMMARY|Test unit written' "$out/$target.log" | cut -c1-300 || tail -20 "$out/$target.log"
  fi
done
exit $failed
