# Part of `make demo-all`, read by demo-all.sh: temporary PostgreSQL and S3 servers, and the package index as a table.
sql() { PGOPTIONS='-c client_min_messages=warning' psql -h 127.0.0.1 -p "$PGPORT" -U postgres -d "$1" -qAtX -v ON_ERROR_STOP=1 -c "$2"; }

start_postgres() {
  PGPORT=$(free_port)
  "$ROOT/scripts/sample-database.sh" start --empty >/dev/null
}
end_postgres() { "$ROOT/scripts/sample-database.sh" stop; }

start_store() { # with the empty bucket lake
  STORE=127.0.0.1:$(free_port)
  "$PYTHON" -m moto.server -H 127.0.0.1 -p "${STORE#*:}" >>moto.log 2>&1 </dev/null &
  STOREPID=$!
  "$PYTHON" "$ROOT/scripts/demo_s3.py" "http://$STORE" make
}
end_store() {
  [ -z "$STOREPID" ] || { kill "$STOREPID" && wait "$STOREPID"; } 2>/dev/null || true
  STOREPID=
}

PGPORT=$(free_port)
export PGPORT
STOREPID=
trap '[ -z "$PID" ] || kill -KILL "$PID" 2>/dev/null || true; end_store; end_postgres' EXIT

fill() {
  sql shop 'CREATE TABLE packages (id bigserial PRIMARY KEY, package text NOT NULL, version text, section text, size bigint,
    price numeric(12, 2), fields jsonb, seen timestamptz NOT NULL DEFAULT now())'
  python3 "$ROOT/scripts/packages_csv.py" packages.txt |
    sql shop 'COPY packages (package, version, section, size, price, fields) FROM STDIN WITH (FORMAT csv)'
}
