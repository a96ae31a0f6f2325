"""A change log that is known to be wrong is not HEALTHY, and the remedy in its report corrects it."""
import datetime

import pytest

from fixtures.changes.change_files import eventually
from fixtures.changes.configs import FILES, MANUAL_FILES, pg  # noqa: F401
from fixtures.changes.history import History, shop  # noqa: F401
from fixtures.changes.pipeline import Pipeline, cli
from fixtures.changes.recovery import wait_for_report
from fixtures.changes.repairs import RETENTION, expire
from fixtures.changes.verification import DIFFERENT, EQUAL, verify
from fixtures.changes.view_oracle import Lake
from fixtures.stores.iceberg_readers import Warehouse, duckdb_query
from fixtures.worker.health import expect_health, health, problems, run_remedy

# ruff: noqa: F811


def lose_first_file(history, server):
    """Returns the files that remain."""
    history.wait_until_complete()
    first = list((history.daemon.directory / "history").rglob("*.parquet"))
    server.sql("UPDATE t SET code = 'new' WHERE id = 1")
    history.wait_until_complete()

    for path in first:
        path.unlink()
    return list((history.daemon.directory / "history").rglob("*.parquet"))


def test_a_repair_makes_a_history_readable_and_keeps_its_other_files(daemons, shop):
    history = History(daemons(), shop)
    kept = lose_first_file(history, shop)
    lost_at = datetime.datetime.now(datetime.UTC)

    cli(history.daemon, "verify", "lake")
    expect_health(history.worker, "lake", "DEGRADED")
    report = wait_for_report(history, "lake", "target_unreadable")
    assert cli(history.daemon, "freshness", "lake", "--until", "-1d").returncode == 4
    assert [table["state"] for table in history.worker.get("/v1/pipelines/shop").body["tables"]] == ["out_of_date"]
    assert cli(history.daemon, "pipelines", "sql", "shop").returncode == 4

    assert "resync" in str(report["diagnostic"]["remedies"])
    repaired = cli(history.daemon, "repair", "shop", "--yes")
    assert repaired.returncode == 0, repaired
    assert cli(history.daemon, "pipelines", "sql", "shop").returncode == 0
    expect_health(history.worker, "lake", "HEALTHY")
    history.expect("id, code", [(1, "new"), (2, "20")])
    assert history.query("SELECT code FROM {table} WHERE __op = 'u'") == [("new",)]
    assert all(path.exists() for path in kept)
    wait_for_report(history, "lake", "history_files_lost")

    # The lost changes could have ended any earlier version.
    def versions():
        views = history.worker.get("/v1/pipelines/shop/sql?rows=versions").body
        query = f"SELECT id, code, __valid_from > '{lost_at}' FROM t ORDER BY id"
        return views.get("failing") or [tuple(row.values()) for row in duckdb_query(Warehouse(""), "", views["sql"] + query).to_pylist()]

    eventually(versions, [(1, "new", True), (2, "20", True)], history.worker)


def test_a_table_with_rows_in_a_dead_letter_queue_is_not_complete_after_a_restart(daemons, pg):
    def is_complete(table, wait):
        return cli(pipe.daemon, "freshness", "lake", table, "--until", "now", "--wait", wait).returncode == 0

    pg.sql("CREATE SCHEMA copy; CREATE TABLE copy.t (id int PRIMARY KEY, code text); CREATE TABLE copy.u (id int PRIMARY KEY)")
    queue = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead",
             "transforms": "cast", "transforms.cast.type": "org.apache.kafka.connect.transforms.Cast$Value",
             "transforms.cast.spec": "code:int32"}
    pipe = Pipeline(daemons(), pg, FILES | queue)

    # No table has a row yet.
    assert is_complete("copy.t", "100s")

    pg.sql("INSERT INTO copy.t VALUES (1, 'no number')")
    wait_for_report(pipe, "lake", "rows_skipped")
    assert cli(pipe.daemon, "connectors", "restart", "lake").returncode == 0

    assert is_complete("copy.u", "100s")
    assert not is_complete("copy.t", "0s")
    tables = pipe.worker.get("/v1/pipelines/shop").body["tables"]
    assert [(table["state"], table["content"]) for table in tables] == [("out_of_date", "wrong"), ("streaming", "right")]
    assert health(pipe.worker, "lake")["health"] == "DEGRADED"

    pg.sql("UPDATE copy.t SET code = '7'")
    report = wait_for_report(pipe, "lake", "rows_skipped")
    run_remedy(pipe.daemon, report, 0)
    run_remedy(pipe.daemon, report, 1)
    expect_health(pipe.worker, "lake", "HEALTHY")
    pipe.expect("t", "id, code", [(1, 7)])


