"""A target that is added after a mask or an exclusion is told of the topic's earlier values (invariant 16)."""
import duckdb
import pytest
from confluent_kafka import Producer, TopicPartition

import admin
import levada
import postgres
from change_files import current_rows, eventually
from test_changes import FILES, database, pg, source  # noqa: F401
from test_data_health import problems
from view_oracle import CURRENT, Lake

SLOW = pytest.mark.slow
NEW_FILES = FILES | {"path": "new"}
TABLES = """CREATE TABLE copy.people (id int PRIMARY KEY, email varchar(20), token varchar(20));
            CREATE TABLE copy.staff (id int PRIMARY KEY, name varchar(20), phone varchar(20));
            INSERT INTO copy.people VALUES (1, 'private', 'private'); INSERT INTO copy.staff VALUES (1, 'Ada', 'private')"""


def forecast(lake, config=NEW_FILES):
    found = lake.rest.put(f"/v1/connector-plugins/{config['connector.class']}/config/validate", config | {"name": "new"})
    return [one for one in found.body["findings"] if one["kind"]["name"] == "old_values_ahead"]


def steps(lake):
    """Waits until the source has applied its rules."""
    levada.wait_for(lambda: any("remedies" in one for one in forecast(lake)), 60, lake.why)
    return [remedy["action"]["command"][1:] for remedy in forecast(lake)[0]["remedies"]]


@pytest.fixture
def lake(daemons, database):  # noqa: F811
    """One rule was there from the start, and two are added."""
    database.sql(TABLES)
    lake = Lake(daemons(), database, **{"column.mask.with.3.chars": "copy.staff.phone"})
    eventually(lambda: current_rows(lake.node.directory / "lake/shop.copy.staff", "phone"), [("***",)], lake.rest)
    eventually(lambda: current_rows(lake.node.directory / "lake/shop.copy.people", "email"), [("private",)], lake.rest)
    assert forecast(lake) == []

    lake.run("pipelines", "edit", "shop", "--mask-column", "people.email", "--exclude-column", "people.token", "--yes")
    return lake


@pytest.mark.parametrize(("database", "config"), [
    pytest.param("postgres", NEW_FILES, id="files"),
    pytest.param("postgres", CURRENT, id="iceberg", marks=SLOW),
    pytest.param("mariadb", NEW_FILES, id="mariadb", marks=SLOW),
], indirect=["database"])
def test_a_new_target_is_warned_and_its_steps_leave_the_values_out(lake, config):
    [warning] = forecast(lake, config)
    assert "copy.people.email, copy.people.token, because" in warning["message"]
    assert "staff" not in warning["message"]

    assert "old_values_ahead" in lake.add("careless", FILES | {"path": "careless"}).headers["Levada-Finding"]
    eventually(lambda: [one["diagnostic"]["topic"] for one in problems(lake.rest, "careless", "old_values_read")],
               ["shop.copy.people"], lake.rest)
    assert "clear values of copy.people.email" in lake.why()
    lake.remove("careless")

    commands = steps(lake)
    assert lake.rest.call("POST", "/connectors", {"name": "new", "config": config, "initial_state": "STOPPED"}).status == 201
    levada.wait_for(lambda: f"levada {' '.join(commands[0])}" in lake.why(), 60, lake.why)
    for command in commands:
        lake.run(*command)

    lake.run("verify", "new")
    levada.wait_for(lambda: "clear values" not in lake.why(), 60, lake.why)

    written = list((lake.node.directory / config.get("path", "current")).rglob("*.parquet"))
    rows = str([duckdb.read_parquet(str(path)).fetchall() for path in written])
    assert "********" in rows
    assert "private" not in rows

    lake.run("offsets", "set", "lake", "shop.copy.people/0=0", "--stop")
    assert problems(lake.rest, "lake", "old_values_read")


@pytest.mark.parametrize("database", ["postgres"], indirect=True)
def test_the_warning_covers_rules_from_before_an_upgrade_and_ends_with_the_records(lake):
    steps(lake)

    # An earlier release has stored only the history of the configuration.
    producer = Producer({"bootstrap.servers": lake.node.bootstrap, "partitioner": "murmur2_random", "log_level": 0})
    for key, is_warned in [("levada-old-values-shop.copy.people", False), ("levada-last-rules-shop", True)]:
        producer.produce("connect-status", None, key)
        assert producer.flush(30) == 0
        lake.node.restart()
        eventually(lambda: bool(forecast(lake)), is_warned, lake.rest)

    assert steps(lake)[-1] == ["resync", "shop", "copy.people"]
    assert "copy.people.email, copy.people.token, because" in forecast(lake)[0]["message"]

    end = int(steps(lake)[0][3].rpartition("=")[2])
    client = admin.client(lake.node.bootstrap)
    for deletion in client.delete_records([TopicPartition("shop.copy.people", 0, end)]).values():
        deletion.result(60)
    assert forecast(lake) == []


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

    assert steps(lake)[-1] == ["resync", "shop", "copy.people"]


@pytest.mark.parametrize("database", ["postgres", pytest.param("mariadb", marks=SLOW)], indirect=True)
def test_a_rule_for_a_renamed_table_covers_its_former_topic(daemons, database):  # noqa: F811
    database.sql(TABLES)
    lake = Lake(daemons(), database)
    eventually(lambda: current_rows(lake.node.directory / "lake/shop.copy.people", "email"), [("private",)], lake.rest)

    database.sql("ALTER TABLE copy.people RENAME TO " + ("users" if isinstance(database, postgres.Server) else "copy.users"))
    database.sql("ALTER TABLE copy.users ADD phone varchar(20)")
    lake.run("verify", "lake")
    former = NEW_FILES | {"topics.regex": "shop[.]copy[.]people"}

    lake.run("pipelines", "edit", "shop", "--mask-column", "users.phone", "--yes")
    assert forecast(lake, former) == []

    lake.run("pipelines", "edit", "shop", "--mask-column", "users.email", "--yes")
    [warning] = forecast(lake, former)
    assert "clear values of copy.users.email, because" in warning["message"]
