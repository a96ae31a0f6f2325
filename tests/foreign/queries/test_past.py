"""The views of past times, of versions, of deleted rows and of all schemas, and the erasure of deleted rows from a history.

`LEVADA_TEST_SEED` selects the first seed of the long runs, and `LEVADA_TEST_SEEDS` their number.
"""
import concurrent.futures
import datetime
import json
import random
import time
from collections.abc import Callable
from typing import Any

import duckdb
import pytest

from fixtures import levada
from fixtures.changes.configs import database, pg  # noqa: F401
from fixtures.changes.history import HISTORY
from fixtures.changes.pipeline import cli
from fixtures.changes.refills import SEEDS, SLOW, SLOW_READS
from fixtures.changes.view_oracle import READER_ZONE, Lake
from fixtures.databases import postgres
from fixtures.stores.iceberg_readers import Warehouse, duckdb_query

SINKS = ("lake", "history")
REJECTED = "cannot be shown at that time"
UNCOMPRESSED = {"iceberg.tables.write-props.write.parquet.compression-codec": "uncompressed"}

# The sorted rows of each table, as text.
State = dict[str, list[str]]


class Past(Lake):
    """A pipeline to files and to a history."""

    def __init__(self, node: levada.Daemon, server: Any, history: dict[str, str] | None = None, **keys: str) -> None:
        super().__init__(node, server, **keys)
        self.add("history", HISTORY | {"iceberg.catalog.warehouse": "history"} | (history or {}))
        self.wait()

    def wait(self) -> None:
        """Waits for both sinks at once, because each proof of completeness takes some seconds."""
        def is_complete(sink: str) -> bool:
            return cli(self.node, "freshness", sink, "--until", "now", "--wait", "30s").returncode == 0

        with concurrent.futures.ThreadPoolExecutor() as threads:
            levada.wait_for(lambda: all(list(threads.map(is_complete, SINKS))), 240, self.why)

    def views(self, sink: str, **options: str) -> Any:
        parameters = "".join(f"&{name}={value}" for name, value in options.items())
        response = self.rest.get(f"/v1/pipelines/shop/sql?sink={sink}{parameters}")
        assert response.status == 200, response
        return response.body

    def read(self, views: Any, query: str) -> list[Any] | str:
        """The query's first column, or its error. The two sinks are read by different versions of DuckDB."""
        statements = f"SET TimeZone = '{READER_ZONE}'; {views['sql']} {query}"
        try:
            if views["sink"] == "history":
                return duckdb_query(Warehouse(""), "", statements).column(0).to_pylist()
            with duckdb.connect(config={"threads": 1}) as sql:
                return [row[0] for row in sql.execute(statements).fetchall()]
        except (duckdb.Error, AssertionError) as error:
            return str(error)


def now() -> str:
    return datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


