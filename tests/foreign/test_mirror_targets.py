"""`preset=mirror` from PostgreSQL to SQLite, MariaDB and MySQL."""
import contextlib
import sqlite3

import pytest

import levada
import mirror
import postgres
from mirror import SINK
from mirror_targets import TARGETS, SqliteTarget

QUICK = ("sqlite", None)
CASES = [pytest.param(kind, backlog, marks=[] if (kind, backlog) == QUICK else [pytest.mark.long])
         for kind in TARGETS for backlog in (None, mirror.SOURCE, SINK)]


@pytest.fixture(scope="module")
def server():
    with postgres.temporary_server(fsync="off", max_replication_slots=30, max_wal_senders=30) as server:
        yield server


@pytest.mark.timeout(600)
@pytest.mark.parametrize(("kind", "backlog"), CASES)
def test_every_migration_is_followed(server, daemons, tmp_path, kind, backlog):
    name = f"{kind}_{backlog}".lower()
    with TARGETS[kind](server, name, tmp_path) as target:
        mirror.follow_all(mirror.Mirror(server, daemons(), name, target), backlog=backlog)


@pytest.mark.long
def test_a_stopped_table_warns_of_retention_and_resumes(server, daemons, tmp_path):
    pipe = mirror.Mirror(server, daemons(), "retention", SqliteTarget(tmp_path / "copy.db"))
    pipe.source.sql(*(mirror.KEYED.format(t=table) for table in ("blocked", "running")))
    pipe.start(source={"topic.creation.default.retention.ms": "60000"})
    pipe.wait_until_equal()
    with contextlib.closing(sqlite3.connect(tmp_path / "copy.db", timeout=60, isolation_level=None)) as copy:
        copy.execute("CREATE VIEW blocker AS SELECT a FROM blocked")
        pipe.source.sql("ALTER TABLE blocked DROP a", *(mirror.WRITES.format(t=table) for table in ("blocked", "running")))
        pipe.wait_until_equal(["running"])
        levada.wait_for(lambda: "raise retention.ms" in str(pipe.health(SINK)), 150, lambda: f"a warning: {pipe.health(SINK)}")
        health = pipe.health(SINK)
        assert health["health"] == "DEGRADED" and 'DROP VIEW "blocker"' in health["causes"][0], health
        copy.execute("DROP VIEW blocker")
    pipe.wait_until_equal()
    pipe.wait_until_settled()
