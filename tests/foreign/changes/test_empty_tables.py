"""The Iceberg tables of source tables that have no row yet, or none since they got a column."""
import json
import pathlib
from typing import Any

import confluent_kafka
import pytest

from fixtures import admin
from fixtures.changes.announcements import events, is_event
from fixtures.changes.change_files import eventually
from fixtures.changes.configs import FILES, create, database, pg, source  # noqa: F401
from fixtures.changes.current_tables import ADDED, Tables
from fixtures.changes.history import HISTORY
from fixtures.changes.pipeline import cli
from fixtures.changes.repairs import RETENTION, expire
from fixtures.changes.verification import EQUAL, counts, verify
from fixtures.databases import postgres
from fixtures.stores import iceberg_servers
from fixtures.stores.iceberg_readers import Warehouse, duckdb_query

SLOW = pytest.mark.slow
BOTH = pytest.mark.parametrize("database", ["postgres", pytest.param("mariadb", marks=SLOW)], indirect=True)

COMMON = {"smallint": "1", "int": "1", "bigint": "1", "real": "1.5", "double precision": "1.5", "numeric(6, 2)": "1.5", "numeric(60, 2)": "1.5",
          "boolean": "true", "text": "'a'", "varchar(9) NOT NULL DEFAULT 'x'": "'a'", "char(2)": "'a'", "date": "'2020-01-02'",
          "time": "'01:02:03'", "json": "'{}'", "uuid": "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'", "bit(1)": "b'1'", "bit(3)": "b'101'"}
POSTGRES = {"numeric": "1.5", "money": "1.5", "bytea": "'a'", "timestamp": "now()", "timestamptz": "now()", "timetz": "now()",
            "interval": "'1 day'", "jsonb": "'{}'", "xml": "'<a/>'", "inet": "'10.0.0.1'", "int4range": "'[1,2)'", "point": "'(1,2)'",
            "int[]": "'{1}'", "text[]": "'{a}'", "numeric[]": "'{1.5}'", "date[]": "'{2020-01-02}'", "mood": "'sad'", "amount": "1.5",
            "pair": "'(1,a)'", "int GENERATED ALWAYS AS (id + 1) STORED": "DEFAULT"}
MARIADB = {"tinyint": "1", "int unsigned": "1", "bigint unsigned": "1", "float": "1.5", "year": "2020", "datetime(6)": "now()",
           "timestamp(3) NULL": "now()", "blob": "'a'", "binary(2)": "'a'", "enum('a', 'b')": "'a'", "set('a', 'b')": "'a'",
           "inet6": "'::1'", "point": "point(1, 2)", "int AS (id + 1) STORED": "DEFAULT"}


class Lakes(Tables):
    """Current tables as `lake`, and histories as `history`."""

    def __init__(self, daemon: Any, shop: dict[str, str], keys: dict[str, str] | None = None) -> None:
        super().__init__(daemon, shop, keys, schema="copy")
        self.histories = self.add("history", keys)

    def add(self, name: str, keys: dict[str, str] | None = None) -> Warehouse:
        warehouse = Warehouse(str(self.daemon.directory / name))
        assert self.worker.create(name, HISTORY | warehouse.sink_keys() | (keys or {})).status == 201
        return warehouse

    def expect_columns(self, table: str, names: list[str], *warehouses: Warehouse) -> None:
        for warehouse in warehouses or (self.warehouse, self.histories):
            eventually(lambda: list(columns(warehouse, table)), [*names, *ADDED], self.worker)  # noqa: B023

    def wait_for_all(self) -> None:
        for sink in ("lake", "history"):
            assert cli(self.daemon, "freshness", sink, "--until", "now", "--wait", "100s").returncode == 0


def columns(warehouse: Warehouse, table: str) -> dict[str, Any]:
    """The types by name, without field ids."""
    if not pathlib.Path(warehouse.directory(f"shop.copy.{table}"), "metadata/version-hint.text").exists():
        return {}

    def without_ids(members: dict[str, Any]) -> dict[str, Any]:
        return {name: value for name, value in members.items() if not name.endswith("id")}

    schema = warehouse.load(f"shop.copy.{table}").schema().model_dump_json()
    return {field["name"]: field for field in json.loads(schema, object_hook=without_ids)["fields"]}


def names(warehouse: Warehouse) -> set[str]:
    return {folder.name for folder in pathlib.Path(warehouse.location).glob("shop/copy/*")}


