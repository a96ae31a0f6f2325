"""A table costs a mirror and its verification few round trips to the source."""
import contextlib
import re
import select
import socket
import socketserver
import threading

import pytest

import levada
import mirror
import mirror_mysql
from bank import query
from test_mirror_random import TARGETS
from test_mirror_safety import pipe, server  # noqa: F401

# ruff: noqa: F811
TABLES = [f"small_{number}" for number in range(40)]
READS_ROWS = re.compile(rb"COPY |CONSISTENT SNAPSHOT|SESSION TRANSACTION READ ONLY")
# PostgreSQL's check of the catalog and its scan of the tables run by a timer, and list the OIDs of all tables.
PERIODIC = re.compile(rb"WITH temps AS|pg_current_wal_insert_lsn\(\) END, CASE WHEN pg_is_in_recovery")


class Recorder(socketserver.BaseRequestHandler):
    """Records the requests of each round trip."""

    def handle(self):
        with socket.create_connection(("127.0.0.1", self.server.port)) as database, contextlib.suppress(OSError):
            for end in (self.request, database):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := (ready := select.select([self.request, database], [], [])[0][0]).recv(1 << 20):
                if ready is not database:
                    # The rest of a pipeline arrives without a response.
                    while select.select([ready], [], [], 0.002)[0] and (more := ready.recv(1 << 20)):
                        data += more
                    self.server.requests.append((self, data))
                (self.request if ready is database else database).sendall(data)


@contextlib.contextmanager
def recorded(port):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Recorder) as relay:
        relay.port, relay.requests, relay.daemon_threads = port, [], True
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            yield relay
        finally:
            relay.shutdown()


def check_round_trips(pipe, names, per_copy, source=None):
    def is_for_a_table(request):
        return any(name.encode() in request for name in names) and not PERIODIC.search(request)

    def per_table():
        """Periodic queries depend on time, so a session that reads no rows counts only with its other queries for tables."""
        requests, relay.requests = relay.requests, []
        readers = {session for session, data in requests if READS_ROWS.search(data)}
        # Nothing waits for the commit of a read.
        awaited = [(session, data) for session, data in requests if not data.endswith(b"COMMIT\0")]
        count = sum(session in readers or is_for_a_table(data) for session, data in awaited)
        print(f"{count} round trips for {len(TABLES)} tables")
        return count / len(TABLES)

    def write(*statements):
        pipe.source.sql(*statements, "; ".join(["BEGIN", *(f"UPDATE {name} SET n = n + 1 WHERE id = 1" for name in TABLES), "COMMIT"]))

    def wait_for_value(value):
        created = "SELECT 1 FROM pg_tables WHERE tablename LIKE 'small%'"
        written = " UNION ALL ".join(f"SELECT 1 FROM {pipe.source.default_schema}.{name} WHERE id = 1 AND n = {value}" for name in TABLES)
        levada.wait_for(lambda: all(len(query(pipe.target, text)) == len(TABLES) for text in (created, written)), 180, lambda: pipe.describe({}))

    with recorded(pipe.source.server.port) as relay:
        pipe.start({"database.port": str(relay.server_address[1]), **(source or {})})
        wait_for_value(1)
        assert 1 < per_table() < per_copy
        write()
        wait_for_value(2)
        assert per_table() < 0.5
        pipe.verify()
        assert 1 < per_table() < 8
        # Definitions that were read for an earlier change must not hide a migration.
        write(*(f"ALTER TABLE {name} ADD added int" for name in TABLES[-3:]))
        pipe.wait_until_equal(TABLES[-3:])


@pytest.mark.slow
def test_postgresql(pipe):
    pipe.source.sql(*(mirror.KEYED.format(t=name) for name in TABLES))
    oids = pipe.source.sql("SELECT oid::text FROM pg_class WHERE relname LIKE 'small%' AND relkind = 'r'")
    check_round_trips(pipe, [*TABLES, *(oid for oid, in oids)], 3.5)


@pytest.mark.parametrize("kind", ["mariadb", pytest.param("mysql", marks=pytest.mark.slow)])
def test_mysql(server, daemons, unique, tmp_path, kind):
    name = unique("db").replace("-", "_")
    with mirror_mysql.running_server(kind, tmp_path / "source") as database, TARGETS["postgres"](server, name, tmp_path) as copy:
        pipe = mirror_mysql.MySqlMirror(database, daemons(), name, copy)
        pipe.source.sql(*(mirror_mysql.KEYED.format(t=name) for name in TABLES))
        check_round_trips(pipe, TABLES, 5, {"database.ssl.mode": "disabled"})
