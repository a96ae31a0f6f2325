#!/usr/bin/env bash
# part.sh NAME COMMAND...: runs one part of `make test` or `make test-full`, and notes how long it took and its CPU time.
# `part.sh --begin` forgets earlier notes, unless LEVADA_KEEP_PARTS is set;
# `part.sh --end` prints the ten slowest parts. A part that fails prints them too, and gives its exit code.
set -uo pipefail
NOTES=$(dirname "${BASH_SOURCE[0]}")/../target/parts.txt

summary() {
  sort -rn "$NOTES" | awk -F '\t' -v row='  %5d s  %5d s of CPU  %s\n' 'NR <= 10 { printf row, $1, $2, $3 } { all += $1; cpu += $2 } END { printf row, all, cpu, "all parts" }'
}

# The machine's count, because a killed server's time does not always reach its parent's.
cpu_seconds() {
  awk '/^cpu / { print int(($2 + $3 + $4) / 100) }' /proc/stat 2>/dev/null || echo 0
}

case "$1" in
  --begin) [ -n "${LEVADA_KEEP_PARTS:-}" ] || rm -f "$NOTES"; exit ;;
  --end) echo "the slowest parts:"; summary; exit ;;
esac
name=$1; shift
printf '\n== %s\n' "$name"
start=$SECONDS cpu=$(cpu_seconds)
"$@"; code=$?
mkdir -p "$(dirname "$NOTES")"
printf '%s\t%s\t%s\n' $((SECONDS - start)) $(($(cpu_seconds) - cpu)) "$name$([ $code = 0 ] || echo " (failed)")" >>"$NOTES"
if [ $code != 0 ]; then echo "== $name failed with exit code $code"; summary; fi
exit $code
