"""Files and current tables, in a directory or a bucket, stay right through seeded migrations, crashes and operations.

After each step, the test waits only until the sinks are HEALTHY and say that they are complete. Both must then give
the rows at once. While it waits, it queries the files, which must not lack a row. Each step says how many rows it may
cause to be written again, and whether a truncation may precede them. `LEVADA_TEST_SEED` selects another long run.

A second run has random keys and types on both databases, and reads the printed views. `LEVADA_TEST_SEEDS` is the number
of its seeds.
"""
import contextlib
import functools
import math
import random
import re
import shutil
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import duckdb
import pytest

from fixtures import admin, connect, levada
from fixtures.broker.checkpoints import Site, checked, cli, site  # noqa: F401
from fixtures.changes.change_files import QUERY, download, eventually
from fixtures.changes.configs import FILES, database, pg, source  # noqa: F401
from fixtures.changes.repairs import RETENTION, expire
from fixtures.changes.view_oracle import ADDED_COLUMNS, CURRENT, Lake
from fixtures.databases import postgres
from fixtures.databases.failover import servers  # noqa: F401
from fixtures.databases.random_tables import KEYS, RandomTable
from fixtures.seeds import SEED, SEEDS, SLOW
from fixtures.stores import iceberg_servers
from fixtures.stores.iceberg_readers import Warehouse, duckdb_query
from fixtures.stores.moto_s3 import bucket, store  # noqa: F401
from fixtures.stores.slow_store import SlowStore
from fixtures.worker.health import health, problems

TABLES = ["a", "b", "c"]
PARTITIONED = "c"
# The ids in one partition, and the rows that a new one gets.
PARTITION_IDS = 10_000
PARTITION_ROWS = 10


