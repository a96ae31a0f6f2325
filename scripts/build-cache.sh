#!/usr/bin/env bash
# build-cache.sh restore|save: keeps the development build of the third-party crates, and third-party test tools, for the next clone.
# The cache is the directory levada/third-party below XDG_CACHE_HOME. It has one entry, and you can delete it at any time.
# Cargo's fingerprints and the stamps of setup-test-tools.sh still decide what is current.
set -euo pipefail
shopt -s nullglob
cd "$(dirname "${BASH_SOURCE[0]}")/.."
PATH=$PATH:$HOME/.cargo/bin
CACHE=${XDG_CACHE_HOME:-$HOME/.cache}/levada/third-party
# What the suites need on the disk, and the size of an entry.
REQUIRED_GB=$((15 + 5))
# These work at any path. Each is DIRECTORY:STAMP in target/test-tools.
TOOLS=(azurite:azurite duckdb-iceberg:duckdb-iceberg kafkajs:kafkajs node:eslint postgres-18:postgres18 postgres-19:postgres19)

say() { printf 'build cache: %s\n' "$*" >&2; }

key() {
  {
    # Cargo does not notice a new C compiler or system library. A new machine may have none of these yet.
    { rustc -vV && cc --version && pkg-config --modversion openssl && python3 -VV && node --version; } 2>/dev/null || true
    grep '^checksum' Cargo.lock
    sed -n '/^\[profile.dev\]/,/^\[profile.release\]/p' Cargo.toml | grep -v '^#\|^levada'
    cat .cargo/config.toml xtask/features/Cargo.toml tests/foreign/requirements.txt .config/lint-requirements.txt
  } | sha256sum | cut -c 1-16
}

# The paths below target/ that an entry holds. All files of one compilation have its hash in their names.
contents() (
  cd target
  printf '%s\n' debug/{.fingerprint,build,deps}/* |
    grep -Ff <(printf '%s\n' debug/.fingerprint/* | grep -Ev '/(levada|xtask)-' | sed 's/.*-/-/')

  printf '%s\n' test-venv test-tools/python*.stamp
  for tool in "${TOOLS[@]}"; do
    [ ! -d "test-tools/${tool%:*}" ] || printf 'test-tools/%s\n' "${tool%:*}" "${tool#*:}.stamp"
  done
)

restore() {
  if [ -e target ] || [ ! -d "$ENTRY" ]; then
    say "nothing to restore"
    return
  fi

  # The rename ensures that an interrupted copy is never used.
  STAGING=$(mktemp -d .target.XXXXXX)
  cp -a "$ENTRY" "$STAGING/target"

  # Python's entry points name their interpreter by its absolute path.
  python3 - "$STAGING/target" "$PWD" <<'P'
import os, pathlib, sys
target = pathlib.Path(sys.argv[1])
old, new = ((root + b"/target/test-venv") for root in ((target / "saved-from").read_bytes(), os.fsencode(sys.argv[2])))
for script in (target / "test-venv/bin").iterdir():
    if script.is_file() and not script.is_symlink():
        script.write_bytes(script.read_bytes().replace(old, new))
P
  mv "$STAGING/target" target
  say "restored from $ENTRY"
}

save() {
  [ ! -d "$ENTRY" ] || return 0

  rm -rf "$CACHE"
  mkdir -p "$CACHE"
  if [ "$(df --output=avail -BG "$CACHE" | tr -dc 0-9)" -lt $REQUIRED_GB ]; then
    say "not saved, because less than $REQUIRED_GB GB are free"
    return
  fi

  STAGING=$(mktemp -d "$CACHE/new.XXXXXX")
  mkdir "$STAGING/target"
  contents | (cd target && xargs -d '\n' cp -a --parents -t "$STAGING/target")
  printf %s "$PWD" >"$STAGING/target/saved-from"
  mv -T "$STAGING/target" "$ENTRY"
  say "saved to $ENTRY"
}

ENTRY=$CACHE/$(key)
STAGING=
trap 'rm -rf "$STAGING"' EXIT
case "${1:-}" in
  restore | save) "$1" ;;
  *) say "usage: build-cache.sh restore|save"; exit 2 ;;
esac
