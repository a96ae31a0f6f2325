"""A saved script is right or fails, and a new one has the table's whole past with the values of each time."""
import datetime
from typing import Any

import pytest

from fixtures.changes.configs import pg  # noqa: F401
from fixtures.changes.history import HISTORY
from fixtures.changes.view_oracle import CURRENT, Lake
from fixtures.databases import postgres
from fixtures.stores.iceberg_readers import Warehouse, duckdb_query

LOGS = ("lake", "history")
OUTDATED = "Print the views again"


def started(node: Any, server: postgres.Server) -> Lake:
    lake = Lake(node, server)
    lake.add("history", HISTORY | {"iceberg.catalog.warehouse": "history"})
    lake.add("current", CURRENT)
    lake.wait()
    return lake


def printed(lake: Lake, sink: str, *options: str) -> str:
    return lake.run("pipelines", "sql", "shop", "--sink", sink, *options)


def read(script: str, query: str) -> list[tuple[Any, ...]] | str:
    """The rows, or the error. The script itself must not fail, because that would cost the other tables their views."""
    duckdb_query(Warehouse(""), "", f"{script} SELECT 1")
    try:
        return [tuple(row.values()) for row in duckdb_query(Warehouse(""), "", f"{script} {query}").to_pylist()]
    except AssertionError as error:
        return str(error)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_saved_view_survives_harmless_changes_and_fails_after_others(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    harmful = {
        "dropped": "DROP plan",
        "retyped": "ALTER plan TYPE int USING 0",
        "rekeyed": "DROP CONSTRAINT rekeyed_pkey, ADD PRIMARY KEY (plan)",
    }
    pg.sql("CREATE SCHEMA copy")
    for table in ["widened", "renamed", *harmful]:
        pg.sql(f"CREATE TABLE copy.{table} (id int PRIMARY KEY, plan text); INSERT INTO copy.{table} VALUES (1, 'free')")
    lake = started(daemons(), pg)
    saved = {sink: printed(lake, sink, "--unite-schemas") for sink in lake.sinks}

    # None of these tables gets a further change.
    pg.sql("ALTER TABLE copy.widened ADD note text; ALTER TABLE copy.widened RENAME TO wide; ALTER TABLE copy.renamed RENAME plan TO tier")
    for table, change in harmful.items():
        pg.sql(f"ALTER TABLE copy.{table} {change}")
    lake.wait()

    for sink, script in saved.items():
        assert read(script, "SELECT plan FROM widened") == [("free",)], sink
        for table in harmful:
            assert OUTDATED in read(script, f"SELECT count(plan) FROM {table} WHERE id = 1"), f"{table} in {sink}"

        assert read(printed(lake, sink), "SELECT tier, note FROM renamed, wide") == [("free", None)], sink

    assert read(saved["lake"], "SELECT plan FROM renamed") == [("free",)]
    assert OUTDATED in read(saved["history"], "SELECT plan FROM renamed")
    assert OUTDATED in read(saved["current"], "SELECT plan FROM renamed")


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_the_past_has_present_names_and_the_values_of_its_time(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("""CREATE SCHEMA copy; CREATE TABLE copy.orders (id int PRIMARY KEY, price numeric(10, 2), status text);
              INSERT INTO copy.orders VALUES (1, 19.99, 'paid'), (2, 5, 'new')""")
    lake = started(daemons(), pg)
    before = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
    pg.sql("DELETE FROM copy.orders WHERE id = 2")
    lake.wait()

    pg.sql("ALTER TABLE copy.orders ALTER price TYPE int USING price * 100")
    lake.wait()
    pg.sql("ALTER TABLE copy.orders RENAME TO sales; ALTER TABLE copy.sales RENAME id TO no; ALTER TABLE copy.sales RENAME price TO cents")
    lake.wait()
    lake.run("resync", "shop", "copy.sales", "--yes")
    lake.wait()

    for sink in LOGS:
        earlier = printed(lake, sink, "--as-of", before)
        assert read(earlier, "SELECT no, cents::text, status FROM sales ORDER BY no") == [(1, "19.99", "paid"), (2, "5.00", "new")]

        versions = printed(lake, sink, "--rows", "versions")
        query = "SELECT cents, cents__1::text FROM sales WHERE no = 1 ORDER BY __valid_from"
        assert read(versions, query) == [(None, "19.99"), (1999, None)], sink

        deleted = printed(lake, sink, "--rows", "with-deleted")
        assert read(deleted, "SELECT no, cents__1::text FROM sales WHERE __deleted_at IS NOT NULL") == [(2, "5.00")], sink