class Run:
    """Takes seeded steps, and records the true state of the database after each transaction."""

    def __init__(self, node: levada.Daemon, server: Any, seed: int) -> None:
        self.dice = random.Random(seed)
        self.server = server
        self.columns = {"keyed": ["id", "n", "item", "code", "pad"], "keyless": ["id", "n"]}
        self.states: dict[str, State] = {}
        self.quiet_times: list[str] = []
        self.is_retyped = False

        rows = ", ".join(f"({n}, 0, 'pen', {n}, 'p')" for n in range(30))
        server.sql(f"""CREATE TABLE copy.keyed (id int PRIMARY KEY, n int, item text, code int, pad text);
                       INSERT INTO copy.keyed VALUES {rows};
                       CREATE TABLE copy.keyless (id int, n int); INSERT INTO copy.keyless VALUES (1, 0), (1, 0), (2, 0)""")

        self.is_postgres = isinstance(server, postgres.Server)
        if self.is_postgres:
            server.sql("ALTER TABLE copy.keyless REPLICA IDENTITY FULL; ALTER TABLE copy.keyed ALTER pad SET STORAGE EXTERNAL;"
                       "UPDATE copy.keyed SET pad = repeat('p', 4000) WHERE id < 5")

        self.record()
        self.lake = Past(node, server, **SLOW_READS)

    def line(self, table: str, has_versions: bool = False) -> str:
        """A column that is added later is NULL in the earlier rows, and so is left out. So is one of `code` and `code__1`."""
        expressions = {"pad": "length(pad)", "code": "code, code__1" if has_versions and self.is_retyped else "code"}
        values = (expressions.get(name, name) for name in self.columns[table])
        return f"concat_ws(' ', {', '.join(values)})"

    def record(self) -> str:
        state = {table: sorted(self.server.sql(f"SELECT {self.line(table)} FROM copy.{table}").splitlines())
                 for table in self.columns}
        at = now()
        self.states[at] = state

        # MariaDB logs only the second of a commit.
        time.sleep(0.003 if self.is_postgres else 1.05 - time.time() % 1)
        return at

    def write(self) -> str:
        one, other, third = self.dice.sample(range(8), 3)
        self.server.sql(f"""BEGIN;
            UPDATE copy.keyed SET n = n + 1 WHERE id IN ({one}, {other}); DELETE FROM copy.keyed WHERE id IN ({other}, {third});
            INSERT INTO copy.keyed (id, n, code) VALUES ({third}, 0, {one});
            UPDATE copy.keyless SET n = n + 1 WHERE id = 1; INSERT INTO copy.keyless VALUES ({third}, 0);
            DELETE FROM copy.keyless WHERE id = {other + 2}; COMMIT""")
        return self.record()

    def alter(self, postgres_change: str, mariadb_change: str | None = None) -> None:
        self.server.sql(f"ALTER TABLE copy.keyed {postgres_change if self.is_postgres else mariadb_change or postgres_change}")

    def truncate(self) -> None:
        self.server.sql("TRUNCATE copy.keyed")
        self.record()

    def resync(self) -> None:
        with concurrent.futures.ThreadPoolExecutor() as threads:
            command = threads.submit(self.lake.run, "resync", "shop", "copy.keyed", "--yes")
            while not command.done():
                self.write()
                time.sleep(1)
            command.result()

    def kill(self) -> None:
        self.lake.node.kill9()
        self.write()
        self.lake.node.start()

    def fill_column(self) -> None:
        self.alter("ADD tier int DEFAULT 7")
        self.columns["keyed"].append("tier")

    def rename_column(self) -> None:
        self.alter("RENAME COLUMN item TO name")
        self.columns["keyed"][2] = "name"

    def retype_column(self) -> None:
        self.alter("ALTER code TYPE varchar(9)", "MODIFY code varchar(9)")
        self.is_retyped = True

    def take(self, step: Callable[["Run"], None]) -> None:
        print(step.__name__, flush=True)
        self.write()
        step(self)
        self.write()
        self.lake.wait()

    def settle(self) -> None:
        """Records a time that must be accepted."""
        time.sleep(1.5)
        self.quiet_times.append(self.write())
        self.lake.wait()

    def check(self, sink: str) -> None:
        versions = self.lake.views(sink, rows="versions")

        for at, state in self.states.items():
            views = self.lake.views(sink, as_of=at)
            found = {table: self.lake.read(views, f"SELECT {self.line(table)} FROM {table} ORDER BY ALL") for table in state}

            for table, rows in found.items():
                is_rejected = isinstance(rows, str) and REJECTED in rows and at not in self.quiet_times
                assert is_rejected or rows == state[table], f"{table} in {sink} as of {at}"

            if isinstance(found["keyed"], list):
                query = (f"SELECT {self.line('keyed', has_versions=True)} FROM keyed "
                         f"WHERE __valid_from <= '{at}' AND (__valid_to > '{at}') IS NOT FALSE ORDER BY ALL")
                assert self.lake.read(versions, query) == state["keyed"], f"the versions in {sink} at {at}"

        repeated = (f"SELECT id FROM keyed WINDOW w AS (PARTITION BY id ORDER BY __valid_from) "
                    f"QUALIFY __op = 'r' AND lag(__valid_to) OVER w = __valid_from AND lag({self.line('keyed')}) OVER w = {self.line('keyed')}")
        assert self.lake.read(versions, repeated) == [], "a row that is sent again is no version"
        assert "no key" in self.lake.read(versions, "FROM keyless")

    def check_deleted_rows(self, sink: str) -> None:
        views = self.lake.views(sink, rows="with-deleted")
        states = [state["keyed"] for state in self.states.values()]

        assert self.lake.read(views, f"SELECT {self.line('keyed')} FROM keyed WHERE __deleted_at IS NULL ORDER BY ALL") == states[-1]
        assert self.lake.read(views, "SELECT id FROM keyed ORDER BY id") == list(range(30))

    def check_rejections(self) -> None:
        for at in (next(iter(self.states)), "2999-01-01T00:00:00+01:00"):
            done = cli(self.lake.node, "pipelines", "sql", "shop", "--as-of", at, "-o", "json")
            views = json.loads(done.stdout)

            assert views["nearest_time"] in done.stderr
            assert views["nearest_time"] in self.lake.read(views, "FROM keyed")
            assert done.returncode == (4 if "failing" in views else 0)
            assert "failing" not in self.lake.views(views["sink"], as_of=views["nearest_time"])
        assert done.returncode == 4

    def check_mask(self) -> None:
        column = self.columns["keyed"][2]
        self.server.sql(f"UPDATE copy.keyed SET {column} = 'clear'")
        self.lake.wait()
        self.lake.run("pipelines", "edit", "shop", "--mask-column", f"copy.keyed.{column}", "--yes")

        def values(sink: str, rows: str) -> Any:
            return self.lake.read(self.lake.views(sink, rows=rows), f"SELECT DISTINCT left({column}, 1) FROM keyed WHERE {column} IS NOT NULL")

        for sink in SINKS:
            levada.wait_for(lambda sink=sink: values(sink, "current") == ["*"], 240, self.lake.why)
            assert values(sink, "versions") == values(sink, "with-deleted") == ["*"]
            assert REJECTED in self.lake.read(self.lake.views(sink, as_of=self.quiet_times[-1]), "FROM keyed")