def count(warehouse: Warehouse, table: str) -> int:
    return int(duckdb_query(warehouse, f"shop.copy.{table}", "SELECT count(*) AS n FROM {table}")["n"][0].as_py())


@BOTH
def test_an_empty_table_has_the_columns_of_its_first_row(daemons: Any, database: Any) -> None:  # noqa: F811
    values = COMMON | MARIADB
    if isinstance(database, postgres.Server):
        database.sql("CREATE TYPE mood AS ENUM ('sad'); CREATE DOMAIN amount AS numeric(5, 1); CREATE TYPE pair AS (a int, b text)")
        values = COMMON | POSTGRES

    definition = ", ".join(f"c{number} {kind}" for number, kind in enumerate(values))
    row = f"(1, 'a', 1, 1, {', '.join(values.values())})"
    for table in ("empty", "filled"):
        database.sql(f"CREATE TABLE copy.{table} (id int PRIMARY KEY, masked text, secret int, __op int, {definition})")
    database.sql(f"INSERT INTO copy.filled VALUES {row}; CREATE TABLE copy.bag (n int); CREATE TABLE copy.hidden (id int PRIMARY KEY)")
    if isinstance(database, postgres.Server):
        database.sql("ALTER TABLE copy.bag REPLICA IDENTITY FULL")

    rules = {"table.exclude.list": "copy.hidden", "column.exclude.list": ".*secret", "column.mask.with.3.chars": ".*masked"}
    lakes = Lakes(daemons(), source(database, **rules))
    lakes.wait_for_all()

    for warehouse in (lakes.warehouse, lakes.histories):
        assert list(columns(warehouse, "empty").items()) == list(columns(warehouse, "filled").items())
        assert "secret" not in columns(warehouse, "empty")
        assert names(warehouse) == {"empty", "filled", "bag"}
        assert count(warehouse, "empty") == 0
    assert counts(verify(lakes.daemon, EQUAL)) == {"empty": 0, "filled": 1, "bag": 0}
    for sink in ("lake", "history"):
        views = cli(lakes.daemon, "pipelines", "sql", "shop", "--sink", sink).stdout
        joined = duckdb_query(lakes.warehouse, "", f"{views} SELECT empty.c0 FROM filled LEFT JOIN empty USING (id)")
        assert joined.to_pylist() == [{"c0": None}]
    assert "shop.copy.empty" in cli(lakes.daemon, "topics", "list").stdout
    assert "shop.copy.hidden" not in cli(lakes.daemon, "topics", "list").stdout
    assert events(lakes.daemon.bootstrap, "shop.copy.empty") == []

    database.sql(f"INSERT INTO copy.empty VALUES {row}; INSERT INTO copy.bag VALUES (1)")
    lakes.wait_for_all()
    for warehouse in (lakes.warehouse, lakes.histories):
        for table in ("empty", "bag"):
            assert count(warehouse, table) == 1
            assert len(warehouse.load(f"shop.copy.{table}").schemas()) == 1


@BOTH
def test_an_idle_table_gets_its_new_column_before_it_is_complete(daemons: Any, database: Any) -> None:  # noqa: F811
    database.sql("CREATE TABLE copy.t (id int PRIMARY KEY); CREATE TABLE copy.bag (id int)")
    if isinstance(database, postgres.Server):
        database.sql("ALTER TABLE copy.bag REPLICA IDENTITY FULL")
    database.sql("INSERT INTO copy.t VALUES (1); INSERT INTO copy.bag VALUES (1)")

    lakes = Lakes(daemons(), source(database, **({"status.update.interval.ms": "1000"} if isinstance(database, postgres.Server) else {})))
    lakes.expect_columns("t", ["id"])

    database.sql("ALTER TABLE copy.t ADD vat numeric(5, 2); ALTER TABLE copy.bag ADD vat numeric(5, 2)")
    lakes.wait_for_all()
    for warehouse in (lakes.warehouse, lakes.histories):
        for table in ("t", "bag"):
            rows = duckdb_query(warehouse, f"shop.copy.{table}", "SELECT id, vat FROM {table}")
            assert rows.to_pylist() == [{"id": 1, "vat": None}]

    # The next change fits that column.
    database.sql("UPDATE copy.t SET vat = 19; UPDATE copy.bag SET vat = 19")
    lakes.expect("t", [(1, 19)])
    lakes.expect("bag", [(1, 19)])
    eventually(lambda: count(lakes.histories, "t"), 2, lakes.worker)
    for warehouse in (lakes.warehouse, lakes.histories):
        assert len(warehouse.load("shop.copy.t").schemas()) == 2


