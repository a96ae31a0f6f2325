"""No reader sees a part of a table while it is resynchronized: not in files, in a history or in a current table.

The tables always have the same ids. Readers query them without a pause, while a thread takes seeded steps.
`LEVADA_TEST_SEED` selects the first seed of the long runs, and `LEVADA_TEST_SEEDS` their number.
"""
import concurrent.futures
import contextlib
import random
import time
from collections.abc import Callable
from typing import Any

import duckdb
import pytest

from fixtures import levada
from fixtures.background import repeating
from fixtures.changes.configs import FILES, database, pg  # noqa: F401
from fixtures.changes.history import HISTORY
from fixtures.changes.pipeline import cli
from fixtures.changes.refills import SEED, SEEDS, SLOW, SLOW_READS
from fixtures.changes.view_oracle import CURRENT, Lake
from fixtures.stores.iceberg_readers import Warehouse, duckdb_query
from fixtures.worker.health import problems

ROWS = 120
OTHER_KEY = "its previous rows have another key"
OUTDATED = ["Run the script again", "Print the views again"]
UNMATCHED = "A removed row matches no earlier one"


class Run:
    """A pipeline with the tables `keyed` and `keyless`, and its readers."""

    def __init__(self, node: levada.Daemon, server: Any, seed: int, tables: list[str]) -> None:
        self.dice = random.Random(seed)
        self.server = server
        self.tables = tables
        # A node ends with the thread that has started it, so these last as long as the run.
        self.threads = concurrent.futures.ThreadPoolExecutor(8)
        self.tolerated: list[str] = []
        self.reads_during_refills = 0

        rows = ", ".join(f"({n}, 0, {n}, repeat('p', 1500))" for n in range(ROWS))
        for table in tables:
            key = ", CONSTRAINT own PRIMARY KEY (id)" if table == "keyed" else ""
            server.sql(f"""CREATE TABLE copy.{table} (id int NOT NULL, n int, code int NOT NULL, pad text{key});
                           INSERT INTO copy.{table} VALUES {rows}""")

        self.lake = Lake(node, server, **SLOW_READS)
        if self.lake.is_postgres and "keyless" in tables:
            server.sql("ALTER TABLE copy.keyless REPLICA IDENTITY FULL")

        self.warehouse = Warehouse(str(node.directory / "current"))
        self.lake.add("history", HISTORY | {"iceberg.catalog.warehouse": "history"})
        self.lake.add("current", CURRENT | {"topics.regex": ".*shop.*keyed"})
        self.wait()

        self.scripts: dict[str, str] = {}
        self.files: Any = None
        self.print_views()

    def wait(self) -> None:
        """Waits for all sinks at once, because each proof of completeness takes some seconds."""
        def is_complete(sink: str) -> bool:
            return cli(self.lake.node, "freshness", sink, "--until", "now", "--wait", "30s").returncode == 0

        levada.wait_for(lambda: all(list(self.threads.map(is_complete, self.lake.sinks))), 240, self.lake.why)

    def print_views(self) -> None:
        """While the node is down, the readers keep their scripts."""
        for sink in ("lake", "history"):
            with contextlib.suppress(OSError):
                response = self.lake.rest.get(f"/v1/pipelines/shop/sql?sink={sink}")
                if response.status == 200 and len(response.body["views"]) >= len(self.tables):
                    self.scripts[sink] = response.body["sql"]

        self.files = duckdb.connect(config={"threads": 1})
        self.files.execute(self.scripts["lake"])

    def read(self, columns: str, table: str) -> dict[str, Any]:
        """The rows that each reader gets, or its error."""
        def in_iceberg(query: str) -> Any:
            return duckdb_query(self.warehouse, f"shop.copy.{table}", query)

        query = f"SELECT {columns} FROM {table} ORDER BY ALL"
        readers: dict[str, Callable[[], Any]] = {
            "files": lambda: self.files.sql(query).to_arrow_table(),
            "history": lambda: in_iceberg(self.scripts["history"] + query),
        }
        if table == "keyed":
            readers["current"] = lambda: in_iceberg(f"SELECT {columns} FROM {{table}} ORDER BY ALL")

        found = {}
        for name, reader in readers.items():
            try:
                found[name] = reader().column(0).to_pylist()
            except (duckdb.Error, AssertionError) as error:
                found[name] = str(error)
        return found

    def is_refilling(self, table: str) -> bool:
        """Whether the newest file belongs to an unfinished refill."""
        newest = max(self.lake.node.directory.glob(f"lake/shop.copy.{table}/*.parquet"))
        with duckdb.connect() as sql:
            ((link,),) = sql.execute("SELECT value::varchar FROM parquet_kv_metadata(?)", [str(newest)]).fetchall()
        return len(link.split()) == 7

    def check_whole(self) -> None:
        for table in self.tables:
            self.reads_during_refills += self.is_refilling(table)

            for reader, ids in self.read("id", table).items():
                if isinstance(ids, str) and reader != "current" and any(text in ids for text in self.tolerated):
                    self.print_views()
                else:
                    assert ids == list(range(ROWS)), f"{table} in {reader}"

    def check_equal(self) -> None:
        self.print_views()

        line = "concat_ws(' ', id, n, code)"
        for table in self.tables:
            expected = sorted(self.server.sql(f"SELECT {line} FROM copy.{table}").splitlines())
            for reader, rows in self.read(line, table).items():
                assert rows == expected, f"{table} in {reader}"

    def take(self, step: Callable[["Run", str], None]) -> None:
        def work() -> None:
            with repeating(self.update):
                step(self, table)
            self.wait()

        table = self.dice.choice(self.tables)
        prints_again = self.dice.random() < 0.5
        print(step.__name__, table, "with new scripts" if prints_again else "with saved scripts", flush=True)

        done = self.threads.submit(work)
        while not done.done():
            self.check_whole()
            if prints_again:
                self.print_views()
        done.result()

        self.check_equal()
        self.tolerated.clear()

    def update(self) -> None:
        self.server.sql("; ".join(f"UPDATE copy.{table} SET n = n + 1 WHERE id = 50" for table in self.tables))

    def begin_resync(self, table: str) -> concurrent.futures.Future[Any]:
        """Returns at a random time within the refill."""
        command = self.threads.submit(cli, self.lake.node, "resync", "shop", f"copy.{table}", "--yes")
        levada.wait_for(lambda: command.done() or self.is_refilling(table), 120, self.lake.why)

        time.sleep(self.dice.uniform(0, 0.8))
        return command

    def resync(self, table: str) -> None:
        done = self.begin_resync(table).result()
        assert done.returncode == 0, done.stdout + done.stderr

    def resync_twice(self, table: str) -> None:
        first = self.begin_resync(table)
        self.begin_resync(table).result()
        first.result()

    def kill(self, table: str) -> None:
        command = self.begin_resync(table)
        self.lake.node.kill9()

        # On a busy machine, a whole refill could fit between two reads.
        reads = self.reads_during_refills
        levada.wait_for(lambda: self.reads_during_refills > reads or not self.is_refilling(table), 120, "a reader ran")
        self.lake.node.start()
        command.result()

    def recreate_sink(self, table: str) -> None:
        command = self.begin_resync(table)
        self.lake.remove("lake")
        self.lake.add("lake", FILES | {"path": "lake"})
        command.result()

    def change_type(self, table: str) -> None:
        self.tolerated.extend(OUTDATED if table == "keyed" else [*OUTDATED, UNMATCHED])
        change = "ALTER code TYPE varchar(9)" if self.lake.is_postgres else "MODIFY code varchar(9) NOT NULL"
        self.server.sql(f"ALTER TABLE copy.{table} {change}")

    def change_key(self, _: str) -> None:
        self.tolerated.extend([OTHER_KEY, *OUTDATED])
        old = "CONSTRAINT own" if self.lake.is_postgres else "PRIMARY KEY"
        self.server.sql(f"ALTER TABLE copy.keyed DROP {old}, ADD PRIMARY KEY (id, code)")


