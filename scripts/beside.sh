#!/usr/bin/env bash
# beside.sh 'SHELL COMMAND' COMMAND...: runs both at the same time, waits for both, and fails if either fails.
# Installing tools mostly waits for the network, so it costs little beside a build.
set -uo pipefail
bash -c "$1" &
background=$!
"${@:2}"
code=$?
wait "$background" && exit "$code"