def test_the_first_row_partitions_a_table_whose_partition_column_was_retyped(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE SCHEMA copy; CREATE TABLE copy.t (id int PRIMARY KEY, region int)")
    lakes = Lakes(daemons(), source(pg), {"iceberg.tables.default-partition-by": "region"})
    lakes.expect_columns("t", ["id", "region"])

    pg.sql("ALTER TABLE copy.t ALTER region TYPE text; INSERT INTO copy.t VALUES (1, 'north')")
    lakes.expect("t", [(1, "north")])
    eventually(lambda: count(lakes.histories, "t") > 0, True, lakes.worker)

    for warehouse in (lakes.warehouse, lakes.histories):
        table = warehouse.load("shop.copy.t")
        assert [field.name for field in table.spec().fields] == ["region"]
        assert {task.file.spec_id for task in table.scan().plan_files()} == {table.spec().spec_id}
        assert set(table.scan(row_filter="region = 'north'").to_arrow()["id"].to_pylist()) == {1}


@SLOW
def test_an_empty_table_follows_migrations_without_a_trace(daemons: Any, database: Any) -> None:  # noqa: F811
    database.sql("CREATE TABLE copy.t (id int PRIMARY KEY, a int, b int, part int)")
    lakes = Lakes(daemons(), source(database))
    lakes.expect_columns("t", ["id", "a", "b", "part"])

    database.sql("ALTER TABLE copy.t DROP a, ADD d int; CREATE TABLE copy.later (id int PRIMARY KEY, c int)")
    lakes.expect_columns("t", ["id", "b", "part", "d"])
    lakes.expect_columns("later", ["id", "c"])

    lakes.daemon.restart()
    assert lakes.worker.call("PATCH", "/connectors/shop/config", {"column.exclude.list": "copy.later.c"}).status == 200
    lakes.expect_columns("later", ["id"], lakes.warehouse)
    lakes.expect_columns("t", ["id", "b", "part", "d"], lakes.add("late"))

    # No scan comes between this migration and the first row.
    retype = "ALTER d TYPE text" if isinstance(database, postgres.Server) else "MODIFY d text"
    database.sql(f"ALTER TABLE copy.t DROP part, {retype}; INSERT INTO copy.t VALUES (1, NULL, 'x')")
    lakes.expect("t", [(1, None, "x")])
    lakes.wait_for_all()
    lakes.expect_columns("t", ["id", "b", "d"])
    assert counts(verify(lakes.daemon, EQUAL, sink="history")) == {"t": 1, "later": 0}


@SLOW
def test_a_rest_catalog_takes_the_rollback_of_a_migration(daemons: Any, pg: postgres.Server, scratch: Any) -> None:  # noqa: F811
    pg.sql("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE filled (id int PRIMARY KEY); INSERT INTO filled VALUES (1)")
    with iceberg_servers.servers(scratch) as (warehouse, _):
        tables = Tables(daemons(), source(pg), warehouse.sink_keys() | {"iceberg.tables.default-partition-by": "id"})
        tables.wait_until_complete()

        for change, own in (("ADD n int", ["id", "n"]), ("DROP n", ["id"])):
            pg.sql(f"ALTER TABLE t {change}")
            eventually(lambda: warehouse.load("shop.public.t").schema().column_names, [*own, *ADDED], tables.worker)

        pg.sql("INSERT INTO t VALUES (1)")
        tables.wait_until_complete()
        assert [task.file.partition[0] for task in warehouse.load("shop.public.t").scan().plan_files()] == [1]


@SLOW
def test_a_late_sink_gets_an_emptied_table_whose_records_have_expired(daemons: Any, database: Any) -> None:  # noqa: F811
    database.sql("CREATE TABLE copy.t (id int PRIMARY KEY); INSERT INTO copy.t VALUES (1)")
    lakes = Lakes(daemons([RETENTION]), source(database))
    lakes.expect("t", [(1,)])

    database.sql("DELETE FROM copy.t")
    lakes.wait_for_all()
    expire(lakes.daemon, "shop.copy.t")

    lakes.expect_columns("t", ["id"], lakes.add("late"))


@SLOW
def test_an_expired_announcement_is_no_gap(daemons: Any, database: Any) -> None:  # noqa: F811
    database.sql("CREATE TABLE copy.t (id int PRIMARY KEY); CREATE TABLE copy.idle (id int PRIMARY KEY); INSERT INTO copy.idle VALUES (1)")
    lakes = Lakes(daemons([RETENTION]), source(database))
    daemon, worker = lakes.daemon, lakes.worker
    assert worker.create("files", FILES | {"path": "files"}).status == 201

    def wait_for(*sinks: str) -> None:
        for sink in sinks:
            done = cli(daemon, "freshness", sink, "--until", "now", "--wait", "100s")
            assert done.returncode == 0, done.stdout + done.stderr + cli(daemon, "why").stdout

    def expect_no_report(*sinks: str) -> None:
        for sink in sinks:
            problems = worker.get(f"/v1/connectors/{sink}/health").body["problems"]
            assert "shop.copy." not in json.dumps(problems), sink

    # This group has agreed to no resynchronization.
    wait_for("lake", "history", "files")
    foreign = confluent_kafka.Consumer({"bootstrap.servers": daemon.bootstrap, "group.id": "foreign"})
    foreign.commit(offsets=[confluent_kafka.TopicPartition("shop.copy.t", 0, 0)], asynchronous=False)
    foreign.close()

    database.sql("ALTER TABLE copy.idle ADD n int")
    wait_for("lake", "history", "files")

    # The stopped sink loses the announcement of this column.
    worker.put("/connectors/history/stop")
    worker.wait_for_states("history", "STOPPED")
    database.sql("ALTER TABLE copy.t ADD n int")
    lakes.expect_columns("t", ["id", "n"], lakes.warehouse)
    wait_for("lake", "files")

    for table in ("idle", "t"):
        expire(daemon, f"shop.copy.{table}")
    only_empty = {"topics.regex": "shop[.]copy[.]t"}
    late = lakes.add("late", only_empty)
    assert worker.create("late_files", FILES | only_empty | {"path": "late_files"}).status == 201

    lakes.expect_columns("t", ["id", "n"], late)
    wait_for("lake", "files", "late", "late_files")
    expect_no_report("history")

    sinks = ("lake", "history", "files", "late", "late_files")
    worker.put("/connectors/history/resume")
    lakes.expect_columns("t", ["id", "n"], lakes.histories)
    daemon.restart()
    wait_for(*sinks)
    expect_no_report(*sinks)
    assert "copy.t: no row yet" in cli(daemon, "freshness", "lake", "--moment", "--wait", "100s").stdout

    database.sql("INSERT INTO copy.t VALUES (1, 2); INSERT INTO copy.idle VALUES (2, 2)")
    wait_for(*sinks)
    expect_no_report(*sinks)
    assert [count(warehouse, "t") for warehouse in (lakes.warehouse, lakes.histories, late)] == [1, 1, 1]
    assert sum(map(is_event, admin.read_all(daemon.bootstrap, "shop.copy.t"))) == 1


@SLOW
def test_transforms_and_failures_leave_a_table_missing(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE SCHEMA copy; CREATE TABLE copy.t (id int PRIMARY KEY); CREATE TABLE copy.u (id int PRIMARY KEY)")
    lakes = Lakes(daemons(), source(pg), {"iceberg.table.shop.copy.t.partition-by": "bucket(region, 4)"})
    transformed = lakes.add("transformed", {"transforms": "changes,drop", "transforms.drop.type": "ReplaceField$Value",
                                            "transforms.drop.exclude": "id"})
    selective = lakes.add("selective", {"topics.regex": "shop[.]copy[.]u"})

    lakes.expect_report("empty_table_missing")
    lakes.expect_columns("u", ["id"], lakes.warehouse, selective)

    pg.sql("ALTER TABLE copy.t ADD region int")
    lakes.expect_columns("t", ["id", "region"])
    eventually(lambda: "empty table" in cli(lakes.daemon, "why").stdout, False, lakes.worker)
    assert (names(transformed), names(selective)) == (set(), {"u"})

    pg.sql("ALTER TABLE copy.t ALTER region TYPE text; INSERT INTO copy.t VALUES (1, 'north')")
    eventually(lambda: lakes.query("t", "SELECT region FROM {table}"), [("north",)], lakes.worker)
