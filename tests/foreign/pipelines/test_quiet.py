"""A correct pipeline has no finding, and a report of wrong or missing data outlasts its task."""
from pathlib import Path
from typing import Any

import pytest

from fixtures import connect, levada
from fixtures.changes.change_files import current_rows
from fixtures.changes.configs import create, pg  # noqa: F401
from fixtures.changes.pipeline import Pipeline, cli
from fixtures.changes.repairs import wait_until_complete
from fixtures.databases import postgres
from fixtures.stores.moto_s3 import bucket, store  # noqa: F401
from fixtures.waiting import kinds, wait_for_health
from fixtures.worker.health import dismiss_all, problems

TABLES = """
    CREATE SCHEMA copy;
    CREATE TABLE copy.page_revision (id int PRIMARY KEY, page_id int NOT NULL, content_json text, is_submitted bool);
    CREATE TABLE copy.document (id int PRIMARY KEY, size int, title varchar(9));
    CREATE TABLE copy.permission (id int PRIMARY KEY, kind varchar(9));
    CREATE TABLE copy.search_query (id int PRIMARY KEY);
    INSERT INTO copy.page_revision VALUES (1, 7, '{"a": 1}', false);
    INSERT INTO copy.document VALUES (1, 5, 'a');
    INSERT INTO copy.permission VALUES (1, 'edit');
    INSERT INTO copy.search_query VALUES (1)
"""

# What two releases of a Django application do. Each migration is one transaction.
RELEASES = [
    [
        """ALTER TABLE copy.page_revision ALTER content_json TYPE jsonb USING content_json::jsonb;
           ALTER TABLE copy.page_revision RENAME content_json TO content""",
        "ALTER TABLE copy.page_revision RENAME TO revision",
        """ALTER TABLE copy.revision ALTER page_id TYPE varchar(255) USING page_id::varchar(255);
           ALTER TABLE copy.revision RENAME page_id TO object_id""",
        "ALTER TABLE copy.revision ADD label text DEFAULT '' NOT NULL; ALTER TABLE copy.revision ALTER label DROP DEFAULT",
        "ALTER TABLE copy.permission ADD permission_id int",
        "UPDATE copy.permission SET permission_id = 3",
    ],
    [
        "ALTER TABLE copy.permission DROP kind; ALTER TABLE copy.permission ALTER permission_id SET NOT NULL",
        "ALTER TABLE copy.revision DROP is_submitted",
        "ALTER TABLE copy.document ALTER size TYPE bigint USING size::bigint, ALTER title TYPE varchar(255)",
        "CREATE TABLE copy.upload (id int PRIMARY KEY); INSERT INTO copy.upload SELECT id FROM copy.search_query",
        "DROP TABLE copy.search_query",
    ],
]


def expect_findings(worker: connect.Connect, **expected: list[str]) -> None:
    for name, wanted in expected.items():
        wait_for_health(worker, name, where=lambda health, wanted=wanted: kinds(health) == wanted)


def test_ordinary_migrations_leave_no_finding(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql(TABLES)
    pipe = Pipeline(daemons(), pg)
    wait_until_complete(pipe)

    for release in RELEASES:
        for migration in release:
            pg.sql(f"BEGIN; {migration}; COMMIT")
        wait_until_complete(pipe)

    assert current_rows(pipe.directory("page_revision"), "page_id, content_json::text, label") == [("7", '{"a": 1}', "")]
    assert current_rows(pipe.directory("document"), "size, title") == [(5, "a")]
    assert current_rows(pipe.directory("permission"), "permission_id") == [(3,)]
    assert current_rows(pipe.directory("upload"), "id") == [(1,)]
    expect_findings(pipe.worker, shop=[], lake=[])


def test_reports_on_data_outlast_a_restart_and_information_is_an_event(
    daemons: Any, pg: postgres.Server, tmp_path: Path,  # noqa: F811
) -> None:
    def deliver(name: str, content: str) -> None:
        (tmp_path / name).write_text(content)
        (tmp_path / name).rename(tmp_path / "in" / name)
        levada.wait_for(lambda: pg.sql(f"SELECT 1 FROM sales WHERE __file = '{name}'", check=False), 90, daemon.log_tail)

    (tmp_path / "in").mkdir()
    daemon = daemons()
    importer = {
        "connector.class": "DirectorySource", "preset": "import", "input.path": str(tmp_path / "in"), "topic": "sales",
        "file.minimum.age.ms": "0", "file.on.doubt": "import",
    }
    table = {
        "connector.class": "PostgresSink", "preset": "json", "topics": "sales",
        "connection.url": f"jdbc:postgresql://127.0.0.1:{pg.port}/postgres", "connection.username": "postgres",
    }
    worker = create(daemon, importer=importer, table=table)
    deliver("a.csv", "id,paid\n1,true\n")
    deliver("b.csv", "id,paid\n1,true\n")
    deliver("c.csv", "id,paid,note\n2,2026-01-05,late\n")

    expect_findings(worker, importer=["file_repeated"], table=["second_column"])
    assert "c.csv: its header differs" in worker.get("/v1/connectors/importer/events").text

    daemon.restart()
    expect_findings(worker, importer=["file_repeated"], table=["second_column"])

    # The user drops the second column while no task runs, and the next task finds that out.
    assert cli(daemon, "connectors", "stop", "table", "--wait").returncode == 0
    pg.sql("ALTER TABLE sales DROP paid__date")
    assert cli(daemon, "connectors", "resume", "table").returncode == 0
    dismiss_all(daemon, "importer", problems(worker, "importer", "file_repeated"))
    deliver("d.csv", "id,paid\n3,false\n")
    expect_findings(worker, importer=[], table=[])

    deliver("e.csv", "id,paid\n3,false\n")
    expect_findings(worker, importer=["file_repeated"])


@pytest.mark.slow
def test_another_worker_keeps_the_reports_and_ends_that_of_a_corrected_object(
    daemons: Any, workers: Any, store: Any, bucket: str,  # noqa: F811
) -> None:
    broker = daemons(["group.initial.rebalance.delay.ms=0"])
    group = ["worker.group.id=own", *(f"{topic}.storage.topic={topic}" for topic in ("config", "offset", "status"))]
    first = workers(broker.bootstrap, group=group).start()

    for key, body in {"a.csv": "id\n1\n", "b.csv": "id\n1\n", "c.csv": 'id\n"2\n'}.items():
        store.put_object(Bucket=bucket, Key=key, Body=body)
    create(first, importer={
        "connector.class": "S3Source", "preset": "import", "topic": "sales", "s3.bucket.name": bucket, "topics.dir": "",
        "store.url": store.meta.endpoint_url, "aws.access.key.id": "key", "aws.secret.access.key": "secret",
        "s3.poll.interval.ms": "200", "file.on.doubt": "import",
    })
    expected = ["file_rejected", "file_repeated"]
    wait_for_health(first.rest, "importer", "DEGRADED", where=lambda health: kinds(health) == expected)

    first.stop()
    second = workers(broker.bootstrap, group=group).start()
    wait_for_health(second.rest, "importer", "DEGRADED", where=lambda health: kinds(health) == expected)

    store.put_object(Bucket=bucket, Key="c.csv", Body="id\n2\n")
    expect_findings(second.rest, importer=["file_repeated"])
