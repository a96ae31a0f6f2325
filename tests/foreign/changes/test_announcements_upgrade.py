"""An upgrade from 0.6.0 announces nothing and reads no table. Announcements begin once no worker of that release is left."""
import pathlib
import random
import time
from typing import Any

import pytest

from fixtures import admin, connect, levada
from fixtures.changes.announcements import announcements, events, records
from fixtures.changes.change_files import current_rows, eventually
from fixtures.changes.configs import FILES, create, database, pg, source  # noqa: F401
from fixtures.changes.current_tables import ADDED
from fixtures.changes.history import HISTORY
from fixtures.changes.moments import run_command
from fixtures.changes.view_oracle import CURRENT
from fixtures.databases import postgres
from fixtures.releases import releases
from fixtures.seeds import SEED, SLOW
from fixtures.stores.iceberg_readers import Warehouse, duckdb_query
from fixtures.worker.task_owners import wait_until_spread, worker_id

pytestmark = SLOW
# 0.6.0, the last release without announcements.
RELEASE = "bfcf2e75"
TABLE = "CREATE TABLE copy.{0} (id int PRIMARY KEY, note text); INSERT INTO copy.{0} VALUES (1, 'a');"


@pytest.fixture(scope="module")
def older() -> pathlib.Path:
    return releases.binary(RELEASE, feature="iceberg,mysql,postgres")


def catch_up(node: levada.Daemon, *sinks: str) -> None:
    for sink in sinks:
        run_command(node, "freshness", sink, "--until", "now", "--wait", "100s")


def contents(bootstrap: str) -> dict[str, list[Any]]:
    """The committed records of each table's topic."""
    topics = [topic for topic in admin.client(bootstrap).list_topics(timeout=admin.TIMEOUT).topics if topic.startswith("shop")]
    return {topic: [(record.key(), record.value(), record.headers()) for record in records(bootstrap, topic)] for topic in topics}


def columns(warehouse: Warehouse, table: str) -> list[str]:
    return [name for name in warehouse.load(table).schema().column_names if name not in ADDED]


def crash_during_the_start(node: levada.Daemon) -> None:
    """Kills the node when it begins to respond, when its source begins to run, and a little after that."""
    dice, rest = random.Random(SEED), connect.Connect(node.rest_url)
    node.start().kill9()

    for pause in (0, dice.uniform(0.2, 3)):
        node.start()
        rest.wait_for_states("shop", "RUNNING", "RUNNING")
        time.sleep(pause)
        node.kill9()


@pytest.mark.parametrize("crashes", [False, True], ids=["stopped", "killed"])
def test_an_upgrade_writes_no_record(daemons: Any, database: Any, older: pathlib.Path, crashes: bool) -> None:  # noqa: F811
    database.sql("".join(map(TABLE.format, ["idle", "busy", "narrowed", "dropped"])))
    database.sql("CREATE TABLE copy.empty (id int PRIMARY KEY); CREATE TABLE copy.bag (n int); INSERT INTO copy.bag VALUES (1)")
    if isinstance(database, postgres.Server):
        database.sql("ALTER TABLE copy.bag REPLICA IDENTITY FULL")

    node = daemons(binary=older)
    sinks = {"lake": FILES | {"path": "lake"}, "current": CURRENT, "history": HISTORY | {"iceberg.catalog.warehouse": "history"}}
    rest = create(node, shop=source(database), **sinks)
    current = Warehouse(str(node.directory / "current"))
    catch_up(node, *sinks)

    # The older release has passed these migrations to the sinks in its own way, so they are not due any more.
    database.sql("ALTER TABLE copy.narrowed DROP note; DROP TABLE copy.dropped")
    eventually(lambda: columns(current, "shop.copy.narrowed"), ["id"], rest)
    catch_up(node, *sinks)
    before = contents(node.bootstrap)
    assert "shop.copy.empty" not in before

    node.binary = levada.BINARY
    if crashes:
        node.kill9()
        crash_during_the_start(node)
    node.restart()
    catch_up(node, *sinks)
    assert contents(node.bootstrap) == before
    assert [columns(current, f"shop.copy.{table}") for table in ("empty", "narrowed")] == [["id"], ["id"]]

    # A changed row is no reason for an announcement.
    database.sql("INSERT INTO copy.busy VALUES (2, 'b')")
    catch_up(node, *sinks)
    assert current_rows(node.directory / "lake/shop.copy.busy", "id") == [(1,), (2,)]
    assert len(records(node.bootstrap, "shop.copy.busy")) == 2

    database.sql("ALTER TABLE copy.idle ADD vat int")
    catch_up(node, *sinks)
    assert announcements(node.bootstrap, "shop.copy.idle")[-1].fields == ["id", "note", "vat"]
    assert len(events(node.bootstrap, "shop.copy.idle")) == 1
    assert columns(current, "shop.copy.idle") == ["id", "note", "vat"]

    after = contents(node.bootstrap)
    assert {topic for topic in after if after[topic] != before.get(topic)} == {"shop.copy.busy", "shop.copy.idle"}


