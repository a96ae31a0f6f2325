"""A source with `preset=changes` announces each change of a table in its topic, and the sinks keep a wrong table out of sight."""
import itertools
import re
import shlex
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import confluent_kafka
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.exceptions import BadRequestError

from fixtures import levada
from fixtures.background import repeating
from fixtures.changes.announcements import (
    IN_STEP_HEADER,
    MARK_HEADER,
    Announcement,
    announcements,
    events,
    header,
    is_event,
    marks,
    records,
)
from fixtures.changes.change_files import eventually
from fixtures.changes.configs import database, pg  # noqa: F401
from fixtures.changes.pipeline import cli
from fixtures.changes.refills import SLOW_READS
from fixtures.changes.view_oracle import CURRENT, Lake
from fixtures.databases import postgres
from fixtures.stores.iceberg_readers import Warehouse, duckdb_query

# 0 is the first key that the source tries for an announcement.
TABLES = """
    CREATE TABLE copy.life (id int PRIMARY KEY, note text); INSERT INTO copy.life VALUES (0, 'a');
    CREATE TABLE copy.empty (id int PRIMARY KEY);
    CREATE TABLE copy.swapped (id int PRIMARY KEY, n int); INSERT INTO copy.swapped VALUES (1, 0), (2, 0);
    CREATE TABLE copy.converted (id int PRIMARY KEY, amount decimal(12, 2)); INSERT INTO copy.converted VALUES (1, 1.25), (2, 2.25);
    CREATE TABLE copy.resent (id int PRIMARY KEY, amount int); INSERT INTO copy.resent VALUES (0, 0)"""
PARTITIONS = """
    CREATE TABLE copy.days (id int PRIMARY KEY, amount int) PARTITION BY RANGE (id);
    CREATE TABLE copy.oldest PARTITION OF copy.days FOR VALUES FROM (0) TO (100);
    CREATE TABLE copy.newest PARTITION OF copy.days FOR VALUES FROM (100) TO (1000)"""
OLD_IDS = [1, 2]
# These rows take a second to read, in which each sink commits several times.
NEW_IDS = list(range(100, 140))
OLD_AMOUNTS = [1.25, 2.25]
# A slow read of these rows would take more than a minute.
RESENT_ROWS = 3000
REMAINING_ROWS = 900
RESEND_PROPERTY = "levada.resend"
TOMBSTONE_FILTER = {"transforms": "drop", "transforms.drop.type": "Filter", "transforms.drop.predicate": "empty",
                    "predicates": "empty", "predicates.empty.type": "RecordIsTombstone"}


class Shop(Lake):
    """Files as `lake`, and current Iceberg tables as `current`."""

    def __init__(self, node: levada.Daemon, server: Any) -> None:
        super().__init__(node, server, **SLOW_READS)
        self.add("current", CURRENT)
        self.warehouse = Warehouse(str(node.directory / "current"))

    def catch_up(self) -> None:
        for sink in self.sinks:
            self.run("freshness", sink, "--until", "now", "--wait", "100s")

    def records(self, table: str) -> list[Any]:
        return records(self.node.bootstrap, f"shop.copy.{table}")

    def announcements(self, table: str) -> list[Announcement]:
        return announcements(self.node.bootstrap, f"shop.copy.{table}")

    def marks(self, table: str) -> list[str]:
        return marks(self.node.bootstrap, f"shop.copy.{table}")

    def by_path_and_view(self, views: Any, table: str, column: str) -> list[list[Any]]:
        """A column in the order of the ids, in the view of the files and in the Iceberg table."""
        query = f"SELECT {column} FROM {{table}} ORDER BY id"
        found = [views.sql(query.format(table=table)).to_arrow_table(), duckdb_query(self.warehouse, f"shop.copy.{table}", query)]
        return [rows.column(0).to_pylist() for rows in found]

    def load(self, table: str, warehouse: str = "current") -> Any:
        return RestCatalog("test", uri=f"{self.node.rest_url}/iceberg", warehouse=warehouse).load_table(("copy", table))

    def in_catalog(self, table: str, warehouse: str = "current") -> Any:
        """The amounts in the order of the ids, or why the catalog fails the table."""
        try:
            loaded = self.load(table, warehouse)
        except BadRequestError as error:
            return str(error)
        return [float(amount) for amount in loaded.scan().to_arrow().sort_by("id")["amount"].to_pylist()]

    def wait_until_committed(self, event: Any) -> None:
        """Waits until each sink has stored an event, whether or not its readers see it."""
        def committed(sink: str) -> int:
            offsets = self.rest.get(f"/connectors/{sink}/offsets").body["offsets"]
            return sum(one["offset"]["kafka_offset"] for one in offsets if one["partition"]["kafka_topic"] == event.topic())

        eventually(lambda: [sink for sink in self.sinks if committed(sink) <= event.offset()], [], self.rest)


