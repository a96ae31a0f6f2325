"""With `preset=changes`, no rename of a table, a schema, a column or a key reads a row, also through a crash and after an upgrade."""
import random
import time
from collections.abc import Callable
from typing import Any

import pytest
from pyiceberg.catalog.rest import RestCatalog

from fixtures import admin, levada
from fixtures.changes.announcements import marks, operations
from fixtures.changes.change_files import current_rows, eventually
from fixtures.changes.configs import database, pg  # noqa: F401
from fixtures.changes.history import HISTORY
from fixtures.changes.view_oracle import CURRENT, Lake
from fixtures.databases import postgres
from fixtures.databases.partitions import create_partitioned
from fixtures.releases import releases
from fixtures.seeds import SEED, SLOW
from fixtures.worker.health import expect_health

pytestmark = SLOW
# 0.6.0, the last release that reads a table after a rename.
RELEASE = "bfcf2e75"
PARTITIONED_ROWS = 30

# The name of each table after the migration, by its first name. `copy.t` has partitions, and `copy.keyless` has no key.
NAMES = {"copy.invoices": "copy.bills", "copy.t": "copy.days", "acme.orders": "globex.orders",
         **{f"copy.{table}": f"copy.{table}" for table in ("plain", "rekeyed", "exchanged", "keyless", "idle")}}
# The columns that are renamed, in order.
COLUMNS = [("bills", "v", "total"), ("plain", "v", "total"), ("rekeyed", "id", "code"), ("keyless", "v", "total"), ("idle", "v", "total"),
           ("exchanged", "v", "parked"), ("exchanged", "w", "v"), ("exchanged", "parked", "w")]
# It has no change after its first read.
IDLE = "copy.idle"


def values(table: str, key: int) -> tuple[int, ...]:
    """A row of the table with this first name. Its values differ, so that mixed-up columns show."""
    return (key, key + 100) if table == "copy.t" else (key, key + 100, key + 200)


def create_tables(server: Any) -> None:
    create_partitioned(server)
    server.sql("CREATE SCHEMA acme")

    for table in sorted(NAMES.keys() - {"copy.t"}):
        key = "" if table == "copy.keyless" else "PRIMARY KEY"
        server.sql(f"CREATE TABLE {table} (id int {key}, v int, w int); INSERT INTO {table} VALUES {values(table, 1)}")

    if isinstance(server, postgres.Server):
        server.sql("ALTER TABLE copy.keyless REPLICA IDENTITY FULL")


def insert(server: Any, key: int, *, is_migrated: bool) -> None:
    # The partitions are full, so their table gets one of its keys again.
    statements = [f"DELETE FROM {'copy.days' if is_migrated else 'copy.t'} WHERE id = {key}"]
    statements += (f"INSERT INTO {name if is_migrated else first} VALUES {values(first, key)}" for first, name in NAMES.items() if first != IDLE)
    server.sql("; ".join(statements))


def migrate(server: Any) -> None:
    """Renames everything, between two changes of each table."""
    tables = ["ALTER TABLE copy.invoices RENAME TO bills", "ALTER TABLE copy.t RENAME TO days", "ALTER SCHEMA acme RENAME TO globex"]
    if not isinstance(server, postgres.Server):
        tables = ["CREATE SCHEMA globex", "RENAME TABLE copy.invoices TO copy.bills, copy.t TO copy.days, acme.orders TO globex.orders"]

    insert(server, 2, is_migrated=False)
    server.sql("; ".join([*tables, *(f"ALTER TABLE copy.{table} RENAME COLUMN {old} TO {new}" for table, old, new in COLUMNS)]))
    insert(server, 3, is_migrated=True)


def while_running(lake: Lake) -> None:
    migrate(lake.database)


def in_a_backlog(lake: Lake) -> None:
    lake.node.kill9()
    migrate(lake.database)
    lake.node.start()


