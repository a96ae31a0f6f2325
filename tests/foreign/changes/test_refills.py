"""The marks of a change log's refill: an SQL sink keeps its rows until the end marker, and no other consumer minds it."""
import concurrent.futures
import contextlib
import http.server
import json
import sqlite3
import threading

import pytest

from fixtures import connect
from fixtures.changes.announcements import MARK_HEADER, Announcement, header
from fixtures.changes.change_files import eventually
from fixtures.changes.configs import create, database, pg, source  # noqa: F401
from fixtures.changes.pipeline import cli
from fixtures.databases import mariadb
from fixtures.plugins import java_host
from fixtures.worker import apache_connect

ROWS = 200
TOPIC = "shop.copy.t"
AVRO = "io.confluent.connect.avro.AvroConverter"
SINK = {"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "topics": TOPIC, "collection.name.format": "${source.table}",
        "insert.mode": "upsert", "primary.key.mode": "record_key", "schema.evolution": "basic", "delete.enabled": "true",
        "truncate.enabled": "true", "key.converter": AVRO, "value.converter": AVRO}


def fill(server, table: str = "t", rows: int = ROWS) -> None:
    values = ", ".join(f"({n}, 'secret')" for n in range(1, rows + 1))
    server.sql(f"CREATE TABLE copy.{table} (id int PRIMARY KEY, note varchar(20)); INSERT INTO copy.{table} VALUES {values}")


def marks(daemon) -> list[str]:
    """The truncations, which are the topic's events without a key, and its end markers."""
    records = (record for record in java_host.committed_records(daemon, TOPIC) if not Announcement.of(record))
    return [header(record, MARK_HEADER) or "unmarked" for record in records if header(record, MARK_HEADER) or record.key() is None]


class Warehouse:
    """The target of a sink on the source's own server."""

    def __init__(self, server) -> None:
        self.server = server
        self.is_mariadb = isinstance(server, mariadb.Server)
        server.sql("CREATE DATABASE warehouse" if self.is_mariadb else "CREATE SCHEMA warehouse")

    def config(self) -> dict:
        address = f"127.0.0.1:{self.server.port}"
        if self.is_mariadb:
            return SINK | {"connection.url": f"jdbc:mariadb://{address}/warehouse", "connection.username": "root"}
        return SINK | {"connection.url": f"jdbc:postgresql://{address}/postgres?currentSchema=warehouse", "connection.username": "postgres"}

    def count(self) -> int:
        return int(self.server.sql("SELECT count(*) FROM warehouse.t")) if "t" in self.tables() else 0

    def tables(self) -> list[str]:
        names = self.server.sql("SELECT table_name FROM information_schema.tables WHERE table_schema = 'warehouse'").splitlines()
        return sorted(set(names) - {"connect_offsets"})


def start(daemon, server, sink: dict, **source_keys):
    worker = create(daemon, shop=source(server, **{"table.include.list": "copy.t"}, **source_keys))
    response = worker.create("warehouse", sink)
    assert response.status == 201, response
    return worker


def gaps(worker) -> list[str]:
    problems = worker.get("/v1/connectors/warehouse/health").body["problems"]
    return [problem["diagnostic"]["message"] for problem in problems if "may keep rows" in str(problem)]


def swap(server, rows: int) -> None:
    fill(server, "new", rows)
    if isinstance(server, mariadb.Server):
        server.sql("RENAME TABLE copy.t TO copy.old, copy.new TO copy.t; DROP TABLE copy.old")
    else:
        server.sql("BEGIN; ALTER TABLE copy.t RENAME TO old; ALTER TABLE copy.new RENAME TO t; COMMIT; DROP TABLE copy.old")