def story(shop: Shop, table: str) -> list[str]:
    """What a consumer learns, in order: the announced fields, the operation of each event, and the table's end."""
    decode = AvroDeserializer(SchemaRegistryClient({"url": f"{shop.node.rest_url}/registry"}))
    found = shop.records(table)
    row_keys = {record.key() for record in found if is_event(record)}

    steps, fields = [], None
    for record in found:
        announcement = Announcement.of(record)
        if announcement is None:
            event = decode(record.value(), SerializationContext(record.topic(), MessageField.VALUE))
            assert list(event["after"]) == fields, "an event has the fields of the announcement before it"
            steps.append(event["op"])
            continue

        assert record.value() is None
        assert record.key() not in {None, *row_keys}
        if announcement.description.get("is_gone"):
            steps.append("gone")
        elif announcement.fields != fields:
            fields = announcement.fields
            steps.append(", ".join(fields))

    return [step for step, _ in itertools.groupby(steps)]


def check_the_life_of_a_table(shop: Shop) -> None:
    assert story(shop, "empty") == ["id"]

    # No change follows these migrations, so they reach the topic by themselves.
    shop.database.sql("ALTER TABLE copy.life ADD extra int")
    eventually(lambda: story(shop, "life"), ["id, note", "r", "id, note, extra"], shop.rest)
    shop.database.sql("INSERT INTO copy.life VALUES (1, 'b', 1)")
    shop.database.sql("ALTER TABLE copy.life DROP note")
    eventually(lambda: shop.announcements("life")[-1].description.get("former_fields"), ["note"], shop.rest)

    # The table keeps its topic, and no row is read.
    shop.database.sql("ALTER TABLE copy.life RENAME TO " + ("lived" if shop.is_postgres else "copy.lived"))
    shop.database.sql("UPDATE copy.lived SET extra = 2 WHERE id = 1")
    eventually(lambda: shop.announcements("life")[-1].description.get("named_topic"), "shop.copy.lived", shop.rest)

    shop.database.sql("DROP TABLE copy.lived")
    eventually(lambda: story(shop, "life"), ["id, note", "r", "id, note, extra", "c", "id, extra", "u", "gone"], shop.rest)
    assert shop.marks("life") == []


