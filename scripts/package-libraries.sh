#!/usr/bin/env bash
# make package-libraries: packs the public crates with their workspace dependencies, and the Python package, into
# target/libraries. It uploads nothing. Arguments go to `cargo package`: --no-verify skips the build of each crate.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
OUT=target/libraries
PYTHON=target/test-venv/bin/python

selection=$(cargo metadata --no-deps --format-version 1 | $PYTHON -c '
import json, sys
print(*("--package=" + crate["name"] for crate in json.load(sys.stdin)["packages"] if crate["publish"] is None))')
read -ra crates <<<"$selection"

rm -rf "$OUT/package" "$OUT/python"
cargo package --locked --all-features --target-dir "$OUT" "${crates[@]}" "$@"

# The wheel is built from the source archive, and must work without the repository.
$PYTHON -m build --outdir "$OUT/python" connector-api/python
$PYTHON -I -S -c 'import sys; sys.path.append(sys.argv[1]); import levada_connector' "$OUT"/python/*.whl

# A registry shows the README as the package's page.
for crate in client connector-api streams; do
    tar -tzf "$OUT/package/levada-$crate"-[0-9]*.crate | grep '^[^/]*/README.md$'
done
tar -tzf "$OUT"/python/*.tar.gz | grep '^[^/]*/README.md$'

ls "$OUT"/package/*.crate "$OUT"/python/*
