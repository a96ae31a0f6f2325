# Part of `make demo`, read by demo.sh: a temporary PostgreSQL server, and the package index as one of its tables.
PGBIN=$(ls -d /usr/lib/postgresql/*/bin 2>/dev/null | sort -V | tail -1)
[ -n "$PGBIN" ] || fail "PostgreSQL's programs are not installed: apt-get install postgresql"
PGHOME=

# The server does not run as root.
as_postgres() {
  if [ "$(id -u)" = 0 ]; then setpriv --reuid=postgres --regid=postgres --init-groups "$@"; else "$@"; fi
}
sql() { PGOPTIONS='-c client_min_messages=warning' "$PGBIN/psql" -h 127.0.0.1 -p "$PGPORT" -U postgres -d "$1" -qAtX -v ON_ERROR_STOP=1 -c "$2"; }

end_postgres() {
  if [ -n "${PGPID:-}" ]; then
    kill -INT "$PGPID" 2>/dev/null || true
    for _ in $(seq 100); do kill -0 "$PGPID" 2>/dev/null || break; sleep 0.1; done
  fi
  PGPID=
  rm -rf "$PGHOME"
}

start_postgres() {
  PGPORT=$(free_port)
  PGHOME=$(mktemp -d /tmp/levada-demo.XXXXXX)
  trap '[ -z "$PID" ] || kill -KILL "$PID" 2>/dev/null || true; end_postgres' EXIT
  [ "$(id -u)" != 0 ] || chown postgres: "$PGHOME"
  (cd / && as_postgres "$PGBIN/initdb" -D "$PGHOME/data" -U postgres --no-sync -E UTF8 --locale=C.UTF-8 -A trust >/dev/null)
  (cd / && as_postgres "$PGBIN/postgres" -D "$PGHOME/data" -p "$PGPORT" -c listen_addresses=127.0.0.1 -c unix_socket_directories= \
    -c wal_level=logical >"$DEMO/postgres.log" 2>&1 </dev/null) &
  PGPID=$!
  for _ in $(seq 300); do sql postgres 'SELECT 1' >/dev/null 2>&1 && break; sleep 0.1; done
  PGPID=$(head -1 "$PGHOME/data/postmaster.pid") || fail "PostgreSQL does not start: $DEMO/postgres.log"
  sql postgres 'CREATE DATABASE shop'
  sql postgres 'CREATE DATABASE copy'
}

fill() {
  sql shop 'CREATE TABLE packages (id bigserial PRIMARY KEY, package text NOT NULL, version text, section text, size bigint,
    price numeric(12, 2), fields jsonb, seen timestamptz NOT NULL DEFAULT now())'
  python3 "$ROOT/scripts/packages_csv.py" packages.txt |
    "$PGBIN/psql" -h 127.0.0.1 -p "$PGPORT" -U postgres -d shop -qX -v ON_ERROR_STOP=1 \
      -c 'COPY packages (package, version, section, size, price, fields) FROM STDIN WITH (FORMAT csv)'
}
