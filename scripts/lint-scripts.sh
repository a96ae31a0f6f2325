#!/usr/bin/env bash
# Lints Python with ruff and JavaScript with ESLint, and checks the types of Python source (not tests) with mypy.
# The files in scripts/lint-exempt.txt are older than these checks; do not add to that list.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
VENV=target/test-venv/bin
export NODE_PATH=$PWD/target/test-tools/node/node_modules

files() { # files PATTERN...: those that are not exempt, committed or not
  git ls-files --cached --others --exclude-standard -- "$@" | grep -vxFf scripts/lint-exempt.txt || true
}
check() { # check NAME FILES COMMAND...
  local list=()
  [ -z "$2" ] || mapfile -t list <<<"$2"
  echo "$1: ${#list[@]} files"
  [ ${#list[@]} = 0 ] || "${@:3}" "${list[@]}"
}

git rev-parse --git-dir >/dev/null
check ruff "$(files '*.py')" $VENV/ruff check --config .config/ruff.toml --quiet --no-cache
# The exempt modules that new files import have no annotations.
check mypy "$(files '*.py' ':!tests/' ':!*/tests/*')" $VENV/mypy --strict --allow-untyped-calls --ignore-missing-imports --implicit-reexport \
  --follow-imports silent --cache-dir target/mypy
check ESLint "$(files '*.js' '*.cjs' '*.mjs')" "$NODE_PATH/.bin/eslint" --config .config/eslint.config.cjs --max-warnings 0
