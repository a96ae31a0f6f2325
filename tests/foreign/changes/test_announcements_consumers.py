"""Debezium's JDBC sink in Apache's worker, and Kafka Streams, read topics with announcements. Some need the filter of the manual."""
import pathlib
import subprocess
from typing import Any

import pytest

from fixtures import connect, levada
from fixtures.changes.announcements import SCHEMA_HEADER, announcements, events
from fixtures.changes.change_files import eventually
from fixtures.changes.configs import create, pg, source  # noqa: F401
from fixtures.databases import postgres
from fixtures.drivers.registry import JAVA_OPTIONS
from fixtures.plugins import java_host
from fixtures.worker import apache_connect
from fixtures.worker.workers import lines_of

pytestmark = pytest.mark.timeout(900)
CONVERTERS = {"key.converter": connect.JSON, "value.converter": connect.JSON}
FILTER = {
    "transforms": "skipAnnouncements",
    "transforms.skipAnnouncements.type": "org.apache.kafka.connect.transforms.Filter",
    "transforms.skipAnnouncements.predicate": "isAnnouncement",
    "predicates": "isAnnouncement",
    "predicates.isAnnouncement.type": "org.apache.kafka.connect.transforms.predicates.HasHeaderKey",
    "predicates.isAnnouncement.name": SCHEMA_HEADER,
}
UPSERTS = {"insert.mode": "upsert", "primary.key.mode": "record_key"}
DELETES = UPSERTS | {"delete.enabled": "true"}
TABLES = ["keyed", "keyless"]


@pytest.fixture
def node(daemons: Any, pg: postgres.Server) -> Any:  # noqa: F811
    """Each table's topic has an announcement, the row 1, the announcement of a new column, and the row 2."""
    def wait_for_events(count: int) -> None:
        eventually(lambda: [len(events(node.bootstrap, f"shop.public.{table}")) for table in TABLES], [count] * len(TABLES), rest)

    pg.sql("""CREATE TABLE keyed (id int PRIMARY KEY); CREATE TABLE keyless (id int); ALTER TABLE keyless REPLICA IDENTITY FULL;
              INSERT INTO keyed VALUES (1); INSERT INTO keyless VALUES (1)""")
    node = daemons()
    rest = create(node, shop=source(pg, **{"schema.include.list": "public"}, **CONVERTERS))
    wait_for_events(1)

    pg.sql("; ".join(f"ALTER TABLE {table} ADD note text; INSERT INTO {table} VALUES (2, 'new')" for table in TABLES))
    wait_for_events(2)

    for table in TABLES:
        first, *_, last = announcements(node.bootstrap, f"shop.public.{table}")
        assert (first.fields, last.fields) == (["id"], ["id", "note"])
    return node


@pytest.mark.long
def test_debeziums_sink_needs_the_filter_only_if_it_deletes(node: Any, pg: postgres.Server, tmp_path: pathlib.Path) -> None:  # noqa: F811
    def outcome(name: str) -> str:
        if "FAILED" in apache.get(f"/connectors/{name}/status").text:
            return "failed"
        return " ".join(pg.sql(f"SELECT concat(id, note) FROM warehouse.{name} ORDER BY id", check=False).split())

    sinks = {"filtered": ("keyed", DELETES | FILTER), "deleting": ("keyed", DELETES), "upserting": ("keyed", UPSERTS),
             "appending": ("keyless", {})}
    common = CONVERTERS | {
        "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "schema.evolution": "basic", "connection.username": "postgres",
        "connection.url": f"jdbc:postgresql://127.0.0.1:{pg.port}/postgres", "connection.password": "unused"}
    pg.sql("CREATE SCHEMA warehouse")

    with apache_connect.worker(tmp_path, node.bootstrap, java_host.plugin_path(tmp_path / "plugins", "debezium-jdbc")) as url:
        apache = connect.Connect(url)
        for name, (table, keys) in sinks.items():
            own = {"topics": f"shop.public.{table}", "collection.name.format": f"warehouse.{name}"}
            assert apache.create(name, common | own | keys).status == 201

        # The sink takes the first announcement for a deletion, and cannot create its table from one.
        expected = dict.fromkeys(sinks, "1 2new") | {"deleting": "failed"}
        levada.wait_for(lambda: {name: outcome(name) for name in sinks} == expected, 300, lambda: list(map(outcome, sinks)))


@pytest.mark.slow
def test_kafka_streams_needs_a_filter_in_a_stream_and_none_in_a_table(node: Any, tmp_path: pathlib.Path) -> None:
    def printed() -> dict[str, list[str]]:
        lines = [line.split()[:2] for line in lines_of(output)]
        # In a table, an announcement deletes a key that no row has.
        return {mode: [word for own, word in lines if own == mode and (mode, word) != ("table", "null")] for mode in expected}

    expected = {"stream": ["failed:"], "filtered": ["r1", "c2"], "table": ["r1", "c2"]}
    output = tmp_path / "output"
    command = ["java", *JAVA_OPTIONS, "-cp", f"{levada.TOOLS}/kafka-streams/libs/*", levada.PROGRAMS / "kafka-streams/Orders.java",
               node.bootstrap, "shop.public.keyed", tmp_path / "state", *expected]

    with output.open("w") as file:
        application = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, preexec_fn=levada.die_with_parent)  # noqa: PLW1509
    try:
        levada.wait_for(lambda: printed() == expected, 300, output.read_text)
    finally:
        application.kill()
        application.wait()
