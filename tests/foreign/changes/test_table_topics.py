"""A renamed table keeps its topic only where nobody treats its new name differently, and a dropped table's topic is deleted."""
from typing import Any

import confluent_kafka
import pytest
from confluent_kafka.admin import AclBinding, AdminClient

from fixtures import levada
from fixtures.changes.change_files import eventually
from fixtures.changes.configs import FILES, pg  # noqa: F401
from fixtures.changes.view_oracle import CURRENT, Lake

AUTHORIZER = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"]

pytestmark = pytest.mark.slow


def create(server: Any, *tables: str) -> None:
    server.sql("CREATE SCHEMA IF NOT EXISTS copy")
    server.sql("".join(f"CREATE TABLE copy.{name} (id int PRIMARY KEY); INSERT INTO copy.{name} VALUES (1);" for name in tables))


def topics_of_tables(shop: Lake) -> dict[str, str]:
    tables = shop.rest.get("/v1/pipelines/shop").body["tables"]
    return {one["table"]: one["topic"] for one in tables if one["state"] != "dropped"}


def test_a_stopped_sink_and_an_acl_each_take_a_renamed_table_out_of_its_topic(daemons: Any, pg: Any) -> None:  # noqa: F811
    create(pg, "plain", "listed", "guarded")
    shop = Lake(daemons(AUTHORIZER), pg)
    shop.wait()

    one_topic = {key: value for key, value in FILES.items() if key != "topics.regex"} | {"topics": "shop.copy.listed", "path": "one"}
    assert shop.rest.create("one", one_topic).status == 201
    shop.run("connectors", "stop", "one")

    admin = AdminClient({"bootstrap.servers": shop.node.bootstrap})
    acl = AclBinding("TOPIC", "shop.copy.guarded", "LITERAL", "User:mailer", "*", "READ", "ALLOW")
    admin.create_acls([acl])[acl].result(60)

    pg.sql("".join(f"ALTER TABLE copy.{name} RENAME TO new_{name};" for name in ("plain", "listed", "guarded")))
    expected = {"copy.new_plain": "shop.copy.plain", "copy.new_listed": "shop.copy.new_listed", "copy.new_guarded": "shop.copy.new_guarded"}
    eventually(lambda: topics_of_tables(shop), expected, shop.rest)


def test_an_emptied_topic_is_deleted_unless_a_group_reads_it_and_its_name_can_return(daemons: Any, pg: Any) -> None:  # noqa: F811
    def listed() -> list[str]:
        return sorted(topic for topic in admin.list_topics(timeout=30).topics if topic.startswith("shop.copy."))

    def stored_tables() -> list[str]:
        return sorted(one["table"] for one in shop.rest.get("/v1/pipelines/shop").body["tables"])

    create(pg, "kept", "staging", "watched")
    shop = Lake(daemons(), pg)
    shop.add("current", CURRENT)
    shop.wait()
    admin = AdminClient({"bootstrap.servers": shop.node.bootstrap})

    consumer = confluent_kafka.Consumer({"bootstrap.servers": shop.node.bootstrap, "group.id": "billing"})
    consumer.commit(offsets=[confluent_kafka.TopicPartition("shop.copy.watched", 0, 1)], asynchronous=False)
    consumer.close()

    pg.sql("DROP TABLE copy.staging, copy.watched")
    eventually(lambda: list(topics_of_tables(shop)), ["copy.kept"], shop.rest)

    def empty(topic: str) -> None:
        """Deletes what both sinks have committed, as retention would."""
        offsets = (shop.rest.get(f"/connectors/{sink}/offsets").body["offsets"] for sink in shop.sinks)
        committed = [one["offset"]["kafka_offset"] for own in offsets for one in own if one["partition"]["kafka_topic"] == topic]
        if len(committed) == len(shop.sinks):
            for deletion in admin.delete_records([confluent_kafka.TopicPartition(topic, 0, min(committed))]).values():
                deletion.exception(60)  # The worker may have deleted the topic meanwhile.

    def is_deleted() -> bool:
        empty("shop.copy.watched")
        empty("shop.copy.staging")
        return "shop.copy.staging" not in listed()

    shop.wait()
    levada.wait_for(is_deleted, 400, shop.why)
    eventually(stored_tables, ["copy.kept", "copy.watched"], shop.rest)

    assert listed() == ["shop.copy.kept", "shop.copy.watched"]
    assert "shop.copy.staging-value" not in shop.rest.get("/registry/subjects").body
    assert "shop.copy.staging" not in shop.rest.get("/connectors/lake/topics").body["lake"]["topics"]
    shop.wait()
    assert "staging" not in shop.why()

    pg.sql("CREATE TABLE copy.staging (id int PRIMARY KEY); INSERT INTO copy.staging VALUES (2)")
    eventually(lambda: sorted(topics_of_tables(shop)), ["copy.kept", "copy.staging"], shop.rest)
    shop.check("staging")
    assert "shop.copy.staging-value" in shop.rest.get("/registry/subjects").body
