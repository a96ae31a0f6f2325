"""The catalog serves all tables at one moment through migrations and repairs, or fails the table that it cannot serve.

A seeded writer moves money between tables, and records the database's state after each commit and each migration. Every DuckDB
transaction through the catalog must return one of those states. `LEVADA_TEST_SEEDS` is the number of slow runs.
"""
import contextlib
import functools
import os
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from typing import Any

import confluent_kafka
import pytest
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.exceptions import BadRequestError

from fixtures import levada
from fixtures.changes.announcements import announcements, marks, operations
from fixtures.changes.configs import create, database, pg, source  # noqa: F401
from fixtures.changes.moments import UPSERT, iceberg_sink, run_command
from fixtures.changes.pipeline import cli
from fixtures.databases import postgres
from fixtures.seeds import SEEDS, SLOW
from fixtures.stores.iceberg_readers import DUCKDB, OLDEST_DUCKDB, Warehouse, duckdb_query
from fixtures.worker.health import health

ROWS = 30
TABLES = ["checking", "savings", "loans", "days"]
COLUMNS = "id int PRIMARY KEY, amount decimal(12, 2) NOT NULL, note int NOT NULL DEFAULT 1"
DAYS = 6
MOVED = "moved"
OUT_OF_STEP = "levada.out-of-step"
RESEND = "levada.resend"
# All queries go to one DuckDB process, so they take turns.
QUERIES = ThreadPoolExecutor(1)

# The number of rows and the sum of the amounts in each table.
State = tuple[tuple[int, Decimal], ...]


