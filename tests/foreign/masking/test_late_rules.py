"""A target that is added after a mask or an exclusion never gets the topic's earlier values (invariant 16)."""
import json

import duckdb
import pytest
from confluent_kafka import Producer, TopicPartition
from playwright.sync_api import expect

from fixtures import admin, levada
from fixtures.changes.change_files import current_rows, eventually
from fixtures.changes.configs import FILES, database, pg, source  # noqa: F401
from fixtures.changes.view_oracle import CURRENT, Lake
from fixtures.databases import postgres
from fixtures.ui.browser import View, browser  # noqa: F401

SLOW = pytest.mark.slow
NEW_FILES = FILES | {"path": "new"}
TABLES = """CREATE TABLE copy.people (id int PRIMARY KEY, email varchar(20), token varchar(20));
            CREATE TABLE copy.staff (id int PRIMARY KEY, name varchar(20), phone varchar(20));
            INSERT INTO copy.people VALUES (1, 'private', 'private'); INSERT INTO copy.staff VALUES (1, 'Ada', 'private')"""


def forecast(lake, config=NEW_FILES):
    found = lake.rest.put(f"/v1/connector-plugins/{config['connector.class']}/config/validate", config | {"name": "new"})
    return [one for one in found.body["findings"] if one["kind"]["name"] == "old_values_ahead"]


def settled(lake):
    """Waits until the source has applied its rules, and returns the note of a new sink."""
    levada.wait_for(lambda: any("waits" not in one["message"] for one in forecast(lake)), 60, lake.why)
    return forecast(lake)[0]["message"]


def written(lake, folder):
    return str([duckdb.read_parquet(str(path)).fetchall() for path in (lake.node.directory / folder).rglob("*.parquet")])


def store(lake, topic, key, value):
    """Writes a record of an internal topic as an earlier release would have."""
    producer = Producer({"bootstrap.servers": lake.node.bootstrap, "partitioner": "murmur2_random", "log_level": 0})
    producer.produce(topic, value and json.dumps(value), key)
    assert producer.flush(30) == 0


@pytest.fixture
def lake(daemons, database):  # noqa: F811
    """One rule was there from the start, and two are added."""
    database.sql(TABLES)
    if isinstance(database, postgres.Server):
        database.sql("CREATE TABLE copy.heirs (PRIMARY KEY (id)) INHERITS (copy.people); INSERT INTO copy.heirs VALUES (2, 'private')")
    lake = Lake(daemons(), database, **{"column.mask.with.3.chars": "copy.staff.phone"})
    eventually(lambda: current_rows(lake.node.directory / "lake/shop.copy.staff", "phone"), [("***",)], lake.rest)
    eventually(lambda: current_rows(lake.node.directory / "lake/shop.copy.people", "email"), [("private",)], lake.rest)
    lake.run("verify", "lake")
    assert forecast(lake) == []

    lake.run("pipelines", "edit", "shop", "--mask-column", "people.email", "--exclude-column", "people.token", "--yes")
    return lake


@pytest.mark.parametrize(("database", "config"), [
    pytest.param("postgres", NEW_FILES, id="files"),
    pytest.param("postgres", CURRENT, id="iceberg", marks=SLOW),
    pytest.param("mariadb", NEW_FILES, id="mariadb", marks=SLOW),
], indirect=["database"])
def test_a_new_target_starts_after_the_values_and_gets_the_rows(lake, config):
    [note] = forecast(lake, config)
    assert "copy.people.email, copy.people.token, so" in note["message"]
    assert "staff" not in note["message"]

    lake.add("new", config)
    folder = config.get("path", "current")
    lake.wait()
    lake.run("verify", "new")
    assert "********" in written(lake, folder)
    assert "private" not in written(lake, folder)

    [old] = lake.rest.get("/v1/topics/shop.copy.people/records?from=earliest&limit=1").body["records"]
    assert old["precedes_rule"]

    lake.run("connectors", "stop", "lake")
    rewind = {"partition": {"kafka_topic": "shop.copy.people", "kafka_partition": 0}, "offset": {"kafka_offset": 0}}
    assert "Choose offset" in lake.rest.call("PATCH", "/connectors/lake/offsets", {"offsets": [rewind]}).body["message"]


@SLOW
@pytest.mark.parametrize("database", ["postgres"], indirect=True)
def test_a_new_target_waits_for_a_paused_source_and_the_web_ui_resends_no_old_record(lake, browser):  # noqa: F811
    lake.run("connectors", "pause", "shop")
    lake.run("connectors", "config", "shop", "--set", "column.truncate.to.1.chars=copy.staff.name")
    lake.add("new", NEW_FILES)
    levada.wait_for(lambda: "waits there until source shop" in lake.why(), 60, lake.why)

    lake.run("connectors", "resume", "shop")
    eventually(lambda: current_rows(lake.node.directory / "new/shop.copy.staff", "name"), [("A",)], lake.rest)
    assert "Ada" not in written(lake, "new")

    page = View(browser, lake.node.rest_url).open("topic/shop.copy.staff")
    page.get_by_label("Record 0/0").click()
    page.get_by_role("button", name="Produce again").click()
    expect(page.get_by_text("precedes a mask or an exclusion")).to_be_visible()
    page.context.close()


@pytest.mark.parametrize("database", ["postgres"], indirect=True)
def test_the_note_covers_rules_from_before_an_upgrade_and_ends_with_the_records(lake):
    assert "shop.copy.heirs, shop.copy.people that" in settled(lake)

    # An earlier release has stored only the history of the configuration.
    for key in ["levada-old-values-shop.copy.people", "levada-old-values-shop.copy.heirs", "levada-last-rules-shop"]:
        store(lake, "connect-status", key, None)
    lake.node.restart()
    eventually(lambda: bool(forecast(lake)), True, lake.rest)
    assert "shop.copy.heirs, shop.copy.people that" in settled(lake)

    client = admin.client(lake.node.bootstrap)
    ends = [TopicPartition(f"shop.copy.{table}", 0, -1) for table in ("people", "heirs")]
    for deletion in client.delete_records(ends).values():
        deletion.result(60)
    assert forecast(lake) == []