@pytest.mark.parametrize("database", ["postgres"], indirect=True)
def test_a_mixed_group_announces_a_migration_only_after_its_older_worker_has_left(
    daemons: Any, workers: Any, database: Any, older: pathlib.Path, tmp_path: pathlib.Path,  # noqa: F811
) -> None:
    def has_scanned(name: str) -> bool:
        return "vat" in new.rest.get(f"/connectors/{name}/offsets").text

    def rows(sink: str, name: str) -> list[dict[str, Any]]:
        return list(duckdb_query(sinks[sink], f"{name}.copy.busy", "SELECT id, vat FROM {table} ORDER BY id").to_pylist())

    def idle_columns(name: str) -> dict[str, list[list[str]]]:
        return {sink: [columns(sinks[sink], f"{name}.copy.{table}") for table in ("idle", "narrowed")] for sink in sinks}

    database.sql("".join(map(TABLE.format, ["idle", "narrowed", "busy", "untouched"])))
    bootstrap = daemons().bootstrap
    old, new = (workers(bootstrap, ["exactly.once.source.support=enabled"]) for _ in range(2))
    old.binary = older
    old.start()

    names = ["shop1", "shop2"]
    sinks = {sink: Warehouse(str(tmp_path / sink)) for sink in ("current", "tables")}
    create(old, **{name: source(database, **{"topic.prefix": name}) for name in names})
    create(old, **{sink: CURRENT | warehouse.sink_keys() for sink, warehouse in sinks.items()})
    eventually(lambda: [len(found) for found in contents(bootstrap).values()], [1] * 8, old.rest)
    catch_up(old, *sinks)

    # The tasks with the last names move, so a source of each release feeds a sink of each.
    new.start()
    owners = wait_until_spread([old, new], 4)
    assert {name for (name, _), owner in owners.items() if owner == worker_id(new)} == {"shop2", "tables"}

    database.sql("""ALTER TABLE copy.idle ADD vat int; ALTER TABLE copy.narrowed DROP note;
                    ALTER TABLE copy.busy ADD vat int; INSERT INTO copy.busy VALUES (2, 'b', 19)""")
    eventually(lambda: [len(events(bootstrap, f"{name}.copy.busy")) for name in names], [2, 2], new.rest)
    eventually(lambda: all(map(has_scanned, names)), True, new.rest)
    assert not [topic for topic in contents(bootstrap) if announcements(bootstrap, topic)]

    old.stop()
    for table in ("idle", "busy"):
        [*_, last] = levada.wait_for(lambda topic=f"shop2.copy.{table}": announcements(bootstrap, topic), 120, new.log_tail)
        assert last.fields == ["id", "note", "vat"]

    catch_up(new, *sinks)
    for name in names:
        for sink in sinks:
            assert rows(sink, name) == [{"id": 1, "vat": None}, {"id": 2, "vat": 19}]
        assert [len(events(bootstrap, f"{name}.copy.{table}")) for table in ("idle", "narrowed", "busy")] == [1, 1, 2]
        assert len(records(bootstrap, f"{name}.copy.untouched")) == 1

    # What this release has noticed reaches the idle tables, whichever release ran their sink.
    migrated = {sink: [["id", "note", "vat"], ["id"]] for sink in sinks}
    eventually(lambda: idle_columns("shop2"), migrated, new.rest)

    # The older release's offsets do not say what it has yet to deliver, so its migrations need the documented remedy.
    run_command(new, "resync", "shop1", "copy.idle", "copy.narrowed", "--yes")
    eventually(lambda: idle_columns("shop1"), migrated, new.rest)