class Directory:
    """A relative path, which only the node and its successors resolve to the same storage."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.keys = {"path": "lake"}
        self.current_keys: dict[str, str] = {}
        self.warehouse = Warehouse(str(path.with_name("current")))

    def copy_to(self, directory: Path) -> None:
        for file in self.path.glob("*/*.parquet"):
            (directory / file.parent.name).mkdir(exist_ok=True)
            shutil.copy(file, directory / file.parent.name)

    def remove(self, name: Path) -> None:
        (self.path / name).unlink()


class Bucket:
    def __init__(self, client: Any, name: str, slow_store: SlowStore, slow_url: str) -> None:
        self.client = client
        self.slow_store = slow_store
        self.current_keys = {"iceberg.catalog.s3.endpoint": slow_url}
        self.name = name
        self.keys = {"connector.class": "S3Sink", "s3.bucket.name": name, "store.url": client.meta.endpoint_url,
                     "aws.access.key.id": "key", "aws.secret.access.key": "secret"}
        client.create_bucket(Bucket=f"{name}-current", CreateBucketConfiguration={"LocationConstraint": client.meta.region_name})
        self.warehouse = Warehouse(f"s3://{name}-current/tables", s3=client.meta.endpoint_url)

    def copy_to(self, directory: Path) -> None:
        download(self.client, self.name, directory)

    def remove(self, name: Path) -> None:
        self.client.delete_object(Bucket=self.name, Key=str(name))


class Run:
    """The pipeline, and what its files had at the last check."""

    def __init__(self, nodes: Site, database: postgres.Server,  # noqa: F811
                 target: Directory | Bucket, workers: Any, seed: int):
        self.site = nodes
        self.database = database
        self.target = target
        self.workers = workers
        self.dice = random.Random(seed)
        self.serial = 100
        self.sink = "lake"
        self.current = "current"
        self.warehouse = target.warehouse
        self.excluded = "a.hidden"
        self.published: dict[str, list[Any]] = {table: [] for table in TABLES}
        self.queries: dict[str, str] = {}
        self.partitions: list[str] = []
        self.checked_ids: dict[str, set[int]] = {table: set() for table in TABLES}
        # What the steps since the last count allow, and what had been written by then.
        self.allowed_rows: dict[str, float] = dict.fromkeys(TABLES, math.inf)
        self.may_truncate = set(TABLES)
        self.counted: Counter[tuple[str, str]] = Counter()
        # The tables that have lost a column since the last count, so that an earlier query has to fail.
        self.narrowed: set[str] = set()
        # Readers see the target's files together with those that a loader has moved away.
        self.moved = nodes.directory / "moved"
        self.visible = nodes.directory / "visible"
        self.moved.mkdir()
        (nodes.directory / "lake").mkdir()

        database.sql("CREATE ROLE capture LOGIN SUPERUSER")
        for table in TABLES:
            definition = "(id int PRIMARY KEY, v int, note varchar(9), hidden int DEFAULT 1, x int DEFAULT 2)"
            if table == PARTITIONED:
                definition += f""" PARTITION BY RANGE (id);
                    CREATE TABLE {table}_first PARTITION OF {table} FOR VALUES FROM (0) TO ({PARTITION_IDS})"""
            database.sql(f"""CREATE TABLE {table} {definition};
                             INSERT INTO {table} SELECT n, n, 'text' FROM generate_series(1, 40) n""")
        self.create_partition(PARTITIONED)

        nodes.settings.append(RETENTION)
        self.use(nodes.node())
        config = source(database, **{"column.exclude.list": f"public.{self.excluded}", "database.user": "capture"})
        assert self.rest.create("shop", config).status == 201
        self.create_sink(self.sink)
        self.create_current_sink()

    def use(self, node: levada.Daemon) -> None:
        (node.directory / "lake").symlink_to(self.site.directory / "lake")
        self.node = node.start()
        self.rest = connect.Connect(node.rest_url)

    def create_sink(self, name: str) -> None:
        response = self.rest.create(name, FILES | self.target.keys)
        assert response.status == 201, response

    def create_current_sink(self) -> None:
        response = self.rest.create(self.current, CURRENT | self.warehouse.sink_keys() | self.target.current_keys)
        assert response.status == 201, response

    def number(self) -> int:
        self.serial += 1
        return self.serial

    def columns(self, table: str) -> list[str]:
        names = self.database.sql(f"""SELECT attname FROM pg_attribute WHERE attrelid = '{table}'::regclass
                                      AND attnum > 0 AND NOT attisdropped ORDER BY attnum""").split()
        return [name for name in names if f"{table}.{name}" != self.excluded]

    def write(self, table: str) -> None:
        self.database.sql(f"""INSERT INTO {table} (id, v) VALUES ({self.number()}, 0);
                              UPDATE {table} SET v = {self.number()} WHERE id % 7 = {self.dice.randrange(7)};
                              DELETE FROM {table} WHERE id = (SELECT min(id) FROM {table})""")

    def ids(self, table: str) -> set[int]:
        return set(map(int, self.database.sql(f"SELECT id FROM {table}").split()))

    def allow_rows(self, table: str, rows: float | None = None) -> None:
        """Allows so many rows to be written again. By default, that is each row once."""
        self.allowed_rows[table] += len(self.ids(table)) + 1 if rows is None else rows

    def allow_truncation(self, *tables: str) -> None:
        for table in tables:
            self.may_truncate.add(table)
            self.allow_rows(table, math.inf)

    def allow_comparison(self, table: str) -> None:
        """Files that a loader has moved away cannot be compared."""
        if (self.moved / f"shop.public.{table}").exists():
            self.allow_truncation(table)

    def is_complete(self, since_ms: float) -> bool:
        return all(self.is_sink_complete(sink, since_ms) for sink in (self.current, self.sink))

    def is_sink_complete(self, sink: str, since_ms: float) -> bool:
        response = self.rest.get(f"/v1/connectors/{sink}/freshness")
        if response.status != 200 or len(response.body) != len(TABLES):
            return False
        if any((table["current_as_of_ms"] or 0) < since_ms for table in response.body):
            return False
        return health(self.rest, sink).get("health") == "HEALTHY"

    def run_remedies(self, sink: str) -> None:
        found = health(self.rest, sink)
        for problem in found["problems"][:len(found["causes"])]:
            for remedy in problem["diagnostic"]["remedies"][:1]:
                print("running", remedy["action"]["command"])
                cli(self.node, *remedy["action"]["command"][1:], code=None)

    def check(self, may_ask: bool = False) -> None:
        """Only where the sink `may_ask` are the printed commands run."""
        def copy_complete_files() -> bool:
            time.sleep(0.3)
            was_complete = self.is_complete(since_ms)
            self.copy_files()
            if was_complete:
                return self.is_complete(since_ms)

            self.check_readable()
            if may_ask:
                self.run_remedies(self.sink)
                self.run_remedies(self.current)
            return False

        since_ms = time.time() * 1000
        levada.wait_for(copy_complete_files, 240, lambda: cli(self.node, "why", code=None) + self.node.log_tail())

        for table in TABLES:
            with self.reader() as sql:
                self.check_rows(sql.sql(self.queries[table]), table)
                self.check_history(sql, table)
            self.check_current_table(table)
            self.checked_ids[table] = self.ids(table)

    def copy_files(self) -> None:
        # A query expects the newest file of its time, so it must be older than the copy.
        self.queries = {table: self.query(table) for table in TABLES}
        shutil.rmtree(self.visible, ignore_errors=True)
        shutil.copytree(self.moved, self.visible)
        self.target.copy_to(self.visible)

    def reader(self) -> Any:
        return duckdb.connect(config={"file_search_path": str(self.visible), "threads": 1})

    def check_readable(self) -> None:
        """During a repair, the query still returns each row that existed at the last check and exists now."""
        for table in set(TABLES) - self.may_truncate:
            try:
                with self.reader() as sql:
                    found = {row[0] for row in sql.sql(self.queries[table]).select("id").fetchall()}
            except duckdb.Error as error:
                # The sink has reached the migration between the query and the copy of the files.
                if table in self.narrowed and "since this script was printed" in str(error):
                    continue
                raise

            assert self.checked_ids[table] & self.ids(table) <= found, table

    def check_rows_written_again(self) -> None:
        for table in TABLES:
            rows, truncations = (self.count(table, operation) - self.counted[table, operation] for operation in "rt")
            self.counted.update({(table, "r"): rows, (table, "t"): truncations})
            print(f"  {table}: {rows} rows written again, {truncations} truncations", flush=True)

            assert rows <= self.allowed_rows[table], table
            assert truncations == 0 or table in self.may_truncate, table

        self.allowed_rows = dict.fromkeys(TABLES, 0)
        self.may_truncate.clear()
        self.narrowed.clear()

    def query(self, table: str) -> str:
        query = QUERY.replace("lake/shop.public.orders", f"shop.public.{table}")
        for files in self.rest.get(f"/v1/connectors/{self.sink}/files").body.get("tables", []):
            if files["table"] == f"public.{table}" and files["queries_current_rows"]:
                query = files["query"].replace(files["folder"], files["topic"])
        return query

    def check_rows(self, rows: Any, table: str) -> None:
        columns = self.columns(table)
        assert sorted(rows.columns) == sorted(columns)

        text = f"concat_ws('|', {', '.join(columns)})"
        expected = self.database.sql(f"SELECT {text} FROM {table}").splitlines()
        assert sorted(row[0] for row in rows.select(text).fetchall()) == sorted(expected), table

    def check_current_table(self, table: str) -> None:
        def read() -> Any:
            return duckdb_query(self.warehouse, f"shop.public.{table}", "FROM {table}").drop_columns(ADDED_COLUMNS)

        # An excluded column leaves an idle table only after some seconds.
        eventually(lambda: set(read().column_names), set(self.columns(table)), self.rest)
        with self.reader() as sql:
            self.check_rows(sql.from_arrow(read()), table)

    def check_history(self, sql: Any, table: str) -> None:
        changes = sql.sql(f"SELECT __offset, __op, id, v FROM 'shop.public.{table}/*.parquet' ORDER BY 1").fetchall()
        before = self.published[table]

        assert changes[:len(before)] == before, "no change is destroyed, and new ones have greater offsets"
        assert len({change[0] for change in changes}) == len(changes), "no change is in two files"
        self.published[table] = changes

    def count(self, table: str, operation: str) -> int:
        return sum(change[1] == operation for change in self.published[table])

    def migrate_harmlessly(self, table: str) -> None:
        self.database.sql(f"""COMMENT ON COLUMN {table}.note IS 'free text';
                              ALTER TABLE {table} ALTER note TYPE varchar({self.number()}), ALTER v SET NOT NULL,
                                  ALTER note SET DEFAULT 'none';
                              CREATE INDEX ON {table} (note)""")

    def compact(self, table: str) -> None:
        self.allow_comparison(table)
        self.database.sql(f"VACUUM FULL {table}")

    def widen_column(self, table: str) -> None:
        self.allow_comparison(table)
        self.database.sql(f"ALTER TABLE {table} ALTER v TYPE bigint")

    def new_partition(self) -> tuple[str, str, str]:
        """Its name, its bounds, and the statement that gives it rows."""
        first = self.number() * PARTITION_IDS
        name = f"{PARTITIONED}_{first}"
        self.partitions.append(name)

        fill = f"INSERT INTO {name} (id, v) SELECT {first} + n, n FROM generate_series(1, {PARTITION_ROWS}) n"
        return name, f"FOR VALUES FROM ({first}) TO ({first + PARTITION_IDS})", fill

    def create_partition(self, _: str) -> None:
        name, bounds, fill = self.new_partition()
        self.database.sql(f"CREATE TABLE {name} PARTITION OF {PARTITIONED} {bounds}; {fill}")

    def attach_partition(self, _: str) -> None:
        self.allow_rows(PARTITIONED, PARTITION_ROWS)
        name, bounds, fill = self.new_partition()
        self.database.sql(f"""CREATE TABLE {name} (LIKE {PARTITIONED}); {fill};
                              ALTER TABLE {PARTITIONED} ATTACH PARTITION {name} {bounds}""")

    def truncate_partition(self, _: str) -> None:
        self.allow_comparison(PARTITIONED)
        self.database.sql(f"TRUNCATE {self.partitions[-1]}")

    def rotate_partitions(self, table: str) -> None:
        self.allow_comparison(PARTITIONED)
        self.create_partition(table)
        self.database.sql(f"DROP TABLE {self.partitions.pop(0)}")

    def switch_over(self, table: str) -> None:
        """A standby without the source's slot takes the primary's address, and has changes before the source is back."""
        for each in TABLES:
            self.allow_comparison(each)
        self.allow_rows(table, 2)

        self.database.switch_over(f"""INSERT INTO {table} (id, v) VALUES ({self.number()}, 0);
                                      UPDATE {table} SET v = -1 WHERE id = (SELECT min(id) FROM {table})""")

        # After a lost slot, a table that cannot be compared waits for a user.
        self.check(may_ask=any(self.moved.iterdir()))
        assert problems(self.rest, self.sink, "lost_history")

    def reject_source(self, table: str) -> None:
        rules = Path(self.database.data, "pg_hba.conf")
        usual = rules.read_text()
        rules.write_text(f"host all capture all reject\n{usual}")
        self.database.sql("SELECT pg_reload_conf()")

        def is_rejected() -> bool:
            self.database.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'capture'")
            return "pg_hba.conf" in str(health(self.rest, "shop"))

        levada.wait_for(is_rejected, 120, self.node.log_tail)
        self.write(table)

        rules.write_text(usual)
        self.database.sql("SELECT pg_reload_conf()")

    def add_default(self, table: str) -> None:
        self.allow_rows(table)
        self.database.sql(f"ALTER TABLE {table} ADD c{self.number()} int DEFAULT {self.number()}")

    def rename_column(self, table: str) -> None:
        self.database.sql(f"ALTER TABLE {table} RENAME {self.columns(table)[-1]} TO c{self.number()}")

    def convert_column(self, table: str) -> None:
        self.allow_truncation(table)
        kind = self.dice.choice(["numeric(12, 2)", "text", "bigint"])
        self.database.sql(f"ALTER TABLE {table} ALTER {self.columns(table)[-1]} TYPE {kind} USING id * 3")

    def replace_column(self, table: str) -> None:
        self.narrowed.add(table)
        self.database.sql(f"ALTER TABLE {table} DROP {self.columns(table)[-1]}, ADD c{self.number()} int")

    def change_key(self, table: str) -> None:
        self.allow_truncation(table)
        self.database.sql(f"ALTER TABLE {table} DROP CONSTRAINT {table}_pkey, ADD PRIMARY KEY (id, v)")

    def change_column_list(self, _: str) -> None:
        self.allow_truncation(self.excluded[0])
        self.excluded = self.dice.choice([f"{table}.hidden" for table in TABLES if table != self.excluded[0]])
        self.narrowed.add(self.excluded[0])
        cli(self.node, "connectors", "stop", "shop", "--wait")
        cli(self.node, "connectors", "config", "shop", "--yes", "--set", f"column.exclude.list=public.{self.excluded}")
        cli(self.node, "connectors", "resume", "shop")

    def kill_during_repair(self, table: str) -> None:
        self.convert_column(table)
        time.sleep(self.dice.uniform(0, 4))
        self.node.kill9()
        self.write(table)
        self.node.start()

    def kill_within_round(self, _: str) -> None:
        """In a bucket, the commits of several tables are certainly in flight or have just ended."""
        def write_all() -> None:
            for table in TABLES:
                self.write(table)

        def overlaps(slow_store: SlowStore) -> bool:
            write_all()
            return slow_store.overlap.wait(2)

        for _attempt in range(3):
            self.check()
            if isinstance(self.target, Bucket):
                self.target.slow_store.overlap.clear()
                levada.wait_for(functools.partial(overlaps, self.target.slow_store), 120, "commits overlap")
            else:
                write_all()

            time.sleep(self.dice.uniform(0, 0.5))
            self.node.kill9()
            self.node.start()

    def pause_beyond_retention(self, table: str) -> None:
        self.allow_truncation(table)
        cli(self.node, "connectors", "pause", self.sink, "--wait")
        topic = f"shop.public.{table}"
        before = admin.end_offsets(self.node.bootstrap, topic)
        self.write(table)
        eventually(lambda: admin.end_offsets(self.node.bootstrap, topic) != before, True, self.rest)
        expire(self.node, topic)
        cli(self.node, "connectors", "resume", self.sink)

    def delete_topic(self, table: str) -> None:
        self.allow_truncation(table)
        self.write(table)
        cli(self.node, "topics", "delete", f"shop.public.{table}")

    def recreate_sink(self, table: str) -> None:
        self.allow_truncation(*TABLES)
        self.rest.delete(self.sink)
        self.write(table)
        self.sink = f"lake{self.number()}"
        self.create_sink(self.sink)
        self.check(may_ask=True)

    def add_late_target(self, table: str) -> None:
        """New current tables take the place of the others. Earlier steps may have trimmed any topic."""
        self.rest.delete(self.current)
        expire(self.node, f"shop.public.{table}")
        for each in TABLES:
            self.allow_rows(each)

        self.current = f"current{self.number()}"
        self.warehouse = Warehouse(f"{self.target.warehouse.location}-{self.current}", s3=self.warehouse.s3)
        self.create_current_sink()

    def add_second_sink(self, _: str) -> None:
        assert self.rest.create("second", FILES | self.target.keys).status == 400

    def move_files(self, table: str) -> None:
        reads = self.count(table, "r")
        for file in self.visible.glob(f"shop.public.{table}/*.parquet"):
            name = file.relative_to(self.visible)
            if not (self.moved / name).exists():
                (self.moved / name.parent).mkdir(exist_ok=True)
                shutil.copy(file, self.moved / name)
                self.target.remove(name)

        self.node.restart()
        self.write(table)
        self.check()
        assert self.count(table, "r") == reads, "moved files cause no repair"

    def add_second_node(self, table: str) -> None:
        second = self.workers(self.node.bootstrap, group=[]).start()
        self.add_default(table)
        self.check()

        second.stop()
        assert list(second.directory.rglob("*.parquet")) == []

    def restore(self, table: str) -> None:
        self.allow_truncation(*TABLES)
        self.write(table)
        number = cli(self.node, "backup", "create", "-o", "name").strip()
        self.write(table)
        self.check()
        self.node.kill9()

        successor = self.site.node()
        self.site.restore(successor, "--takeover", "--checkpoint", number)
        self.use(successor)
        resume_restored(successor)
        self.check(may_ask=True)

        # A current table is read again at its first change after a restore. That must not count for a later step.
        for each in TABLES:
            self.write(each)


def resume_restored(node: levada.Daemon) -> None:
    for command in re.findall(r"`levada (connectors config [^`]*)`", checked(node)):
        cli(node, *command.split())
    cli(node, "backup", "resume")


Step = Callable[[Run, str], None]
ALL: list[Step] = [
    Run.add_default, Run.rename_column, Run.convert_column, Run.replace_column, Run.change_key,
    Run.kill_during_repair, Run.delete_topic, Run.recreate_sink, Run.add_second_sink, Run.move_files,
    Run.add_second_node, Run.restore, Run.change_column_list, Run.pause_beyond_retention,
    Run.migrate_harmlessly, Run.compact, Run.widen_column, Run.create_partition, Run.attach_partition,
    Run.truncate_partition, Run.rotate_partitions, Run.switch_over, Run.reject_source, Run.add_late_target,
    Run.kill_within_round,
]
SHORT: list[Step] = [Run.convert_column, Run.pause_beyond_retention]


@pytest.mark.parametrize(("kind", "steps", "seed"), [
    pytest.param("directory", SHORT, 0, id="short"),
    pytest.param("directory", ALL, SEED, id="directory", marks=SLOW),
    pytest.param("bucket", ALL, SEED + 1, id="bucket", marks=SLOW),
    pytest.param("bucket", [Run.kill_within_round] * 2, SEED, id="rounds", marks=SLOW),
])
def test_complete_files_give_the_rows_and_keep_their_history(
    request: Any, site: Site, pg: postgres.Server, workers: Any, kind: str, steps: list[Step], seed: int,  # noqa: F811
) -> None:
    target: Directory | Bucket = Directory(site.directory / "lake")
    if kind == "bucket":
        client, slow_store = request.getfixturevalue("store"), SlowStore(seed)
        stack = contextlib.ExitStack()
        request.addfinalizer(stack.close)
        slow_url = stack.enter_context(iceberg_servers.proxy(client.meta.endpoint_url, slow_store))
        target = Bucket(client, request.getfixturevalue("bucket"), slow_store, slow_url)
    run = Run(site, pg, target, workers, seed)
    run.check()
    run.check_rows_written_again()

    # The short run checks its steps together.
    unchecked = len(steps) - 1 if steps is SHORT else 0
    for index, step in enumerate(run.dice.sample(steps, len(steps))):
        table = run.dice.choice(TABLES)
        print(f"seed {seed}: {step.__name__} {table}", flush=True)
        step(run, table)
        run.write(table)
        if index >= unchecked:
            run.check()
            run.check_rows_written_again()


def create_tables(server: Any, dice: random.Random) -> list[RandomTable]:
    is_postgres = isinstance(server, postgres.Server)
    server.sql("CREATE SCHEMA IF NOT EXISTS copy" if is_postgres else "SET GLOBAL time_zone = '+00:00'")

    tables = [RandomTable(f"t{index}", key, is_postgres, dice) for index, key in enumerate(KEYS)]
    for table in tables:
        server.sql("; ".join(table.create()))
    return tables


def migrate_while_running(lake: Lake, tables: list[RandomTable]) -> None:
    for table in tables:
        statements = ";\n".join(table.write() + table.migrate())
        print(statements, flush=True)
        lake.database.sql(statements)


def migrate_after_crash(lake: Lake, tables: list[RandomTable]) -> None:
    lake.node.kill9()
    migrate_while_running(lake, tables)
    lake.node.start()


def migrate_after_retention(lake: Lake, tables: list[RandomTable]) -> None:
    for table in tables[:2]:
        expire(lake.node, f"shop.{table.table}")
    migrate_while_running(lake, tables)


def expire_files(lake: Lake, tables: list[RandomTable]) -> None:
    """A lifecycle rule leaves only the newest file. The view is whole or fails, and its remedy works."""
    table = tables[0]
    lake.database.sql(table.insert())
    lake.wait()
    for file in sorted(lake.node.directory.glob(f"lake/shop.{table.table}/*.parquet"))[:-1]:
        file.unlink()

    with pytest.raises(duckdb.Error, match="levada resync"), lake.reader() as sql:
        lake.compare(sql, table.name)
    lake.run("resync", "shop", table.table, "--yes")


Round = Callable[[Lake, list[RandomTable]], None]
ROUNDS: list[Round] = [migrate_while_running, migrate_after_crash, migrate_after_retention, expire_files]


@pytest.mark.parametrize(("database", "rounds", "seed"), [
    pytest.param("postgres", ROUNDS[:1], 0, id="short"),
    *(pytest.param(kind, ROUNDS, seed, id=f"{kind}-{seed}", marks=SLOW)
      for seed in SEEDS for kind in ("postgres", "mariadb")),
], indirect=["database"])
def test_views_equal_tables_with_random_keys_and_types(
    daemons: Any, database: Any, rounds: list[Round], seed: int,  # noqa: F811
) -> None:
    dice = random.Random(seed)
    tables = create_tables(database, dice)
    run_rounds(Lake(daemons([RETENTION]), database), tables, rounds, dice)


def run_rounds(lake: Lake, tables: list[RandomTable], rounds: list[Round], dice: random.Random) -> None:
    lake.add("current", CURRENT)
    lake.wait()

    for step in dice.sample(rounds, len(rounds)):
        print(step.__name__, flush=True)
        step(lake, dice.sample(tables, len(tables)))
        lake.check(*(table.name for table in tables))

    for sink in lake.sinks:
        lake.run("verify", sink)


def write(lake: Lake, tables: list[RandomTable]) -> None:
    for table in tables:
        lake.database.sql("; ".join(table.write()))


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_random_tables_survive_a_switchover_and_a_restore(site: Site, pg: postgres.Server) -> None:  # noqa: F811
    def switch_over(lake: Lake, tables: list[RandomTable]) -> None:
        pg.switch_over("; ".join(statement for table in tables for statement in table.write()))

        # After a lost slot, a table waits for a user if it has no key, or has lost more than 1 % of its rows.
        levada.wait_for(lambda: problems(lake.rest, "current", "needs_resync"), 240, lake.why)
        lake.run("resync", "shop", *(table.table for table in tables), "--yes")

    def restore(lake: Lake, tables: list[RandomTable]) -> None:
        number = cli(lake.node, "backup", "create", "-o", "name").strip()
        write(lake, tables)
        lake.wait()
        lake.node.kill9()

        shutil.rmtree(lake.node.data_dir)
        site.restore(lake.node, "--takeover", "--checkpoint", number)
        resume_restored(lake.node.start())
        write(lake, tables)

    dice = random.Random(SEED)
    tables = create_tables(pg, dice)
    run_rounds(Lake(site.node().start(), pg), tables, [switch_over, restore], dice)


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_random_tables_are_captured_from_a_standby(daemons: Any, servers: Any) -> None:  # noqa: F811
    def has_slot() -> bool:
        primary.sql("SELECT pg_log_standby_snapshot()")
        return standby.sql("SELECT count(confirmed_flush_lsn) FROM pg_replication_slots") != "0"

    def add_late_target(lake: Lake, tables: list[RandomTable]) -> None:
        for table in tables:
            expire(lake.node, f"shop.{table.table}")
        lake.add("late", FILES | {"path": "late"})

    primary, standby = servers
    dice = random.Random(SEED)
    tables = create_tables(primary, dice)

    # A source cannot change a standby, so the primary's administrator prepares the tables.
    for table in tables:
        primary.sql(f"{table.alter} REPLICA IDENTITY FULL")
    primary.sql("CREATE PUBLICATION shop FOR TABLES IN SCHEMA copy")
    levada.wait_for(lambda: standby.sql("SELECT pubname FROM pg_publication"), 60, "the standby has the publication")

    keys = {"database.port": str(standby.port), "publication.name": "shop", "schema.include.list": "copy"}
    lake = Lake(daemons([RETENTION]), primary, **keys)
    levada.wait_for(has_slot, 120, lake.why)
    run_rounds(lake, tables, [migrate_while_running, migrate_after_crash, add_late_target], dice)
