"""`preset=changes` takes no row from a restored server unasked, however far that server's log has grown since."""

import pytest

from fixtures import connect
from fixtures.changes.change_files import eventually
from fixtures.changes.configs import database, pg, source  # noqa: F401
from fixtures.changes.pipeline import Pipeline, cli
from fixtures.changes.recovery import wait_for_report
from fixtures.databases import postgres
from fixtures.databases.restores import FILLER, ONLY_COPY, TABLE, copy_data, grow_log, restore
from fixtures.worker.health import problems


def expect_wait_until_resynchronized(pipe, cause, database_rows):
    def is_reported():
        return any(cause in report["diagnostic"]["message"] for report in problems(pipe.worker, "shop", "awaiting_resumption"))

    eventually(is_reported, True, pipe.worker)
    pipe.expect("t", "id, v", [(1, 2)])

    resync = cli(pipe.daemon, "resync", "shop", "--all", "--yes")
    assert resync.returncode == 0, resync.stdout + resync.stderr
    pipe.expect("t", "id, v", database_rows)


@pytest.mark.slow
def test_a_server_that_was_behind_is_not_trusted_once_it_has_passed_the_position(daemons, database):  # noqa: F811
    database.sql(f"{TABLE}; {FILLER}")
    pipe = Pipeline(daemons(), database, **ONLY_COPY)
    pipe.expect("t", "id, v", [(1, 1)])

    pipe.stop()
    database.stop()
    directories = copy_data(database, "backup")
    database.start()
    pipe.resume()
    database.sql("INSERT INTO outside.filler SELECT repeat('x', 1000) FROM copy.t; UPDATE copy.t SET v = 2")
    pipe.expect("t", "id, v", [(1, 2)])

    pipe.stop()
    database.stop()
    restore(*directories)
    database.start()
    pipe.resume()
    wait_for_report(pipe, "shop", "awaiting_resumption")

    # The next task has never seen the shorter log.
    pipe.stop()
    database.sql("INSERT INTO copy.t VALUES (3, 3)")
    grow_log(database)
    pipe.resume()
    expect_wait_until_resynchronized(pipe, "has grown past it", [(1, 1), (3, 3)])


@pytest.mark.parametrize("database", ["postgres", pytest.param("mariadb", marks=pytest.mark.slow)], indirect=True)
def test_a_source_without_a_preset_remembers_a_restored_server(daemons, database):  # noqa: F811
    def stop():
        worker.put("/connectors/shop/stop")
        worker.wait_for_states("shop", "STOPPED")

    def expect(route, text):
        eventually(lambda: text in worker.get(f"/connectors/shop/{route}").text, True, worker)

    def stream(table):
        database.sql(f"CREATE TABLE copy.{table} (id int PRIMARY KEY); INSERT INTO copy.{table} VALUES (1)")
        expect("topics", f"shop.copy.{table}")

    database.sql(f"{TABLE}; {FILLER}")
    own = {"publication.autocreate.mode": "all_tables"} if isinstance(database, postgres.Server) else {"database.server.id": "7001"}
    config = source(database, **ONLY_COPY, **own)
    del config["preset"]
    worker = connect.Connect(daemons().rest_url)
    response = worker.create("shop", config)
    assert response.status == 201, response
    expect("topics", "shop.copy.t")
    stream("kept")

    stop()
    database.stop()
    backup = copy_data(database, "backup")
    database.start()
    worker.put("/connectors/shop/resume")
    stream("lost")

    stop()
    database.stop()
    restore(*backup)
    database.start()
    worker.put("/connectors/shop/resume")
    expect("status", "when_needed")

    stop()
    grow_log(database)
    worker.put("/connectors/shop/resume")
    expect("status", "has grown past it")

    worker.put("/connectors/shop/config", config | {"snapshot.mode": "when_needed"})
    stream("later")


@pytest.mark.slow
@pytest.mark.parametrize("has_slot", [True, False])
def test_a_disk_snapshot_is_recognized_although_its_log_has_passed_the_position(daemons, pg, has_slot):  # noqa: F811
    pg.sql(f"CREATE SCHEMA copy; {TABLE}; {FILLER}")
    pipe = Pipeline(daemons(), pg, **ONLY_COPY)
    pipe.expect("t", "id, v", [(1, 1)])

    # The crash alone is no reason to wait.
    pg.kill9()
    directories = copy_data(pg, "backup")
    pg.start()
    pg.sql("UPDATE copy.t SET v = 2")
    pipe.expect("t", "id, v", [(1, 2)])

    pipe.stop()
    pg.stop()
    restore(*directories)
    pg.start()
    if not has_slot:
        pg.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
    grow_log(pg)
    pipe.resume()

    expect_wait_until_resynchronized(pipe, "has grown past it", [(1, 1)])


def test_a_database_that_is_restored_from_a_dump_replaces_no_row(daemons, pg):  # noqa: F811
    def create_database(other):
        pg.sql("CREATE DATABASE shop")
        pg.sql(f"CREATE SCHEMA copy; {TABLE}", "shop")
        pg.sql(f"CREATE TABLE copy.{other} (id int PRIMARY KEY); INSERT INTO copy.{other} VALUES (7)", "shop")

    create_database("late")
    pg.sql("UPDATE copy.t SET v = 2", "shop")
    pipe = Pipeline(daemons(), pg, **{"database.dbname": "shop"})
    pipe.expect("t", "id, v", [(1, 2)])

    pipe.stop()
    eventually(lambda: pg.sql("SELECT active FROM pg_replication_slots"), "f", pipe.worker)
    pg.sql("DROP DATABASE shop WITH (FORCE)")
    create_database("returned")
    pipe.resume()

    # The command skips the table that the dump lacks, and reads the one that only the dump has.
    expect_wait_until_resynchronized(pipe, "another database", [(1, 1)])
    pipe.expect("returned", "id", [(7,)])


@pytest.mark.slow
def test_the_original_server_continues_once_the_stored_mismatch_is_deleted(daemons, database):  # noqa: F811
    def mismatches():
        offsets = pipe.worker.get("/connectors/shop/offsets").body["offsets"]
        return [one | {"offset": None} for one in offsets if "levada_mismatch" in one["partition"]]

    def switch(name, to=None):
        pipe.stop()
        database.stop()
        copy = copy_data(database, name)
        if to:
            restore(*to)
        database.start()
        return copy

    database.sql(f"{TABLE}; {FILLER}")
    pipe = Pipeline(daemons(), database, **ONLY_COPY)
    pipe.expect("t", "id, v", [(1, 1)])

    backup = switch("backup")
    pipe.resume()
    grow_log(database)
    database.sql("UPDATE copy.t SET v = 2")
    pipe.expect("t", "id, v", [(1, 2)])

    original = switch("original", to=backup)
    pipe.resume()
    eventually(lambda: len(mismatches()), 1, pipe.worker)

    switch("abandoned", to=original)
    assert pipe.worker.call("PATCH", "/connectors/shop/offsets", {"offsets": mismatches()}).status == 200
    pipe.resume()
    database.sql("UPDATE copy.t SET v = 3")
    pipe.expect("t", "id, v", [(1, 3)])