@pytest.mark.parametrize("database", ["postgres", pytest.param("mariadb", marks=SLOW)], indirect=True)
def test_a_stored_misspelling_stops_its_table_until_it_is_corrected(daemons, database):  # noqa: F811
    database.sql(TABLES)
    lake = Lake(daemons(), database)
    people, staff = (lake.node.directory / f"lake/shop.copy.{table}" for table in ("people", "staff"))
    eventually(lambda: current_rows(people, "email"), [("private",)], lake.rest)

    misspelled = lake.rest.get("/connectors/shop/config").body | {"columns.exclude.list": "copy.people.token"}
    assert "did you mean column.exclude.list?" in lake.rest.put("/connectors/shop/config", misspelled).body["message"]

    store(lake, "connect-configs", "connector-shop", {"properties": misspelled})
    lake.node.restart()
    database.sql("UPDATE copy.people SET email = 'new', token = 'later'; UPDATE copy.staff SET name = 'Grace'")
    eventually(lambda: current_rows(staff, "name"), [("Grace",)], lake.rest)
    assert "--set column.exclude.list=copy.people.token" in lake.why()

    lake.run("connectors", "config", "shop", "--set", "column.exclude.list=copy.people.token", "--remove", "columns.exclude.list")
    eventually(lambda: current_rows(people, "email"), [("new",)], lake.rest)
    assert "later" not in written(lake, "lake")


@SLOW
@pytest.mark.parametrize("database", ["postgres"], indirect=True)
def test_the_tables_of_a_provider_that_were_sent_stop_until_a_list_names_them(daemons, database):  # noqa: F811
    database.sql(f"{TABLES}; CREATE SCHEMA auth; CREATE TABLE auth.users (id int PRIMARY KEY); INSERT INTO auth.users VALUES (1)")
    lake = Lake(daemons(), database, **{"table.include.list": ".*"})
    users = lake.node.directory / "lake/shop.auth.users"
    eventually(lambda: current_rows(users, "id"), [(1,)], lake.rest)

    database.sql("CREATE ROLE supabase_admin")
    try:
        lake.node.restart()
        levada.wait_for(lambda: "in the topics shop.auth.users" in lake.why(), 60, lake.why)
        database.sql("INSERT INTO auth.users VALUES (2); UPDATE copy.staff SET name = 'Grace'")
        eventually(lambda: current_rows(lake.node.directory / "lake/shop.copy.staff", "name"), [("Grace",)], lake.rest)
        assert current_rows(users, "id") == [(1,)]
        assert "schema.include.list=.*,auth" in lake.why()

        lake.run("connectors", "config", "shop", "--set", "schema.include.list=.*,auth")
        eventually(lambda: sorted(current_rows(users, "id")), [(1,), (2,)], lake.rest)
        levada.wait_for(lambda: "Supabase" not in lake.why(), 60, lake.why)
    finally:
        database.sql("DROP ROLE supabase_admin")


@pytest.mark.parametrize("database", ["postgres"], indirect=True)
def test_a_topic_that_was_deleted_before_its_rule_causes_no_warning(daemons, database):  # noqa: F811
    database.sql(TABLES)
    lake = Lake(daemons(), database)
    eventually(lambda: current_rows(lake.node.directory / "lake/shop.copy.staff", "phone"), [("private",)], lake.rest)
    eventually(lambda: current_rows(lake.node.directory / "lake/shop.copy.people", "email"), [("private",)], lake.rest)

    lake.remove("lake")
    lake.rest.delete("shop")
    client = admin.client(lake.node.bootstrap)
    client.delete_topics(["shop.copy.staff"])["shop.copy.staff"].result(60)

    # The new connector continues at the offsets of the deleted one, and creates the topic again.
    database.sql("UPDATE copy.staff SET name = 'Grace'")
    masked = source(database, **{"column.mask.with.3.chars": "copy.people.email,copy.staff.phone"})
    assert lake.rest.create("shop", masked).status == 201
    levada.wait_for(lambda: "shop.copy.staff" in client.list_topics(timeout=30).topics, 60, lake.why)

    assert "the records of shop.copy.people that" in settled(lake)


@pytest.mark.parametrize("database", ["postgres", pytest.param("mariadb", marks=SLOW)], indirect=True)
def test_a_rule_for_a_renamed_table_covers_its_former_topic(daemons, database):  # noqa: F811
    database.sql(TABLES)
    lake = Lake(daemons(), database)
    eventually(lambda: current_rows(lake.node.directory / "lake/shop.copy.people", "email"), [("private",)], lake.rest)

    database.sql("ALTER TABLE copy.people RENAME TO " + ("users" if isinstance(database, postgres.Server) else "copy.users"))
    lake.wait()
    lake.run("resync", "shop", "copy.users", "--rename-topic", "--yes")  # The table leaves the topic that it has kept.
    database.sql("ALTER TABLE copy.users ADD phone varchar(20)")
    lake.wait()
    former = NEW_FILES | {"topics.regex": "shop[.]copy[.]people"}

    lake.run("pipelines", "edit", "shop", "--mask-column", "users.phone", "--yes")
    assert forecast(lake, former) == []

    lake.run("pipelines", "edit", "shop", "--mask-column", "users.email", "--yes")
    [warning] = forecast(lake, former)
    assert "exclusion of copy.users.email, so" in warning["message"]
