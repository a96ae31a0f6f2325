#!/usr/bin/env bash
# Sends the README's two POSTs to one form of a release, and reads the table back from the Parquet files.
#   scripts/check-release.sh binary FILE    a binary, such as that of `cargo install`
#   scripts/check-release.sh archive FILE   a tar archive of `make package`
#   scripts/check-release.sh service        the running service of an installed Debian package; needs root or sudo
#   scripts/check-release.sh image NAME     a container image
#   scripts/check-release.sh compose        docker-compose.yml, whose image must exist
# `service` leaves its connectors behind, so use a disposable machine. The forms binary, archive and image take their
# ports from REST_PORT, KAFKA_PORT and PGPORT. Run `scripts/setup-test-tools.sh` with `demo` and with `duckdb` first.
set -euo pipefail
ROOT=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..")
export PGPORT=${PGPORT:-5544}
REST=127.0.0.1:${REST_PORT:-8083}
SERVE=(serve --rest-listen "$REST" --kafka-listen "127.0.0.1:${KAFKA_PORT:-9092}")
DATABASE="\"database.hostname\": \"127.0.0.1\", \"database.port\": \"$PGPORT\""
ITEMS=tea,cake,samovar
WORK=$(mktemp -d)

fail() { echo "check-release.sh: $*" >&2; exit 1; }
as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }
compose() { docker compose --project-name levada-release-check --file "$ROOT/docker-compose.yml" "$@"; }

# Each form redefines those that it needs. `fetch_files` copies the sink's files to $WORK/lake.
fetch_files() { :; }
stop_node() { :; }
stop_database() { :; }
trap 'stop_node || true; stop_database; rm -rf "$WORK"' EXIT

start_database() {
  "$ROOT/scripts/sample-database.sh" start
  stop_database() { "$ROOT/scripts/sample-database.sh" stop; }
}

# The connectors must not be created on a node that was already running.
require_free_port() {
  if curl -s -o /dev/null --max-time 5 "http://$REST/health"; then fail "$REST is in use"; fi
}

start_binary() {
  require_free_port
  "$1" --version
  start_database

  env --chdir "$WORK" "$(realpath "$1")" "${SERVE[@]}" --data-dir data &
  NODE=$!
  stop_node() { kill "$NODE"; wait "$NODE"; }
}

start_archive() {
  tar -xzf "$1" -C "$WORK" --strip-components 1
  start_binary "$WORK/usr/bin/levada"
}

start_service() {
  start_database

  fetch_files() { as_root tar -c -C /var/lib/levada-output lake | tar -x -C "$WORK"; }
}

start_image() {
  require_free_port
  start_database

  NODE=$(docker run --detach --network host "$1" "${SERVE[@]}")
  fetch_files() { docker cp "$NODE:/var/lib/levada/lake" "$WORK"; }
  stop_node() { docker logs --tail 50 "$NODE"; docker rm --force --volumes "$NODE"; }
}

start_compose() {
  require_free_port

  # The file's own pipeline reads the same database.
  DATABASE='"database.hostname": "postgres", "database.password": "levada-demo",
    "slot.name": "smoke", "publication.name": "smoke"'
  ITEMS=tea,coffee,milk
  fetch_files() { compose cp levada:/var/lib/levada/lake "$WORK"; }
  stop_node() { compose logs --tail 50; compose down --volumes; }
  compose up --detach --no-build
}

post() { curl -sS --fail-with-body --max-time 100 --write-out '\n' "http://$REST/connectors" --json @-; }

items() {
  "$ROOT/target/test-venv/bin/python" - "$WORK"/lake/smoke.public.orders/*.parquet <<'P'
import sys, duckdb
print(",".join(item for item, in duckdb.read_parquet(sys.argv[1:]).order("id").select("item").fetchall()))
P
}

mkdir "$WORK/lake"
case "$# ${1:-}" in
  "2 binary" | "2 archive" | "2 image" | "1 service" | "1 compose") "start_$1" "${@:2}" ;;
  *) fail "usage: $0 binary FILE | archive FILE | image NAME | service | compose" ;;
esac
curl -sf -o /dev/null --retry 120 --retry-delay 1 --retry-all-errors "http://$REST/health/ready" || fail "the node is not ready"

post <<J
{"name": "smoke-shop", "config": {"connector.class": "PostgresSource", "preset": "changes", "topic.prefix": "smoke",
  $DATABASE, "database.user": "postgres", "database.dbname": "shop"}}
J
post <<J
{"name": "smoke-lake", "config": {"connector.class": "DirectorySink", "preset": "changes",
  "topics.regex": "smoke[.].*", "path": "lake"}}
J

deadline=$((SECONDS + 240))
until found=$(fetch_files >/dev/null 2>&1; items 2>&1) && [ "$found" = "$ITEMS" ]; do
  [ "$SECONDS" -lt "$deadline" ] || fail "expected the items $ITEMS in the files, and got: $found"
  sleep 3
done
echo "ok: the files have the table's rows"