def check_a_swap_under_writes(shop: Shop) -> None:
    def is_replaced() -> bool:
        found = shop.by_path_and_view(views, "swapped", "id")
        assert all(ids in (OLD_IDS, NEW_IDS) for ids in found), found
        return found == [NEW_IDS, NEW_IDS]

    rows = ", ".join(f"({key}, 0)" for key in NEW_IDS)
    shop.database.sql(f"CREATE TABLE copy.rebuilt (id int PRIMARY KEY, n int); INSERT INTO copy.rebuilt VALUES {rows}")

    swap = "RENAME TABLE copy.swapped TO copy.former, copy.rebuilt TO copy.swapped"
    if shop.is_postgres:
        swap = "ALTER TABLE copy.swapped RENAME TO former; ALTER TABLE copy.rebuilt RENAME TO swapped"

    write = f"UPDATE copy.swapped SET n = n + 1 WHERE id IN ({OLD_IDS[0]}, {NEW_IDS[0]})"
    with shop.reader() as views, repeating(lambda: shop.database.sql(write)):
        shop.database.sql(f"{swap}; {write}; DROP TABLE copy.former")
        levada.wait_for(is_replaced, 120, shop.why)

    assert shop.marks("swapped") == ["begin", "end"]

    # The readers may have missed a short mixture, but the topic would show it.
    unmarked = itertools.takewhile(lambda record: not header(record, MARK_HEADER), shop.records("swapped"))
    assert len({record.key() for record in unmarked if is_event(record)}) == len(OLD_IDS)


def check_the_topic_of_a_renamed_table(shop: Shop) -> None:
    def shown() -> bool:
        return "copy.vacant (topic shop.copy.empty)" in shop.run("pipelines", "show", "shop")

    shop.database.sql("ALTER TABLE copy.empty RENAME TO vacant" if shop.is_postgres else "RENAME TABLE copy.empty TO copy.vacant")
    levada.wait_for(shown, 150, shop.why)

    catalog = RestCatalog("test", uri=f"{shop.node.rest_url}/iceberg", warehouse="current")
    eventually(lambda: {name for _, name in catalog.list_tables("copy")} & {"empty", "vacant"}, {"vacant"}, shop.rest)

    rejected = shop.rest.create("late", CURRENT | {"iceberg.catalog.warehouse": "late", "topics.regex": "shop[.]copy[.]vacant"})
    assert rejected.status == 400, rejected
    assert "have the topic shop.copy.empty" in rejected.text


def begin_a_conversion_beside_a_consumer_group(shop: Shop) -> None:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": shop.node.bootstrap, "group.id": "billing"})
    consumer.commit(offsets=[confluent_kafka.TopicPartition("shop.copy.converted", 0, 1)], asynchronous=False)
    consumer.close()

    conversion = "ALTER amount TYPE decimal(14, 2) USING amount * 100" if shop.is_postgres else "MODIFY amount decimal(12, 0)"
    shop.database.sql(f"ALTER TABLE copy.converted {conversion}")
    shop.database.sql("UPDATE copy.converted SET amount = 700 WHERE id = 1")


def check_the_conversion_and_its_remedy(shop: Shop) -> None:
    def amounts() -> list[list[Any]]:
        with shop.reader() as views:
            return shop.by_path_and_view(views, "converted", "amount::double")

    def why() -> str:
        return " ".join(shop.why().split())

    [update] = levada.wait_for(lambda: events(shop.node.bootstrap, "shop.copy.converted")[len(OLD_AMOUNTS):], 60, shop.why)
    shop.wait_until_committed(update)
    assert amounts() == [OLD_AMOUNTS, OLD_AMOUNTS]
    assert shop.marks("converted") == ["begin"]

    levada.wait_for(lambda: "current@stale" in shop.in_catalog("converted"), 60, shop.why)
    assert shop.in_catalog("converted", "current@stale") == OLD_AMOUNTS
    levada.wait_for(lambda: "the owner of consumer group billing" in why(), 60, shop.why)

    remedy = re.search(r"What to do:.*?`levada (.+?)`", shop.why())
    assert remedy, shop.why()
    done = cli(shop.node, *shlex.split(remedy[1]))
    assert done.returncode == 0, done.stdout + done.stderr

    shop.catch_up()
    right = [700, 225 if shop.is_postgres else 2]
    assert amounts() == [right, right]
    assert shop.marks("converted") in (["begin", "release"], ["begin", "end"])  # The remedy is a repair or a resynchronization.
    for warehouse in ("current", "current@stale"):
        eventually(lambda warehouse=warehouse: shop.in_catalog("converted", warehouse), right, shop.rest)


