#!/usr/bin/env bash
# Fails if a program that follows the manual of the latest release would not compile against the public crates of this tree.
# The release's unlisted-api.txt has patterns for the items that its manual does not show as current.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The tool builds each crate in a directory of its own. This lets them share their dependencies.
export CARGO_BUILD_BUILD_DIR=$PWD/target/semver-checks/build CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0

RELEASE=bfcf2e75
for package in levada-connector-api levada-client levada-streams; do
  # Without --release-type, a step such as that from 0.2 to 0.3 would count as a major release, which may break anything.
  report=$(cargo semver-checks --baseline-rev $RELEASE --release-type minor --all-features --color never --package $package) && continue

  # A failure without any item is one of the tool or of the build.
  items=$(sed -n '/^Failed in:/,/^$/s/^  //p' <<<"$report")
  if [ -z "$items" ] || grep -vEf tests/released/$RELEASE/unlisted-api.txt <<<"$items"; then
    printf '%s\n' "$report"
    exit 1
  fi
done
