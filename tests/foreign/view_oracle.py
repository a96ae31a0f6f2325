"""Compares the views of `levada pipelines sql`, read by DuckDB outside UTC, with the tables of the schema `copy`."""
from collections import Counter
from decimal import Decimal
from typing import Any

import duckdb

import connect
import levada
import postgres
from test_changes import FILES, source
from test_changes_edges import cli
from test_data_health import health

# A reader in UTC would not notice that a time has lost its zone.
READER_ZONE = "America/New_York"
NULL = "null"
NUMBERS = ("smallint", "int", "bigint", "numeric", "decimal", "real", "float", "double")
TIMES = ("date", "timestamp")


class Lake:
    """A pipeline from a PostgreSQL or MariaDB server in UTC to a directory."""

    def __init__(self, node: levada.Daemon, database: Any, **keys: str) -> None:
        self.node = node
        self.database = database
        self.is_postgres = isinstance(database, postgres.Server)
        self.rest = connect.Connect(node.rest_url)

        for name, config in [("shop", source(database, **keys)), ("lake", FILES | {"path": "lake"})]:
            response = self.rest.create(name, config)
            assert response.status == 201, response

    def run(self, *words: str) -> str:
        done = cli(self.node, *words)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def why(self) -> str:
        return cli(self.node, "why").stdout

    def wait(self) -> None:
        """Waits until the sink says that it is complete and HEALTHY."""
        def is_complete() -> bool:
            done = cli(self.node, "freshness", "lake", "--until", "now", "--wait", "30s")
            return done.returncode == 0 and health(self.rest, "lake").get("health") == "HEALTHY"

        levada.wait_for(is_complete, 240, self.why)

    def reader(self) -> Any:
        sql = duckdb.connect(config={"threads": 1})
        sql.execute(f"SET TimeZone = '{READER_ZONE}'; {self.run('pipelines', 'sql', 'shop')}")
        return sql

    def truncations(self, table: str) -> int:
        files = self.node.directory / f"lake/shop.copy.{table}/*.parquet"
        return len(duckdb.sql(f"SELECT __offset FROM '{files}' WHERE __op = 't'").fetchall())

    def check(self, *tables: str) -> None:
        """Once the sink is complete, the views must be right at once."""
        self.wait()
        with self.reader() as sql:
            for table in tables:
                self.compare(sql, table)

    def compare(self, sql: Any, table: str) -> None:
        listed = self.database.sql(f"""SELECT concat(column_name, '|', data_type) FROM information_schema.columns
                                       WHERE table_schema = 'copy' AND table_name = '{table}'""")
        types = dict(line.split("|") for line in listed.splitlines())
        assert sorted(sql.sql(f"FROM {table}").columns) == sorted(types)

        def line(seconds: str, text: str) -> str:
            values = (seconds.format(name) if kind.startswith(TIMES) else name for name, kind in types.items())
            cells = (f"coalesce(cast({value} AS {text}), '{NULL}')" for value in values)
            return f"concat_ws('|', {', '.join(cells)})"

        def rows(lines: list[str]) -> Counter[tuple[Any, ...]]:
            return Counter(tuple(map(meaning, types.values(), each.split("|"))) for each in lines)

        in_view = line("extract(epoch FROM {})", "text")
        in_table = in_view if self.is_postgres else line("unix_timestamp({})", "char")
        found = rows([row[0] for row in sql.sql(f"SELECT {in_view} FROM {table}").fetchall()])
        expected = rows(self.database.sql(f"SELECT {in_table} FROM copy.{table}").splitlines())
        assert found == expected, f"the view {table} {types} lacks {expected - found}, and adds {found - expected}"


def meaning(kind: str, text: str) -> Decimal | str:
    return Decimal(text) if text != NULL and kind.startswith(NUMBERS + TIMES) else text
