"""Offsets that a user makes the sinks of a change log skip. Only what the topic has there decides on a repair."""
from typing import Any

import pytest

from fixtures.changes.announcements import events
from fixtures.changes.change_files import eventually
from fixtures.changes.configs import FILES, create, pg, source  # noqa: F401
from fixtures.changes.current_tables import CURRENT
from fixtures.changes.history import HISTORY
from fixtures.changes.pipeline import cli
from fixtures.databases import postgres
from fixtures.stores.iceberg_readers import Warehouse, duckdb_query

TABLES = ["deleted", "first", "stray", "unreadable"]


@pytest.mark.parametrize("kind", ["current", pytest.param("history", marks=pytest.mark.slow), pytest.param("files", marks=pytest.mark.slow)])
def test_one_skipped_change_is_repaired_and_a_foreign_record_is_not(daemons: Any, pg: postgres.Server, kind: str) -> None:  # noqa: F811
    def run(*words: str) -> str:
        done = cli(node, *words)
        assert done.returncode == 0, done.stdout + done.stderr
        return str(done.stdout)

    def offsets(table: str) -> list[int]:
        return [event.offset() for event in events(node.bootstrap, f"shop.public.{table}")]

    def ids() -> list[list[int]] | str:
        query = " UNION ALL ".join(f"SELECT '{table}' AS name, list(id ORDER BY id) AS ids FROM \"{table}\"" for table in TABLES)
        try:
            rows = duckdb_query(Warehouse(""), "", f"{run('pipelines', 'sql', 'shop')} {query} ORDER BY name")
        except AssertionError as error:
            return str(error)
        return list(rows["ids"].to_pylist())

    pg.sql("; ".join(f"CREATE TABLE {table} (id int PRIMARY KEY)" for table in TABLES))
    pg.sql("INSERT INTO deleted VALUES (1), (2); INSERT INTO stray VALUES (1); INSERT INTO unreadable VALUES (1)")

    node = daemons()
    iceberg = Warehouse(str(node.directory / "lake")).sink_keys() | {"iceberg.control.commit.interval-ms": "200"}
    sinks = {"current": CURRENT | iceberg, "history": HISTORY | iceberg, "files": FILES | {"path": "lake"}}
    worker = create(node, shop=source(pg), lake=sinks[kind])
    eventually(ids, [[1, 2], None, [1], [1]], worker)

    run("connectors", "stop", "lake", "--wait")
    pg.sql("DELETE FROM deleted WHERE id = 2; INSERT INTO first VALUES (1)")
    run("produce", "shop.public.stray", "--value", "hello")
    eventually(lambda: [len(offsets(table)) for table in TABLES], [3, 1, 2, 1], worker)

    # The sink cannot read this change either.
    run("connectors", "config", "shop", "--set", "value.converter=org.apache.kafka.connect.storage.StringConverter", "--wait")
    pg.sql("INSERT INTO unreadable VALUES (2)")
    eventually(lambda: len(offsets("unreadable")), 2, worker)
    run("connectors", "config", "shop", "--remove", "value.converter", "--wait")

    run("offsets", "set", "lake", *(f"shop.public.{table}/0={offsets(table)[-1] + 1}" for table in TABLES))
    run("connectors", "resume", "lake")

    # The tables stay idle, so only the sink's own check can have them repaired.
    eventually(ids, [[1], [1], [1], [1, 2]], worker)
    assert len(offsets("stray")) == 2
    assert "stray" not in cli(node, "why", "--all").stdout
