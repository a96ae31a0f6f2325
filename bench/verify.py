"""`levada verify` of two PostgreSQL tables with 8 columns, beside a plain COPY of both.

The node is restarted before the run, so that its peak memory is that of the verification."""
import argparse
import subprocess
import time

from measure import connect, daemon, figure, levada, memory_mb

# isort: split
import postgres  # `measure` has added its directory to the path.

TABLE = """CREATE TABLE items AS SELECT n::bigint AS id, 'item ' || n AS name, (n % 1000)::int AS qty, (n / 100.0)::numeric(12, 2) AS price,
             n % 2 = 0 AS active, n / 7.0::float8 AS ratio, timestamptz '2024-01-01' + n * interval '1 s' AS seen, md5(n::text) AS note
           FROM generate_series(1, {rows}) n; ALTER TABLE items ADD PRIMARY KEY (id); ANALYZE items"""


def copy_seconds(server: postgres.Server) -> float:
    began = time.monotonic()
    for database in ("shop", "copy"):
        psql = [f"{postgres.BIN}/psql", "-h127.0.0.1", f"-p{server.port}", "-Upostgres", "-X", database, "-c", "COPY items TO STDOUT"]
        subprocess.run(psql, stdout=subprocess.DEVNULL, check=True)
    return time.monotonic() - began


def measure(server: postgres.Server, rows: int) -> None:
    for database in ("shop", "copy"):
        server.sql(f"CREATE DATABASE {database}")
        server.sql(TABLE.format(rows=rows), database)
    node = daemon("verify")
    try:
        worker, converters = connect.Connect(node.rest_url), {"key.converter": connect.JSON, "value.converter": connect.JSON}
        worker.create("source", {"connector.class": "PostgresSource", "topic.prefix": "shop", "plugin.name": "pgoutput",
                                 "snapshot.mode": "no_data", "database.hostname": "127.0.0.1", "database.port": str(server.port),
                                 "database.user": "postgres", "database.dbname": "shop", **converters})
        worker.create("sink", {"connector.class": "PostgresSink", "topics": "shop.public.items", "connection.username": "postgres",
                               "connection.url": f"jdbc:postgresql://127.0.0.1:{server.port}/copy", "collection.name.format": "items",
                               "insert.mode": "upsert", "primary.key.mode": "record_key", **converters})
        worker.wait_for_states("sink", "RUNNING", "RUNNING")
        node.restart()
        began = time.monotonic()
        subprocess.run([levada.BINARY, "verify", "sink", "--source", "source", "--url", node.rest_url], stdout=subprocess.DEVNULL, check=True)
        seconds, peak = time.monotonic() - began, memory_mb("VmHWM", node.pid)
        figure("verify", rows=rows, seconds=seconds, rows_per_s=round(rows / seconds), peak_mb=peak,
               copy_rows_per_s=round(rows / copy_seconds(server)))
    finally:
        node.stop()


def main(options: argparse.Namespace) -> None:
    for rows in options.verified:
        with postgres.temporary_server(fsync="off") as server:
            measure(server, rows)
