"""The worker's state about a change log's table stays with its topic through a rename."""
import datetime
from typing import Any

import pytest
from pyiceberg.catalog.rest import RestCatalog

from fixtures import levada
from fixtures.changes.announcements import events
from fixtures.changes.change_files import eventually
from fixtures.changes.configs import pg  # noqa: F401
from fixtures.changes.pipeline import cli
from fixtures.changes.view_oracle import CURRENT, Lake

TOPIC = "shop.copy.invoices"


@pytest.mark.slow
def test_a_rename_costs_no_read_no_period_and_no_difference(daemons: Any, pg: Any) -> None:  # noqa: F811
    def listed() -> list[str]:
        catalog = RestCatalog("test", uri=f"{shop.node.rest_url}/iceberg", warehouse="current")
        return sorted(name for _, name in catalog.list_tables("copy"))

    def has_past() -> bool:
        return cli(shop.node, "pipelines", "sql", "shop", "--sink", "lake", "--as-of", before).returncode == 0

    pg.sql("CREATE SCHEMA IF NOT EXISTS copy; CREATE TABLE copy.invoices (id int PRIMARY KEY, amount int); INSERT INTO copy.invoices VALUES (1, 1)")
    shop = Lake(daemons(), pg)
    shop.add("current", CURRENT)

    # A repaired change stays in the table's history, and only its review keeps it closed.
    shop.wait()
    pg.sql("ALTER TABLE copy.invoices ADD COLUMN tax int DEFAULT 7")
    shop.wait()
    before = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
    levada.wait_for(has_past, 60, shop.why)
    written = len(events(shop.node.bootstrap, TOPIC))

    # No row follows, so the verification has to wait for the source's scan.
    pg.sql("ALTER TABLE copy.invoices RENAME TO bills; ALTER TABLE copy.bills RENAME amount TO total")
    for sink in shop.sinks:
        shop.run("verify", sink)

    shop.wait()
    eventually(listed, ["bills"], shop.rest)
    assert "copy.bills" in shop.run("freshness", "lake")
    assert has_past()

    shop.node.kill9()
    shop.node.start()
    shop.wait()

    assert has_past()
    assert listed() == ["bills"]
    assert len(events(shop.node.bootstrap, TOPIC)) == written
