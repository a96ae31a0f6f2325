"""A source with `preset=changes` reads no row after a rename, and keeps each table's topic through a crash and an offset reset."""
from typing import Any

import pytest

from fixtures import levada
from fixtures.changes.announcements import announcements, events
from fixtures.changes.change_files import eventually
from fixtures.changes.configs import database, pg  # noqa: F401
from fixtures.changes.view_oracle import Lake

TOPIC = "shop.copy.invoices"


@pytest.mark.slow
def test_a_renamed_table_keeps_its_topic_until_a_user_moves_it(daemons: Any, pg: Any) -> None:  # noqa: F811
    def last(topic: str) -> dict[str, Any]:
        found = announcements(lake.node.bootstrap, topic)
        return found[-1].description if found else {}

    def count(topic: str) -> int:
        return len(events(lake.node.bootstrap, topic))

    pg.sql("CREATE SCHEMA IF NOT EXISTS copy; CREATE TABLE copy.invoices (id int PRIMARY KEY, amount int); INSERT INTO copy.invoices VALUES (1, 1)")
    lake = Lake(daemons(), pg)
    lake.wait()

    pg.sql("ALTER TABLE copy.invoices RENAME TO bills; ALTER TABLE copy.bills RENAME id TO code; INSERT INTO copy.bills VALUES (2, 2)")
    eventually(lambda: last(TOPIC).get("named_topic"), "shop.copy.bills", lake.rest)

    lake.node.kill9()
    pg.sql("INSERT INTO copy.bills VALUES (3, 3)")
    pg.sql("ALTER TABLE copy.bills RENAME amount TO total; INSERT INTO copy.bills VALUES (4, 4)")
    lake.node.start()
    lake.wait()

    assert count(TOPIC) == 4
    assert [one.mark for one in announcements(lake.node.bootstrap, TOPIC) if one.mark] == []
    assert [column["name"] for column in last(TOPIC)["columns"]] == ["code", "total"]

    assert lake.rest.call("PUT", "/connectors/shop/stop").status in (202, 204)
    levada.wait_for(lambda: lake.rest.call("DELETE", "/connectors/shop/offsets").status == 200, 60, lake.why)
    assert lake.rest.call("PUT", "/connectors/shop/resume").status == 202

    # The truncation counts as an event.
    eventually(lambda: count(TOPIC), 4 + 1 + 4, lake.rest)
    assert count("shop.copy.bills") == 0

    lake.wait()
    lake.run("resync", "shop", "--all")
    eventually(lambda: count(TOPIC), 4 + 2 * (1 + 4), lake.rest)
    assert count("shop.copy.bills") == 0

    lake.wait()
    lake.run("resync", "shop", "copy.bills", "--rename-topic")
    eventually(lambda: last(TOPIC).get("successor"), "shop.copy.bills", lake.rest)
    assert count("shop.copy.bills") >= 4


@pytest.mark.slow
@pytest.mark.parametrize("database", ["mariadb"], indirect=True)
def test_mariadb_follows_renames_in_a_backlog_and_resynchronizes_a_swap(daemons: Any, database: Any) -> None:  # noqa: F811
    database.sql("CREATE DATABASE billing; CREATE TABLE copy.invoices (id int PRIMARY KEY, amount int); INSERT INTO copy.invoices VALUES (1, 1)")
    lake = Lake(daemons(), database)
    lake.wait()

    lake.node.kill9()
    database.sql("""RENAME TABLE copy.invoices TO billing.bills; INSERT INTO billing.bills VALUES (2, 2);
                    ALTER TABLE billing.bills CHANGE id code int, RENAME TO copy.bills; INSERT INTO copy.bills VALUES (3, 3);
                    ALTER TABLE copy.bills RENAME COLUMN amount TO total; INSERT INTO copy.bills VALUES (4, 4)""")
    lake.node.start()
    lake.check("bills")

    found = announcements(lake.node.bootstrap, TOPIC)
    assert len(events(lake.node.bootstrap, TOPIC)) == 4
    assert [one.mark for one in found if one.mark] == []
    assert found[-1].fields == ["code", "total"]

    # gh-ost's cutover in two steps.
    database.sql("""CREATE TABLE copy._bills_gho LIKE copy.bills; INSERT INTO copy._bills_gho SELECT code, 0 FROM copy.bills WHERE code > 1;
                    RENAME TABLE copy.bills TO copy._bills_del; RENAME TABLE copy._bills_gho TO copy.bills; DROP TABLE copy._bills_del""")
    lake.check("bills")

    assert lake.truncations("invoices") == 1
    assert events(lake.node.bootstrap, "shop.copy.bills") == []
