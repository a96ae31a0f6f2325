#!/usr/bin/env bash
# Runs the workspace's documentation tests. rustdoc needs seconds to find that a library has none, so it gets only
# the libraries that include a file as documentation, or that have a fenced or indented block in a comment.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

packages=()
for library in $(git ls-files --cached --others --exclude-standard '*/src/lib.rs'); do
  crate=${library%/src/lib.rs}
  grep -q "^    \"$crate\",$" Cargo.toml || continue

  if grep -rqE --include '*.rs' '//[/!]( *```| *~~~| {5})|doc = include_str' "$crate/src"; then
    packages+=(--package "$(awk -F '"' '/^name = / { print $2; exit }' "$crate/Cargo.toml")")
  fi
done

exec scripts/cargo-dev.sh test "${packages[@]}" --doc --quiet