@pytest.mark.slow
def test_a_damaged_file_is_a_cause_until_it_is_put_back(daemons, pg):
    pg.sql("CREATE SCHEMA copy; CREATE TABLE copy.t (id int PRIMARY KEY); INSERT INTO copy.t VALUES (1)")
    lake = Lake(daemons(), pg)
    lake.wait()
    path = next(lake.node.directory.glob("lake/shop.copy.t/*.parquet"))
    content = path.read_bytes()

    path.write_bytes(content[:-9])
    assert path.name in cli(lake.node, "verify", "lake").stdout
    expect_health(lake.rest, "lake", "DEGRADED")
    assert problems(lake.rest, "lake", "target_unreadable")

    path.write_bytes(content)
    verify(lake.node, EQUAL)
    expect_health(lake.rest, "lake", "HEALTHY")


@pytest.mark.slow
def test_compaction_reports_a_missing_file_without_a_verification(daemons, shop):
    def is_reported():
        shop.sql("UPDATE t SET code = 'new' WHERE id = 1")
        return bool(problems(history.worker, "lake", "data_file_missing"))

    history = History(daemons(), shop)
    lose_first_file(history, shop)
    eventually(is_reported, True, history.worker)

    run_remedy(history.daemon, wait_for_report(history, "lake", "data_file_missing"), 0)
    expect_health(history.worker, "lake", "HEALTHY")
    history.expect("id, code", [(1, "new"), (2, "20")])


@pytest.mark.slow
@pytest.mark.parametrize("key", ["PRIMARY KEY", ""])
def test_a_difference_that_no_moved_file_explains_is_a_cause(daemons, pg, key):
    pg.sql(f"""CREATE SCHEMA copy; CREATE TYPE state AS ENUM ('old'); CREATE TABLE copy.t (id int {key}, v state);
               ALTER TABLE copy.t REPLICA IDENTITY FULL; INSERT INTO copy.t VALUES (1, 'old')""")
    pipe = Pipeline(daemons(), pg, sink=MANUAL_FILES)
    pipe.expect("t", "id, v", [(1, "old")])

    pg.sql("ALTER TYPE state RENAME VALUE 'old' TO 'new'")
    eventually(pipe.changed_tables, {"t"}, pipe.worker)
    verify(pipe.daemon, DIFFERENT)
    assert "target_differs" in health(pipe.worker, "lake")["cause_kinds"]

    run_remedy(pipe.daemon, wait_for_report(pipe, "lake", "target_differs"), 0)
    expect_health(pipe.worker, "lake", "HEALTHY")
    pipe.expect("t", "id, v", [(1, "new")])


@pytest.mark.slow
def test_records_that_expire_during_a_pause_are_reported_before_it_ends(daemons, pg):
    def end_offset():
        return pipe.worker.get("/v1/topics/shop.copy.t").body["partitions"][0]["end"]

    pg.sql("CREATE SCHEMA copy; CREATE TABLE copy.t (id int PRIMARY KEY); INSERT INTO copy.t VALUES (1)")
    pipe = Pipeline(daemons([RETENTION]), pg)
    pipe.expect("t", "id", [(1,)])
    verify(pipe.daemon, EQUAL)
    assert cli(pipe.daemon, "connectors", "pause", "lake").returncode == 0

    before = end_offset()
    pg.sql("INSERT INTO copy.t VALUES (2)")
    eventually(lambda: end_offset() > before + 1, True, pipe.worker)
    expire(pipe.daemon, "shop.copy.t")

    report = wait_for_report(pipe, "lake", "unread_records_deleted")
    assert "were deleted" in cli(pipe.daemon, "why").stdout
    assert "were deleted" in cli(pipe.daemon, "pipelines", "show", "shop").stdout

    run_remedy(pipe.daemon, report, 0)
    pipe.expect("t", "id", [(1,), (2,)])
    expect_health(pipe.worker, "lake", "HEALTHY")