class Bank:
    """The application. Each transfer touches all tables, so a table at another commit gives a state that it never had."""

    def __init__(self, server: Any, seed: int) -> None:
        self.server = server
        self.is_postgres = isinstance(server, postgres.Server)
        self.dice = random.Random(seed)
        self.lock = threading.RLock()
        # The present name of each table.
        self.names = {table: table for table in TABLES}
        # The number of the first commit with each state.
        self.states: dict[State, int] = {}
        self.commits = 0

        bounds = [(f"day{day}", ROWS * day // DAYS, ROWS * (day + 1) // DAYS) for day in range(DAYS)]
        if self.is_postgres:
            parts = "; ".join(f"CREATE TABLE copy.{name} PARTITION OF copy.days FOR VALUES FROM ({low}) TO ({high})"
                              for name, low, high in bounds)
            days = f"CREATE TABLE copy.days ({COLUMNS}) PARTITION BY RANGE (id); {parts}"
        else:
            parts = ", ".join(f"PARTITION {name} VALUES LESS THAN ({high})" for name, _, high in bounds)
            days = f"CREATE TABLE copy.days ({COLUMNS}) PARTITION BY RANGE (id) ({parts})"

        statements = [*(f"CREATE TABLE copy.{table} ({COLUMNS})" for table in TABLES[:-1]), days]
        self.commit("; ".join([*statements, *map(self.filling, TABLES)]))

    def filling(self, table: str) -> str:
        rows = ", ".join(f"({key}, {self.dice.randrange(10**6)}.25)" for key in range(ROWS))
        return f"INSERT INTO copy.{table} (id, amount) VALUES {rows}"

    def commit(self, statements: str) -> int:
        """Runs statements of which at most one commit changes the tables. Returns the first commit with the resulting state."""
        with self.lock:
            sums = " UNION ALL ".join(f"SELECT {index} AS n, count(*), coalesce(sum(amount), 0) FROM copy.{name}"
                                      for index, name in enumerate(self.names.values()))
            lines = self.server.sql(f"{statements}; {sums} ORDER BY n").replace("|", "\t").splitlines()[-len(TABLES):]
            state = tuple((int(count), Decimal(amount)) for _, count, amount in map(str.split, lines))

            self.commits += 1
            return self.states.setdefault(state, self.commits)

    def transfer(self) -> None:
        amount = self.dice.randrange(100, 10**5) / 100
        with self.lock:
            updates = (f"UPDATE copy.{name} SET amount = amount + {sign * amount} WHERE id = {ROWS - 1 - self.dice.randrange(3)}"
                       for name, sign in zip(self.names.values(), (1, -1, 1, -1), strict=True))
            self.commit(f"BEGIN; {'; '.join(updates)}; COMMIT")

    def renaming(self, *pairs: tuple[str, str]) -> str:
        """Statements that rename tables in one commit."""
        if self.is_postgres:
            return "; ".join(f"ALTER TABLE copy.{old} RENAME TO {new}" for old, new in pairs)
        return "RENAME TABLE " + ", ".join(f"copy.{old} TO copy.{new}" for old, new in pairs)

    def rename(self, table: str, name: str) -> int:
        with self.lock:
            statement = self.renaming((self.names[table], name))
            self.names[table] = name
            return self.commit(statement)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        def write() -> None:
            while not stopped.wait(0.15):
                self.transfer()

        stopped = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write)
            try:
                yield
            finally:
                stopped.set()
            writer.result()

    def commit_of(self, state: State) -> int:
        with self.lock:
            assert state in self.states, f"the database never had {state}"
            return self.states[state]


class Run:
    """The bank with a source and current tables. Each event is a method that takes the table that it changes."""

    def __init__(self, daemons: Any, server: Any, seed: int = 0, reader: str = DUCKDB, **keys: str) -> None:
        self.bank = Bank(server, seed)
        self.dice = random.Random(seed)
        self.reader = reader
        self.node = daemons()
        self.dropped_days = 0
        # While a table is renamed, readers look up its name.
        self.renamed: str | None = None
        # While the node is killed, a transaction may fail.
        self.kills = 0

        sink = iceberg_sink(Warehouse(str(self.node.directory / "current"))) | UPSERT | {"iceberg.control.commit.interval-ms": "300"}
        self.rest = create(self.node, shop=source(server, **keys), current=sink)

    def catch_up(self) -> None:
        run_command(self.node, "freshness", "current", "--until", "now", "--wait", "100s")

    def query(self, statements: str, warehouse: str = "current") -> list[dict[str, Any]]:
        attach = f"ATTACH '{warehouse}' AS shop (TYPE iceberg, ENDPOINT '{self.node.rest_url}/iceberg', AUTHORIZATION_TYPE 'none')"
        rows = QUERIES.submit(duckdb_query, Warehouse(""), "", f"DETACH DATABASE IF EXISTS shop; {attach}; {statements}", self.reader)
        return list(rows.result().to_pylist())

    def served_names(self) -> dict[str, str]:
        """The name of each table in the catalog, which must list a renamed table under exactly one."""
        names = {table: table for table in TABLES}

        if renamed := self.renamed:
            listed = {name for _, name in self.catalog().list_tables("copy")} & {renamed, MOVED}
            assert len(listed) == 1, f"the catalog lists {renamed} as {listed}"
            names[renamed] = listed.pop()
        return names

    def read(self, pause_ms: int = 0) -> int:
        """The commit that one transaction sees. It is repeated only if the catalog has advanced past a rename meanwhile."""
        while True:
            names = self.served_names()
            try:
                state = self.read_state(names, pause_ms)
            except AssertionError:
                if names == self.served_names():
                    raise
            else:
                return self.bank.commit_of(state)

    def read_state(self, names: dict[str, str], pause_ms: int) -> State:
        """A row with a NULL does not count, so a column without its values shows."""
        reads = [f"INSERT INTO report SELECT {TABLES.index(table)}, count(*), coalesce(sum(amount), 0) "
                 f"FROM shop.copy.{names[table]} WHERE COLUMNS(*) IS NOT NULL" for table in self.dice.sample(TABLES, len(TABLES))]
        reads[1:1] = [f"SELECT sleep_ms({pause_ms})"] if pause_ms else []

        rows = self.query(f"BEGIN; CREATE TEMP TABLE report (n int, count bigint, amount decimal(18, 2)); {'; '.join(reads)};"
                          "FROM report ORDER BY n")
        return tuple((row["count"], row["amount"]) for row in rows)

    @contextlib.contextmanager
    def reading(self) -> Iterator[None]:
        """Reads without a pause, until the catalog shows a commit after the block. No event may cost the reader a table."""

        def read() -> None:
            while not wanted or time.monotonic() < wanted["deadline"]:
                kills = self.kills
                try:
                    commit = self.read(self.dice.choice([0, 0, 400]))
                except AssertionError as error:
                    is_killed = kills != self.kills or kills % 2 == 1
                    if "never had" in str(error) or not is_killed:
                        raise
                else:
                    if wanted and commit > wanted["commit"]:
                        return
            raise AssertionError(self.why() + cli(self.node, "freshness", "current", "--moment").stdout)

        # A node ends with the thread that has started it, so the block stays in this one.
        wanted: dict[str, float] = {}
        with ThreadPoolExecutor(1) as pool:
            reader = pool.submit(read)
            try:
                yield
            finally:
                wanted.update(commit=self.bank.commits, deadline=time.monotonic() + 120)
            reader.result()

        self.renamed = None

    def why(self) -> str:
        return " ".join(cli(self.node, "why").stdout.split())

    def catalog(self, warehouse: str = "current") -> RestCatalog:
        return RestCatalog("test", uri=f"{self.node.rest_url}/iceberg", warehouse=warehouse)

    def load(self, table: str, warehouse: str = "current") -> Any:
        return self.catalog(warehouse).load_table(("copy", table))

    def failure(self, table: str, warehouse: str = "current") -> str:
        try:
            self.load(table, warehouse)
        except BadRequestError as error:
            return str(error)
        return ""

    def total(self, table: str, warehouse: str = "current") -> Decimal:
        return sum(self.load(table, warehouse).scan().to_arrow()["amount"].to_pylist(), Decimal())

    def wait_for_total(self, table: str) -> None:
        expected = Decimal(self.bank.server.sql(f"SELECT sum(amount) FROM copy.{table}"))
        levada.wait_for(lambda: not self.failure(table) and self.total(table) == expected, 60, self.why)

    def add_consumer(self, table: str) -> None:
        consumer = confluent_kafka.Consumer({"bootstrap.servers": self.node.bootstrap, "group.id": "billing"})
        consumer.commit(offsets=[confluent_kafka.TopicPartition(f"shop.copy.{table}", 0, 1)], asynchronous=False)
        consumer.close()

    def column(self, table: str, position: int, attribute: str) -> str:
        return str(self.bank.server.sql(f"SELECT {attribute} FROM information_schema.columns "
                                        f"WHERE table_schema = 'copy' AND table_name = '{table}' AND ordinal_position = {position}"))

    def convert(self, table: str) -> None:
        """Rounds every amount, or allows cents again."""
        kind = f"decimal(12, {2 - int(self.column(table, 2, 'numeric_scale'))})"
        self.bank.commit(f"ALTER TABLE copy.{table} " + (f"ALTER amount TYPE {kind}" if self.bank.is_postgres else f"MODIFY amount {kind} NOT NULL"))

    def swap(self, table: str) -> None:
        """As dbt replaces a model."""
        renames = self.bank.renaming((table, "former"), ("rebuilt", table))
        self.bank.commit(f"CREATE TABLE copy.rebuilt ({COLUMNS}); {self.bank.filling('rebuilt')}; {renames}; DROP TABLE copy.former")

    def exchange_names(self, table: str) -> None:
        other = self.dice.choice([other for other in TABLES[:-1] if other != table])
        self.bank.commit(self.bank.renaming((table, "parked"), (other, table), ("parked", other)))

    def rename_table(self, table: str) -> None:
        """Renames a table, and renames it back once the catalog has the new name. It stays the same Iceberg table."""
        def is_served(name: str, renamed_at: int) -> bool:
            earlier = self.read()
            if self.served_names()[table] != name:
                assert earlier <= renamed_at, f"a moment after the rename to {name} has the old name"
                return False

            assert self.read() >= renamed_at, f"a moment before the rename has the name {name}"
            return True

        uuid = self.load(table).metadata.table_uuid
        self.renamed = table

        for name in (MOVED, table):
            renamed_at = self.bank.rename(table, name)
            levada.wait_for(functools.partial(is_served, name, renamed_at), 120, self.why)
            assert self.load(name).metadata.table_uuid == uuid

    def rename_column(self, table: str) -> None:
        self.bank.commit(f"ALTER TABLE copy.{table} RENAME COLUMN {self.column(table, 3, 'column_name')} TO note{self.bank.commits}")

    def add_column(self, table: str) -> None:
        self.bank.commit(f"ALTER TABLE copy.{table} ADD c{self.bank.commits} int DEFAULT 7")

    def drop_partition(self, _: str) -> None:
        name = f"day{self.dropped_days}"
        self.dropped_days += 1
        self.bank.commit(f"DROP TABLE copy.{name}" if self.bank.is_postgres else f"ALTER TABLE copy.days DROP PARTITION {name}")

    def refill(self, table: str) -> None:
        """MariaDB commits a truncation at once."""
        if self.bank.is_postgres:
            self.bank.commit(f"BEGIN; TRUNCATE copy.{table}; {self.bank.filling(table)}; COMMIT")
        else:
            self.bank.commit(f"TRUNCATE copy.{table}")
            self.bank.commit(self.bank.filling(table))

    def compact(self, table: str) -> None:
        self.bank.server.sql(f"VACUUM FULL copy.{table}" if self.bank.is_postgres else f"OPTIMIZE TABLE copy.{table}")

    def resynchronize(self, table: str) -> None:
        run_command(self.node, "resync", "shop", f"copy.{table}", "--yes")

    def kill(self, _: str, meanwhile: Callable[[], None] = lambda: None) -> None:
        self.kills += 1
        self.node.kill9()
        meanwhile()
        self.node.start()
        self.kills += 1

    def kill_in_repair(self, table: str) -> None:
        self.dice.choice([self.convert, self.swap])(table)
        time.sleep(self.dice.uniform(0, 3))
        self.kill(table)

    def lose_slot(self, table: str) -> None:
        def drop() -> None:
            levada.wait_for(lambda: server.sql("SELECT count(*) FROM pg_replication_slots WHERE active") == "0", 60, "the slot is free")
            server.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
            self.bank.transfer()

        server = self.bank.server
        if self.bank.is_postgres:
            self.kill(table, drop)


Event = Callable[[Run, str], None]
ALL: list[Event] = [Run.convert, Run.swap, Run.add_column, Run.drop_partition, Run.refill, Run.compact, Run.resynchronize,
                    Run.kill_in_repair, Run.lose_slot, Run.exchange_names, Run.rename_table, Run.rename_column]


def check_the_announcements(run: Run) -> None:
    """The catalog does not depend on announcements, so only the topics show that the four migrations have theirs."""
    def first_and_last_fields(table: str) -> list[list[str]]:
        found = announcements(run.node.bootstrap, f"shop.copy.{table}")
        return [found[0].fields, found[-1].fields]

    def marks_of(table: str) -> list[str]:
        return marks(run.node.bootstrap, f"shop.copy.{table}")

    original = ["id", "amount", "note"]
    assert first_and_last_fields("loans") == [original, [*original, run.column("loans", 4, "column_name")]]
    assert first_and_last_fields("days") == [original, ["id", "amount", run.column("days", 3, "column_name")]]

    # A new or renamed column makes no earlier event wrong, and a rename needs no read.
    assert marks_of("loans") == marks_of("days") == []
    assert operations(run.node, "shop.copy.days").replace("u", "") == "r" * ROWS

    # The other tables are held until a repair or a resynchronization ends.
    for table in ("checking", "savings"):
        assert marks_of(table) in (["begin", "release"], ["begin", "end"]), table


@pytest.mark.parametrize("database", ["mariadb"], indirect=True)
def test_a_transaction_sees_one_state_through_conversions_swaps_and_changed_columns(daemons: Any, pg: Any, database: Any) -> None:  # noqa: F811
    # A run mostly waits, so both databases have theirs at the same time.
    pg.sql("CREATE SCHEMA copy")
    runs = [Run(daemons, server) for server in (pg, database)]

    with contextlib.ExitStack() as stack:
        for run in runs:
            run.catch_up()
            stack.enter_context(run.bank.running())
            stack.enter_context(run.reading())

            run.convert("checking")
            run.swap("savings")
            run.add_column("loans")
            run.rename_column("days")

    for run in runs:
        check_the_announcements(run)


@pytest.mark.parametrize("seed", [pytest.param(seed, marks=SLOW) for seed in SEEDS])
@pytest.mark.parametrize("reader", [DUCKDB, OLDEST_DUCKDB])
def test_a_transaction_sees_one_state_through_all_events(daemons: Any, database: Any, reader: str, seed: int) -> None:  # noqa: F811
    # With a list of tables, a swapped table is not published at first.
    keys = {"table.include.list": f"copy[.]({'|'.join([*TABLES, MOVED])})"} if reader == OLDEST_DUCKDB else {}
    run = Run(daemons, database, seed, reader, **keys)
    run.catch_up()

    with run.bank.running():
        for event in run.dice.sample(ALL, len(ALL)):
            table = run.dice.choice(TABLES[:-1])
            print(f"{time.strftime('%X')} seed {seed}: {event.__name__} {table}", flush=True)
            with run.reading():
                event(run, table)

    run.catch_up()
    assert run.read() == run.bank.commits


@pytest.mark.slow
def test_the_moment_advances_while_a_right_table_is_resynchronized(daemons: Any, database: Any) -> None:  # noqa: F811
    def is_resending() -> bool:
        return RESEND in run.load("savings").properties

    run = Run(daemons, database)
    rows = ", ".join(f"({key}, 1)" for key in range(ROWS, 6000))
    run.bank.commit(f"INSERT INTO copy.savings (id, amount) VALUES {rows}")
    run.catch_up()
    run_command(run.node, "connectors", "config", "shop", "--set", "snapshot.max.rows.per.second=200")
    run.catch_up()

    with run.bank.running(), run.reading(), ThreadPoolExecutor(1) as pool:
        command = pool.submit(run.resynchronize, "savings")
        levada.wait_for(is_resending, 60, run.why)

        # The served table is still within the read after this later commit.
        commit = run.bank.commits
        levada.wait_for(lambda: run.read() > commit, 60, run.why)
        assert is_resending()
        command.result()

    levada.wait_for(lambda: not is_resending() and run.read() == run.bank.commits, 60, run.why)
    run_command(run.node, "verify", "current")


@pytest.mark.slow
@pytest.mark.parametrize("database", ["postgres"], indirect=True)
@pytest.mark.parametrize("reader", [DUCKDB, OLDEST_DUCKDB])
def test_beside_a_consumer_group_a_new_column_costs_nothing_and_a_conversion_only_its_table(
    daemons: Any, database: Any, reader: str,  # noqa: F811
) -> None:
    run = Run(daemons, database, reader=reader)
    run.catch_up()
    run.add_consumer("savings")

    with run.bank.running(), run.reading():
        run.add_column("savings")
        levada.wait_for(lambda: "billing" in str(health(run.rest, "current")), 60, lambda: health(run.rest, "current"))
    run.wait_for_total("savings")
    assert run.load("savings").schema().column_names[:2] == ["id", "amount"]
    assert not [name for name in run.load("savings").schema().column_names if name.startswith("c")]

    whole = run.total("savings")
    run.convert("savings")
    run.bank.transfer()
    run.wait_for_total("checking")

    assert "current@stale" in run.failure("savings")
    with pytest.raises(AssertionError, match="current@stale"):
        run.query("FROM shop.copy.savings")
    assert run.total("savings", "current@stale") == whole
    assert OUT_OF_STEP in run.load("savings", "current@stale").properties
    assert OUT_OF_STEP not in run.load("checking", "current@stale").properties

    why = run.why()
    assert "does not serve table copy.savings" in why
    assert "the owner of consumer group billing" in why

    # A transaction that began while the table failed must not get it from a later moment.
    with ThreadPoolExecutor(1) as pool:
        early = pool.submit(run.query, "BEGIN; FROM shop.copy.checking; SELECT sleep_ms(15000); FROM shop.copy.savings")
        run.resynchronize("savings")
        run.wait_for_total("savings")
        with pytest.raises(AssertionError, match=r"(?i)metadata-log|current@stale"):
            early.result()

    assert run.read() == run.bank.commits
    assert any(name.startswith("c") for name in run.load("savings").schema().column_names)
    levada.wait_for(lambda: "catalog" not in run.why(), 60, run.why)


@pytest.mark.slow
@pytest.mark.parametrize("database", ["postgres"], indirect=True)
@pytest.mark.parametrize("rule", [
    pytest.param({"column.mask.with.3.chars": "copy.savings.owner"}, id="mask"),
    pytest.param({"row.filter.own.tables": "copy.savings", "row.filter.own.keep": "id NOT IN (0, 1)"}, id="filter"),
])
def test_a_new_rule_fails_its_table_in_every_warehouse_even_if_the_sink_is_stopped(
    daemons: Any, database: Any, rule: dict[str, str],  # noqa: F811
) -> None:
    def first_owners() -> set[str]:
        return set(run.load("savings").scan(row_filter="id <= 1").to_arrow()["owner"].to_pylist())

    run = Run(daemons, database)
    run.catch_up()
    run.bank.commit("ALTER TABLE copy.savings ADD owner text, REPLICA IDENTITY FULL; UPDATE copy.savings SET owner = 'Ada'")
    run.catch_up()
    pinned = RestCatalog("test", uri=f"{run.node.rest_url}/iceberg", warehouse="current@now")
    assert first_owners() == {"Ada"}

    run_command(run.node, "connectors", "stop", "current", "--wait")
    answer = run.rest.call("PATCH", "/connectors/shop/config", rule)
    assert answer.status == 200, answer.body
    levada.wait_for(lambda: run.failure("savings"), 60, "the table fails")
    assert "new mask or row filter" in run.failure("savings", "current@stale")
    assert run.failure("checking") == ""

    run_command(run.node, "connectors", "resume", "current")
    levada.wait_for(lambda: not run.failure("savings"), 120, run.why)
    assert "Ada" not in first_owners()
    with pytest.raises(BadRequestError, match="new mask or row filter"):
        pinned.load_table("copy.savings")


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("database", ["postgres"], indirect=True)
def test_a_held_moment_keeps_its_snapshots_and_files_through_hundreds_of_commits(daemons: Any, database: Any) -> None:  # noqa: F811
    def commits() -> int:
        return int(Warehouse(str(run.node.directory / "current")).load("shop.copy.checking").metadata.last_sequence_number)

    keys = {"commit.interval.ms": "100", "snapshot.max.rows.per.second": "10", "incremental.snapshot.chunk.size": "10"}
    run = Run(daemons, database, **keys)
    run.bank.server.sql("CREATE TABLE copy.spare (id int PRIMARY KEY); INSERT INTO copy.spare VALUES (1)")
    run.catch_up()

    # The repair reads these rows for two minutes.
    run.bank.commit(f"INSERT INTO copy.savings SELECT generate_series({ROWS}, 1200), 0.25")
    run.wait_for_total("savings")
    run.bank.commit("BEGIN; ALTER TABLE copy.spare RENAME TO other; ALTER TABLE copy.savings ALTER amount TYPE decimal(12, 0); COMMIT")

    with run.bank.running():
        levada.wait_for(lambda: "holds all tables" in run.why(), 60, run.why)
        held = run.read()

        # Ordinary expiry spares the last 100 snapshots and those of the last minute.
        time.sleep(70)
        levada.wait_for(lambda: commits() > 150, 30, commits)
        assert run.read() == held
        assert run.query("FROM shop.copy.spare") == [{"id": 1}]
        assert os.path.exists(run.load("checking").metadata_location)

    levada.wait_for(lambda: run.read() == run.bank.commits, 120, run.why)