Step = Callable[[Run, str], None]
ALL: list[Step] = [Run.resync, Run.resync_twice, Run.kill, Run.kill, Run.recreate_sink, Run.change_type, Run.change_key]


@pytest.mark.parametrize(("database", "tables", "steps", "seed"), [
    pytest.param("postgres", ["keyed"], [Run.kill], 0, id="short"),
    *(pytest.param(kind, ["keyed", "keyless"], ALL, seed, id=f"{kind}-{seed}", marks=SLOW)
      for seed in SEEDS for kind in ("postgres", "mariadb")),
], indirect=["database"])
def test_no_reader_sees_a_part_of_a_table(
    daemons: Any, database: Any, tables: list[str], steps: list[Step], seed: int,  # noqa: F811
) -> None:
    run = Run(daemons(), database, seed, tables)
    for step in run.dice.sample(steps, len(steps)):
        run.take(step)
    assert run.reads_during_refills > 0
    assert not any(problems(run.lake.rest, sink, "lost_history") for sink in run.lake.sinks), "no refill has needed a repair"

    if steps is ALL:
        # A change of the key must not fail the views in later resynchronizations.
        run.tables = ["keyed"]
        run.take(Run.resync)
        for sink in run.lake.sinks:
            run.lake.run("verify", sink)

        database.sql("TRUNCATE copy.keyed")
        run.wait()
        run.check_equal()