def before_kills(lake: Lake) -> None:
    """The kills fall around the scan, the announcements and the sinks' commits."""
    dice = random.Random(SEED)
    migrate(lake.database)

    for _ in range(3):
        time.sleep(dice.uniform(0, 1.5))
        lake.node.kill9()
        lake.node.start()
        lake.rest.wait_for_states("shop", "RUNNING", "RUNNING")


def open_catalog(lake: Lake) -> RestCatalog:
    return RestCatalog("test", uri=f"{lake.node.rest_url}/iceberg", warehouse="current")


def identities(lake: Lake) -> dict[str, tuple[Any, list[int]]]:
    """The UUID and the field ids of each table that the catalog lists."""
    catalog = open_catalog(lake)
    tables = {".".join(name): catalog.load_table(name) for schema in catalog.list_namespaces() for name in catalog.list_tables(schema)}
    return {name: (table.metadata.table_uuid, [field.field_id for field in table.schema().fields]) for name, table in tables.items()}


def check_the_topics(lake: Lake) -> None:
    topics = admin.client(lake.node.bootstrap).list_topics(timeout=admin.TIMEOUT).topics
    assert {topic for topic in topics if topic.startswith("shop.")} == {f"shop.{first}" for first in NAMES}

    expected = dict.fromkeys(NAMES, "rccc") | {IDLE: "r", "copy.t": "r" * PARTITIONED_ROWS + "dc" * 3}
    assert {first: operations(lake.node, f"shop.{first}") for first in NAMES} == expected
    assert [first for first in NAMES if marks(lake.node.bootstrap, f"shop.{first}")] == []


def check_the_targets(lake: Lake) -> None:
    lake.first_names = {"bills": "invoices", "days": "t"}
    lake.check(*(name.removeprefix("copy.") for name in NAMES.values() if name.startswith("copy.")))

    # A user's own query of the files keeps its folder and its columns.
    rows = [values("acme.orders", key) for key in range(1, 5)]
    for first in ("copy.invoices", "copy.plain", "copy.rekeyed", "copy.exchanged", "acme.orders"):
        assert current_rows(lake.node.directory / f"lake/shop.{first}", "id, v, w") == rows, first

    orders = open_catalog(lake).load_table("globex.orders").scan().to_arrow()
    assert sorted(orders["id"].to_pylist()) == [1, 2, 3, 4]

    for sink in ("lake", "current"):
        lake.run("verify", sink)


@pytest.mark.timeout(600)
@pytest.mark.parametrize(("is_upgraded", "migration"), [
    pytest.param(False, while_running, id="running"),
    pytest.param(False, in_a_backlog, id="backlog"),
    pytest.param(False, before_kills, id="killed"),
    pytest.param(True, while_running, id="upgraded-running"),
    pytest.param(True, in_a_backlog, id="upgraded-backlog"),
    pytest.param(True, before_kills, id="upgraded-killed"),
])
def test_no_rename_reads_a_row(daemons: Any, database: Any, is_upgraded: bool, migration: Callable[[Lake], None]) -> None:  # noqa: F811
    create_tables(database)
    binary = releases.binary(RELEASE, feature="iceberg,mysql,postgres") if is_upgraded else levada.BINARY
    lake = Lake(daemons(binary=binary), database)
    lake.add("history", HISTORY | {"iceberg.catalog.warehouse": "history"})
    lake.add("current", CURRENT)
    lake.wait()

    if is_upgraded:
        lake.node.binary = levada.BINARY
        lake.node.restart()
        lake.wait()

    eventually(lambda: identities(lake).keys(), NAMES.keys(), lake.rest)
    before = identities(lake)

    migration(lake)
    lake.wait()

    # A restart plans each table again, and must not take a renamed one for a new one.
    lake.node.kill9()
    lake.node.start()
    insert(database, 4, is_migrated=True)
    lake.wait()

    eventually(lambda: identities(lake), {name: before[first] for first, name in NAMES.items()}, lake.rest)
    check_the_targets(lake)
    check_the_topics(lake)
    expect_health(lake.rest, "shop", "HEALTHY")
    assert "renamed" not in lake.why()