ALL = [Run.truncate, Run.resync, Run.resync, Run.kill, Run.kill, Run.fill_column, Run.rename_column, Run.retype_column]


@pytest.mark.parametrize(("database", "steps", "seed"), [
    pytest.param("postgres", [Run.retype_column], 0, id="short"),
    *(pytest.param(kind, ALL, seed, id=f"{kind}-{seed}", marks=SLOW) for seed in SEEDS for kind in ("postgres", "mariadb")),
], indirect=["database"])
def test_each_accepted_time_and_the_versions_equal_the_true_states(
    daemons: Any, database: Any, steps: list[Callable[[Run], None]], seed: int,  # noqa: F811
) -> None:
    run = Run(daemons(), database, seed)
    run.settle()
    for step in run.dice.sample(steps, len(steps)):
        run.take(step)
    run.settle()

    for sink in SINKS:
        run.check(sink)
        run.check_deleted_rows(sink)
    run.check_rejections()

    if steps is ALL:
        run.check_mask()


def test_tenants_are_united_and_a_deleted_row_is_erased(daemons: Any, pg: Any) -> None:  # noqa: F811
    pg.sql("""CREATE SCHEMA a; CREATE TABLE a.people (id int PRIMARY KEY, name text);
              CREATE SCHEMA b; CREATE TABLE b.people (id int PRIMARY KEY, name text, city text);
              INSERT INTO a.people VALUES (1, 'Ada'), (2, 'forget-me'); INSERT INTO b.people VALUES (1, 'Bo', 'Oslo')""")
    erasure = {"iceberg.maintenance.erase-within-ms": "1500", "iceberg.maintenance.erase-rows": "deleted"}
    lake = Past(daemons(), pg, erasure | UNCOMPRESSED)

    def has_value() -> bool:
        try:
            return any(b"forget-me" in file.read_bytes() for file in (lake.node.directory / "history").rglob("*") if file.is_file())
        except FileNotFoundError:
            return True

    assert has_value()
    pg.sql("UPDATE a.people SET name = 'Al' WHERE id = 1; DELETE FROM a.people WHERE id = 2")
    levada.wait_for(lambda: not has_value(), 60, lake.why)

    query = "SELECT concat_ws(' ', __schema, name, city) FROM people ORDER BY ALL"
    levada.wait_for(lambda: lake.read(lake.views("lake", unite_schemas="true"), query) == ["a Al", "b Bo Oslo"], 60, lake.why)
    versions = json.loads(lake.run("pipelines", "sql", "shop", "--sink", "history", "--rows", "versions", "--unite-schemas", "-o", "json"))
    assert lake.read(versions, query) == ["a Ada", "a Al", "b Bo Oslo"]

    levada.wait_for(lambda: "the files of sink lake; in topics such as shop." in " ".join(lake.why().split()), 90, lake.why)


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_truncation_erases_its_rows_and_a_resynchronization_does_not(daemons: Any, database: Any) -> None:  # noqa: F811
    database.sql("""CREATE TABLE copy.kept (id int PRIMARY KEY, n int); INSERT INTO copy.kept VALUES (1, 1);
                    CREATE TABLE copy.emptied (id int PRIMARY KEY); INSERT INTO copy.emptied VALUES (1)""")
    lake = Past(daemons(), database, {"iceberg.maintenance.erase-within-ms": "3000", "iceberg.maintenance.erase-rows": "deleted"})

    database.sql("UPDATE copy.kept SET n = 2")
    lake.run("resync", "shop", "copy.kept", "--yes")
    database.sql("TRUNCATE copy.emptied")
    lake.node.kill9()
    lake.node.start()
    lake.wait()

    views = lake.views("history", rows="versions")
    levada.wait_for(lambda: lake.read(views, "SELECT id FROM emptied") == [], 180, lake.why)
    assert lake.read(views, "SELECT n FROM kept ORDER BY n") == [1, 2]