def begin_slow_resync(node: levada.Daemon, server: Any) -> tuple[Run, concurrent.futures.Future[Any]]:
    """Returns within a refill that only its end marker can finish, because no repair starts by itself."""
    server.sql("CREATE SCHEMA copy")
    run = Run(node, server, SEED, ["keyed"])
    run.lake.run("connectors", "config", "lake", "--set", "resync.automatic=false")
    run.lake.run("connectors", "config", "shop", "--set", "snapshot.max.rows.per.second=10")
    run.wait()

    command = run.threads.submit(cli, run.lake.node, "resync", "shop", "copy.keyed", "--yes")
    levada.wait_for(lambda: run.is_refilling("keyed"), 120, run.lake.why)
    return run, command


@pytest.mark.slow
def test_an_end_marker_passes_a_transform_that_drops_tombstones(daemons: Any, pg: Any) -> None:  # noqa: F811
    filtered = {"transforms": "drop", "transforms.drop.type": "Filter", "transforms.drop.predicate": "empty",
                "predicates": "empty", "predicates.empty.type": "RecordIsTombstone"}
    run, command = begin_slow_resync(daemons(), pg)
    assert run.lake.rest.call("PATCH", "/connectors/shop/config", filtered).status == 200
    run.update()

    command.result()
    run.wait()

    # The files of a source with a filter have no view of current rows.
    assert run.lake.rest.call("PATCH", "/connectors/shop/config", dict.fromkeys(filtered)).status == 200
    run.wait()
    run.check_equal()


@pytest.mark.slow
def test_a_table_whose_end_marker_is_lost_is_read_again(daemons: Any, pg: Any) -> None:  # noqa: F811
    run, command = begin_slow_resync(daemons(), pg)

    # With this offset, the source continues the read, but does not know that the sinks wait for its end.
    run.lake.run("connectors", "stop", "shop", "--wait")
    offsets = run.lake.rest.get("/connectors/shop/offsets").body
    del offsets["offsets"][0]["offset"]["levada_refills"]
    assert run.lake.rest.call("PATCH", "/connectors/shop/offsets", offsets).status == 200
    run.lake.run("connectors", "resume", "shop")
    run.update()

    for sink in run.lake.sinks:
        levada.wait_for(lambda sink=sink: problems(run.lake.rest, sink, "incomplete_files"), 60, run.lake.why)
    run.check_whole()
    command.result()

    run.lake.run("connectors", "config", "lake", "--set", "resync.automatic=true")
    run.wait()
    run.check_equal()
