#!/bin/bash
# In the guest: runs each script that the host puts into /share/jobs, and leaves its output and exit status beside it.
cd /share/jobs || exit
shopt -s nullglob

# Starting `sleep` several times a second is expensive under emulation. A read that times out is not.
exec {idle}<> <(:)
: >ready

while :; do
  for file in *.job; do
    job=${file%.job}
    mv "$file" "$job.running"
    { bash "$job.running" </dev/null >"$job.stdout" 2>"$job.stderr" {idle}<&-; echo $? >"$job.status"; } &
  done
  read -r -t 0.3 -u "$idle"
done