def test_a_swap_deletes_the_missing_rows_in_sqlite(daemons, pg, tmp_path):  # noqa: F811
    def count():
        with contextlib.closing(sqlite3.connect(path)) as target, contextlib.suppress(sqlite3.OperationalError):
            return target.execute("SELECT count(*) FROM t").fetchone()[0]

    pg.sql("CREATE SCHEMA copy")
    fill(pg)
    path = tmp_path / "warehouse.db"
    daemon = daemons()
    worker = start(daemon, pg, SINK | {"connection.url": f"jdbc:sqlite:{path}"})
    eventually(count, ROWS, worker)

    swap(pg, 150)
    eventually(count, 150, worker)
    assert marks(daemon) == ["begin", "end"]
    assert java_host.committed_records(daemon, TOPIC)[-1].key() is not None


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["none", "transaction"])
def test_an_sql_sink_keeps_its_rows_through_a_kill_and_obeys_the_limit(daemons, database, mode):  # noqa: F811
    fill(database)
    target = Warehouse(database)
    daemon = daemons()
    worker = start(daemon, database, target.config() | {"exactly.once.mode": mode}, **{"snapshot.max.rows.per.second": "50"})
    eventually(target.count, ROWS, worker)

    # Only the end marker can delete this row, because the kill ends the command before its comparison.
    database.sql("INSERT INTO warehouse.t VALUES (-1, 'extra')")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(cli, daemon, "resync", "shop", "copy.t")
        eventually(lambda: len(target.tables()), 3, worker)
        daemon.kill9()
        assert target.count() == ROWS + 1
        daemon.start()

        counts = set()
        eventually(lambda: counts.add(target.count()) or target.tables(), ["t"], worker)
    assert min(counts) >= ROWS
    assert target.count() == ROWS
    assert marks(daemon) == ["begin", "end-within-limit"]

    database.sql("INSERT INTO warehouse.t SELECT -id, note FROM warehouse.t WHERE id <= 10")
    assert cli(daemon, "resync", "shop", "copy.t").returncode != 0
    assert target.count() == ROWS + 10
    eventually(lambda: ["delete 10 of 210 rows" in gap for gap in gaps(worker)], [True], worker)

    done = cli(daemon, "resync", "shop", "copy.t", "--max-deletes", "10")
    assert done.returncode == 0, done
    assert target.count() == ROWS
    eventually(lambda: worker.get("/v1/connectors/warehouse/health").body["health"], "HEALTHY", worker)

    swap(database, 100)
    eventually(lambda: (target.count(), target.tables()), (100, ["t"]), worker)


@pytest.mark.slow
def test_a_truncation_and_a_new_mask_take_effect_at_once(daemons, database):  # noqa: F811
    fill(database)
    target = Warehouse(database)
    daemon = daemons()
    worker = start(daemon, database, target.config(), **{"snapshot.max.rows.per.second": "50"})
    eventually(target.count, ROWS, worker)

    assert cli(daemon, "connectors", "config", "shop", "--set", "column.mask.with.3.chars=copy.t.note").returncode == 0
    eventually(lambda: "empties the copy in sink warehouse" in cli(daemon, "why", "shop", "--all").stdout, True, worker)
    assert "would empty the copy in sink warehouse" in cli(daemon, "resync", "shop", "copy.t").stderr
    done = cli(daemon, "resync", "shop", "copy.t", "--max-deletes", "all")
    assert done.returncode == 0, done
    assert marks(daemon) == ["unmarked"]

    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(cli, daemon, "resync", "shop", "copy.t")
        eventually(lambda: len(target.tables()), 3, worker)
        database.sql("TRUNCATE copy.t; INSERT INTO copy.t VALUES (1, 'a'), (999, 'b')")
    eventually(lambda: (target.count(), target.tables()), (2, ["t"]), worker)
    assert marks(daemon)[:3] == ["unmarked", "begin", "unmarked"]
    assert gaps(worker) == []


@pytest.mark.slow
def test_the_snapshot_of_a_start_removes_the_values_of_a_newly_excluded_column(daemons, database):  # noqa: F811
    fill(database)
    target = Warehouse(database)
    daemon = daemons()
    worker = start(daemon, database, target.config())
    eventually(target.count, ROWS, worker)

    done = cli(daemon, "connectors", "config", "shop", "--set", "column.exclude.list=copy.t.note", "--set", "snapshot.mode=always")
    assert done.returncode == 0, done
    eventually(lambda: database.sql("SELECT concat(count(*), ' ', count(note)) FROM warehouse.t").strip(), f"{ROWS} 0", worker)
    assert marks(daemon) == ["unmarked"]