def fill_the_large_tables(shop: Shop) -> None:
    """The stream takes these rows, because a first read would be slow."""
    rows = ", ".join(f"({key}, 0)" for key in range(1, RESENT_ROWS))
    shop.database.sql(f"INSERT INTO copy.resent VALUES {rows}")

    if shop.is_postgres:
        shop.database.sql(f"INSERT INTO copy.days SELECT generate_series(98, {99 + REMAINING_ROWS}), 0")


def check_a_dropped_partition(shop: Shop) -> None:
    shop.database.sql("DROP TABLE copy.oldest")
    eventually(lambda: shop.in_catalog("days"), [0] * REMAINING_ROWS, shop.rest)


def check_that_the_remaining_partition_was_not_read(shop: Shop) -> None:
    # A session reports its statistics at the latest when it ends.
    shop.run("connectors", "stop", "shop", "--wait")
    others = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
    levada.wait_for(lambda: shop.database.sql(others) == "0", 60, "the sessions have ended")

    rows_read = shop.database.sql("SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'newest'")
    assert int(rows_read) < REMAINING_ROWS


def check_that_a_resynchronization_stays_in_step(shop: Shop) -> None:
    levada.wait_for(lambda: shop.marks("resent"), 60, shop.why)

    # The catalog serves a later commit with all rows, although the read has sent few of them.
    shop.database.sql("UPDATE copy.resent SET amount = 1 WHERE id = 0")
    eventually(lambda: shop.in_catalog("resent"), [1] + [0] * (RESENT_ROWS - 1), shop.rest)
    assert RESEND_PROPERTY in shop.load("resent").properties
    assert shop.marks("resent") == ["begin"]
    assert any(header(record, IN_STEP_HEADER) is not None for record in shop.records("resent"))


def check_that_markers_pass_a_tombstone_filter(shop: Shop) -> None:
    # The resynchronization continues at full speed, and so ends after the filter was added.
    response = shop.rest.call("PATCH", "/connectors/shop/config", TOMBSTONE_FILTER | dict.fromkeys(SLOW_READS))
    assert response.status == 200, response
    eventually(lambda: shop.marks("resent"), ["begin", "end"], shop.rest)

    shop.database.sql("ALTER TABLE copy.resent ADD extra int; DELETE FROM copy.resent WHERE id = 1")
    eventually(lambda: shop.in_catalog("resent"), [1] + [0] * (RESENT_ROWS - 2), shop.rest)
    assert RESEND_PROPERTY not in shop.load("resent").properties
    assert shop.announcements("resent")[-1].fields == ["id", "amount", "extra"]


@pytest.mark.parametrize("database", ["postgres", pytest.param("mariadb", marks=pytest.mark.slow)], indirect=True)
def test_consumers_see_each_migration_in_order_and_readers_only_whole_tables(daemons: Any, database: Any) -> None:  # noqa: F811
    # The scenarios have their own tables, and share a pipeline because its start takes longer than they do.
    database.sql(TABLES)
    if isinstance(database, postgres.Server):
        database.sql(PARTITIONS)
    shop = Shop(daemons(), database)
    shop.catch_up()

    fill_the_large_tables(shop)
    begin_a_conversion_beside_a_consumer_group(shop)
    check_the_life_of_a_table(shop)
    check_a_swap_under_writes(shop)
    check_the_conversion_and_its_remedy(shop)
    check_the_topic_of_a_renamed_table(shop)

    if shop.is_postgres:
        check_a_dropped_partition(shop)

    with ThreadPoolExecutor(1) as pool:
        command = pool.submit(shop.run, "resync", "shop", "copy.resent", "--yes")
        check_that_a_resynchronization_stays_in_step(shop)
        check_that_markers_pass_a_tombstone_filter(shop)
        command.result()

    if shop.is_postgres:
        check_that_the_remaining_partition_was_not_read(shop)
