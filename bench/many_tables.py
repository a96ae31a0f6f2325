"""`levada mirror` of many small tables, into PostgreSQL and into Iceberg: the CPU that a table costs, whatever its rows.

The phases are the first copy, an idle mirror, inserts into one table, and one insert into every table. The node's CPU and the
database server's are separate; the server has the source and, for PostgreSQL, the target."""
import argparse
import collections
import contextlib
import os
import pathlib
import subprocess
import time
from collections.abc import Iterator
from typing import Any

import pg8000.native

import pipeline
from measure import cpu_seconds, daemon, figure, levada, memory_mb

ROWS = 10
LIMIT = 900.0
SETTLE_SECONDS = 10
PHASE_SECONDS = 20
INSERTS_PER_SECOND = 10


def session(server: Any, database: str) -> Any:
    return pg8000.native.Connection("postgres", host="127.0.0.1", port=server.port, database=database)


class PostgresTables:
    """A database on the source's server."""

    name = "PostgreSQL"

    def __init__(self, server: Any, tables: int) -> None:
        server.sql("DROP DATABASE IF EXISTS copy WITH (FORCE)")
        server.sql("CREATE DATABASE copy")
        self.url, self.session, self.tables = f"postgres://postgres@127.0.0.1:{server.port}/copy", session(server, "copy"), tables
        # How many tables, from the first, are known to have each key.
        self.complete: collections.Counter[int] = collections.Counter()

    def has(self, rows_per_table: int, _more_rows: int) -> bool:
        while (table := self.complete[rows_per_table]) < self.tables:
            exists = self.session.run(f"SELECT to_regclass('shop.t{table}')")[0][0]
            if not exists or not self.session.run(f"SELECT 1 FROM shop.t{table} WHERE id = {rows_per_table}"):
                return False
            self.complete[rows_per_table] += 1
        return True


class IcebergTables:
    """A Hadoop catalog in a directory."""

    name = "Iceberg"

    def __init__(self, server: Any, tables: int) -> None:
        self.warehouse, self.tables = pipeline.IcebergTables(server), tables
        self.url = f"iceberg:{self.warehouse.path}"

    def has(self, rows_per_table: int, more_rows: int) -> bool:
        return self.warehouse.count() >= self.tables * rows_per_table + more_rows


def server_cpu_seconds(server: Any) -> float:
    """The CPU of the server's processes, including those that have ended."""
    pid = server.process.pid
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    total = sum(int(field) for field in fields[11:15]) / os.sysconf("SC_CLK_TCK")
    for child in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        with contextlib.suppress(OSError):
            total += cpu_seconds(int(child))
    return total


@contextlib.contextmanager
def phase(server: Any, node: Any, target: str, name: str, tables: int, *, is_rate: bool = False) -> Iterator[None]:
    """Prints the CPU of the block for each table, or as a share of one core if the block `is_rate`."""
    node_cpu, server_cpu, start = cpu_seconds(node.pid), server_cpu_seconds(server), time.monotonic()
    yield
    node_cpu, server_cpu, seconds = cpu_seconds(node.pid) - node_cpu, server_cpu_seconds(server) - server_cpu, time.monotonic() - start
    unit, factor = ("cpu_percent", 100 / seconds) if is_rate else ("cpu_ms_per_table", 1000 / tables)
    figure("tables", target=target, phase=name, tables=tables, **{unit: node_cpu * factor, f"server_{unit}": server_cpu * factor},
           seconds=round(seconds), rss_mb=round(memory_mb("VmRSS", node.pid)))


def run(server: Any, kind: type[PostgresTables | IcebergTables], tables: int) -> None:
    pipeline.new_source(server)
    server.sql("DROP DATABASE IF EXISTS shop WITH (FORCE)")
    server.sql("CREATE DATABASE shop")
    source, target = session(server, "shop"), kind(server, tables)
    columns = ", ".join(f"c{number} {column}" for number, (column, _) in enumerate(pipeline.COLUMN_KINDS))
    values = ", ".join(value for _, value in pipeline.COLUMN_KINDS)

    def insert(table: int, first: int, last: int) -> None:
        source.run(f"INSERT INTO shop.t{table} SELECT g, {values} FROM generate_series({first}, {last}) g")

    source.run("CREATE SCHEMA shop; SET synchronous_commit = off")
    for table in range(tables):
        source.run(f"CREATE TABLE shop.t{table} (id bigint PRIMARY KEY, {columns})")
        insert(table, 1, ROWS)
    source.run("ANALYZE")
    node = daemon("tables-levada")

    def wait(rows_per_table: int, more_rows: int) -> None:
        deadline = time.monotonic() + LIMIT
        while not target.has(rows_per_table, more_rows):
            if time.monotonic() > deadline:
                raise SystemExit(f"rows are missing after {LIMIT} s:\n{node.log_tail()}")
            time.sleep(1)

    try:
        with phase(server, node, target.name, "first copy", tables):
            url = f"postgres://postgres@127.0.0.1:{server.port}/shop"
            subprocess.run([levada.BINARY, "mirror", url, "--to", target.url, "--url", node.rest_url], check=True, stdout=subprocess.DEVNULL)
            wait(ROWS, 0)
        time.sleep(SETTLE_SECONDS)
        with phase(server, node, target.name, "idle", tables, is_rate=True):
            time.sleep(PHASE_SECONDS)
        inserts = PHASE_SECONDS * INSERTS_PER_SECOND
        with phase(server, node, target.name, f"{INSERTS_PER_SECOND} inserts/s into one table", tables, is_rate=True):
            for key in range(-inserts, 0):
                insert(0, key, key)
                time.sleep(1 / INSERTS_PER_SECOND)
        with phase(server, node, target.name, "an insert into every table", tables):
            for table in range(tables):
                insert(table, ROWS + 1, ROWS + 1)
            wait(ROWS + 1, inserts)
    finally:
        node.stop()


def main(options: argparse.Namespace) -> None:
    with pipeline.database() as server:
        for kind in (PostgresTables, IcebergTables):
            run(server, kind, options.tables)