@pytest.mark.slow
def test_a_user_who_may_not_create_tables_keeps_writing_and_reports_the_old_rows(daemons, pg):  # noqa: F811
    pg.sql("CREATE SCHEMA copy")
    fill(pg)
    target = Warehouse(pg)
    pg.sql("""CREATE TABLE warehouse.t (LIKE copy.t INCLUDING ALL); CREATE ROLE writer LOGIN;
              GRANT USAGE ON SCHEMA warehouse TO writer; GRANT ALL ON warehouse.t TO writer""")
    daemon = daemons()
    worker = start(daemon, pg, target.config() | {"connection.username": "writer", "schema.evolution": "none"})
    eventually(target.count, ROWS, worker)

    swap(pg, 100)
    eventually(lambda: ["permission denied" in gap for gap in gaps(worker)], [True], worker)
    pg.sql("INSERT INTO copy.t VALUES (999, 'later')")
    eventually(target.count, ROWS + 1, worker)

    done = cli(daemon, "resync", "shop", "copy.t", "--max-deletes", "100")
    assert done.returncode == 0, done
    assert target.count() == 101
    eventually(lambda: gaps(worker), [], worker)


@pytest.mark.slow
def test_a_sink_that_takes_null_values_for_deletes_skips_the_end_marker(daemons, pg):  # noqa: F811
    pg.sql("CREATE SCHEMA copy")
    fill(pg)
    target = Warehouse(pg)
    daemon = daemons()
    worker = start(daemon, pg, target.config() | {"collection.name.format": "t", "truncate.enabled": "false"})
    eventually(target.count, ROWS, worker)

    assert cli(daemon, "resync", "shop", "copy.t").returncode == 0
    pg.sql("DELETE FROM copy.t WHERE id = 1")
    eventually(target.count, ROWS - 1, worker)
    assert marks(daemon) == ["begin", "end-within-limit"]


@pytest.mark.long
@pytest.mark.timeout(900)
def test_debeziums_sink_in_apaches_worker_loses_no_row_to_an_announcement_or_the_end_marker(daemons, pg, tmp_path):  # noqa: F811
    pg.sql("CREATE SCHEMA copy")
    fill(pg)
    pg.sql("INSERT INTO copy.t VALUES (0, 'unknown')")
    target = Warehouse(pg)
    # Without a filter, Debezium's sink fails at an announcement that precedes its table.
    pg.sql("CREATE TABLE warehouse.t (LIKE copy.t INCLUDING ALL)")
    daemon = daemons()
    converters = {"key.converter": connect.JSON, "value.converter": connect.JSON}
    worker = create(daemon, shop=source(pg, **{"table.include.list": "copy.t"}, **converters))

    plugins = java_host.plugin_path(tmp_path / "plugins", "debezium-jdbc")
    with apache_connect.worker(tmp_path, daemon.bootstrap, plugins) as url:
        apache = connect.Connect(url)

        def count():
            assert "FAILED" not in (status := apache.get("/connectors/warehouse/status").text), status
            return target.count()

        sink = {"collection.name.format": "warehouse.t", "truncate.enabled": "false", "connection.password": "unused", **converters}
        assert apache.create("warehouse", target.config() | sink).status == 201
        eventually(count, ROWS + 1, worker)

        assert cli(daemon, "resync", "shop", "copy.t", "--yes").returncode == 0
        eventually(lambda: marks(daemon), ["begin", "end-within-limit"], worker)
        pg.sql("INSERT INTO copy.t VALUES (999, 'later')")
        eventually(count, ROWS + 2, worker)


@pytest.mark.slow
def test_a_webhook_gets_the_truncation_and_the_rows_and_no_end_marker(daemons, pg):  # noqa: F811
    operations = []

    class Receiver(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            operations.append(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["op"])
            self.send_response(204)
            self.end_headers()

    pg.sql("CREATE SCHEMA copy")
    fill(pg, rows=1)
    daemon = daemons()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as receiver:
        threading.Thread(target=receiver.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{receiver.server_port}"
        worker = start(daemon, pg, {"connector.class": "http-sink", "preset": "changes", "topics": TOPIC, "http.api.url": url})
        eventually(lambda: operations, ["snapshot"], worker)

        assert cli(daemon, "resync", "shop", "copy.t").returncode == 0
        pg.sql("DELETE FROM copy.t")
        eventually(lambda: operations, ["snapshot", "truncate", "snapshot", "delete"], worker)
        receiver.shutdown()
