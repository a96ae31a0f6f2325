"""Compares the views of `levada pipelines sql`, read by DuckDB outside UTC, with the tables of the schema `copy`."""
from collections import Counter
from collections.abc import Callable
from decimal import Decimal
from typing import Any

import duckdb

import connect
import levada
import postgres
from change_files import eventually
from iceberg_readers import Warehouse, duckdb_query
from test_changes import FILES, SINK, source
from test_changes_edges import cli
from test_data_health import health

# A reader in UTC would not notice that a time has lost its zone.
READER_ZONE = "America/New_York"
NULL = "null"
NUMBERS = ("smallint", "int", "bigint", "numeric", "decimal", "real", "float", "double")
TIMES = ("date", "timestamp")
CURRENT = SINK | {"connector.class": "IcebergSink", "iceberg.tables.upsert-mode-enabled": "true",
                  "iceberg.catalog.warehouse": "current", "iceberg.control.commit.interval-ms": "300"}
ADDED_COLUMNS = ["__op", "__commit_time", "__offset"]

# Runs a query, and returns an Arrow table.
Reader = Callable[[str], Any]


class Lake:
    """A pipeline from a PostgreSQL or MariaDB server in UTC to a directory, and to any sinks that are added."""

    def __init__(self, node: levada.Daemon, database: Any, **keys: str) -> None:
        self.node = node
        self.database = database
        self.is_postgres = isinstance(database, postgres.Server)
        self.rest = connect.Connect(node.rest_url)
        self.sinks: dict[str, dict[str, str]] = {}

        response = self.rest.create("shop", source(database, **keys))
        assert response.status == 201, response
        self.add("lake", FILES | {"path": "lake"})

    def add(self, sink: str, config: dict[str, str]) -> Any:
        response = self.rest.create(sink, config)
        assert response.status == 201, response
        self.sinks[sink] = config
        return response

    def remove(self, sink: str) -> None:
        self.rest.delete(sink)
        del self.sinks[sink]

    def run(self, *words: str) -> str:
        done = cli(self.node, *words)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def why(self) -> str:
        return cli(self.node, "why").stdout

    def wait(self) -> None:
        """Waits until each sink says that it is complete and HEALTHY."""
        def is_complete(sink: str) -> bool:
            done = cli(self.node, "freshness", sink, "--until", "now", "--wait", "30s")
            return done.returncode == 0 and health(self.rest, sink).get("health") == "HEALTHY"

        # The repair of a later sink also sends rows to the earlier ones.
        levada.wait_for(lambda: all(map(is_complete, reversed(self.sinks))), 240, self.why)

    def script(self, sink: str) -> str:
        return f"SET TimeZone = '{READER_ZONE}'; {self.run('pipelines', 'sql', 'shop', '--sink', sink)}"

    def reader(self, sink: str = "lake") -> Any:
        sql = duckdb.connect(config={"threads": 1})
        sql.execute(self.script(sink))
        return sql

    def truncations(self, table: str) -> int:
        files = self.node.directory / f"lake/shop.copy.{table}/*.parquet"
        return len(duckdb.sql(f"SELECT __offset FROM '{files}' WHERE __op = 't'").fetchall())

    def check(self, *tables: str) -> None:
        """Once the sinks are complete, the views must be right at once."""
        self.wait()
        for sink, config in self.sinks.items():
            if config is CURRENT:
                self.check_current(sink, tables)
                continue

            with self.reader(sink) as sql:
                for table in tables:
                    self.compare(sql, table)

    def check_current(self, sink: str, tables: tuple[str, ...]) -> None:
        """Current tables must also be right without their views."""
        def read(query: str) -> Any:
            return duckdb_query(warehouse, "", f"SET TimeZone = '{READER_ZONE}'; {query}")

        warehouse = Warehouse(str(self.node.directory / "current"))
        read(f"{self.script(sink)} SELECT 1")
        for table in tables:
            scan = f"iceberg_scan('{warehouse.directory(f'shop.copy.{table}')}')"
            self.compare_relation(read, f"(SELECT * EXCLUDE ({', '.join(ADDED_COLUMNS)}) FROM {scan})", table)
            self.compare_relation(read, table, table)

    def compare(self, sql: Any, table: str) -> None:
        self.compare_relation(lambda query: sql.sql(query).to_arrow_table(), table, table)

    def compare_relation(self, read: Reader, relation: str, table: str) -> None:
        listed = self.database.sql(f"""SELECT concat(column_name, '|', data_type) FROM information_schema.columns
                                       WHERE table_schema = 'copy' AND table_name = '{table}'""")
        types = dict(line.split("|") for line in listed.splitlines())

        # A dropped column leaves an idle current table only after some seconds.
        eventually(lambda: sorted(read(f"FROM {relation} LIMIT 0").column_names), sorted(types), self.rest)

        def line(seconds: str, text: str) -> str:
            values = (seconds.format(name) if kind.startswith(TIMES) else name for name, kind in types.items())
            cells = (f"coalesce(cast({value} AS {text}), '{NULL}')" for value in values)
            return f"concat_ws('|', {', '.join(cells)})"

        def rows(lines: list[str]) -> Counter[tuple[Any, ...]]:
            return Counter(tuple(map(meaning, types.values(), each.split("|"))) for each in lines)

        in_view = line("extract(epoch FROM {})", "text")
        in_table = in_view if self.is_postgres else line("unix_timestamp({})", "char")
        found = rows(read(f"SELECT {in_view} FROM {relation}").column(0).to_pylist())
        expected = rows(self.database.sql(f"SELECT {in_table} FROM copy.{table}").splitlines())
        assert found == expected, f"{relation} {types} lacks {expected - found}, and adds {found - expected}"


def meaning(kind: str, text: str) -> Decimal | str:
    return Decimal(text) if text != NULL and kind.startswith(NUMBERS + TIMES) else text
