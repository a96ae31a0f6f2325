"""With `preset=changes`, one table's problem never stops the other tables."""
import contextlib
import subprocess

import duckdb
import pytest

from fixtures import waiting
from fixtures.changes.change_files import current_rows, eventually
from fixtures.changes.configs import create, database, pg, source  # noqa: F401
from fixtures.changes.pipeline import Pipeline, cli
from fixtures.changes.repairs import changes, wait_until_complete
from fixtures.changes.verification import EQUAL, verify
from fixtures.databases import postgres
from fixtures.worker.health import health, problems

INCONCLUSIVE = 1
OTHER = "CREATE TABLE copy.other (id int PRIMARY KEY); INSERT INTO copy.other VALUES (1);"


def is_postgres(server):
    return isinstance(server, postgres.Server)


def verdicts(tables):
    return {name: table["verdict"] for name, table in tables.items()}


@contextlib.contextmanager
def locked(server, *tables):
    """Holds exclusive locks on tables of the schema `copy`."""
    if is_postgres(server):
        client = [f"{postgres.BIN}/psql", "-XAtq", "-h127.0.0.1", f"-p{server.port}", "-Upostgres"]
        statement = "BEGIN; LOCK " + ", ".join(f"copy.{table}" for table in tables)
    else:
        client = ["mariadb", "--no-defaults", "-h127.0.0.1", f"-P{server.port}", "-uroot", "-NB", "--unbuffered"]
        statement = "LOCK TABLES " + ", ".join(f"copy.{table} WRITE" for table in tables)

    with subprocess.Popen(client, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as session:
        session.stdin.write(f"{statement}; SELECT 'locked';\n")
        session.stdin.flush()
        assert session.stdout.readline() == "locked\n"
        yield


def test_a_row_that_cannot_be_sent_is_reported_and_repaired_once_it_fits(daemons, database):  # noqa: F811
    binary, value = ("bytea", "repeat('x', {})::bytea") if is_postgres(database) else ("longblob", "repeat('x', {})")
    database.sql(f"{OTHER} CREATE TABLE copy.uploads (id int PRIMARY KEY, content {binary}); INSERT INTO copy.uploads VALUES (1, 'a')")
    limits = {"topic.creation.default.max.message.bytes": "100000"} | ({"max.value.bytes": "150000"} if is_postgres(database) else {})
    pipe = Pipeline(daemons(), database, **limits)
    pipe.expect("uploads", "id", [(1,)])

    # The first has more hexadecimal digits than the value's limit, the second exceeds the topic's, and the third both.
    for key, size in [(2, 80_000), (3, 120_000), (4, 200_000)]:
        database.sql(f"INSERT INTO copy.uploads VALUES ({key}, {value.format(size)})")
    database.sql("INSERT INTO copy.uploads VALUES (5, 'b'); INSERT INTO copy.other VALUES (2)")
    pipe.expect("other", "id", [(1,), (2,)])
    pipe.expect("uploads", "id", [(1,), (2,), (5,)])
    waiting.wait_for_health(pipe.worker, "lake", "DEGRADED")
    eventually(lambda: "max.message.bytes" in cli(pipe.daemon, "why").stdout, True, pipe.worker)
    assert verdicts(verify(pipe.daemon, EQUAL, "--table", "other")) == {"other": "equal"}

    # A read would fail on those rows, so nothing is truncated.
    resync = cli(pipe.daemon, "resync", "shop", "uploads", "--yes")
    assert resync.returncode == 1
    assert "max.message.bytes" in resync.stdout + resync.stderr
    database.sql("INSERT INTO copy.uploads VALUES (6, 'b')")
    pipe.expect("uploads", "id", [(1,), (2,), (5,), (6,)])
    assert ("t",) not in changes(pipe, "uploads", "__op")

    database.sql("UPDATE copy.uploads SET content = 'c' WHERE id = 3; DELETE FROM copy.uploads WHERE id = 4")
    pipe.expect("uploads", "id, octet_length(content)", [(1, 1), (2, 80_000), (3, 1), (5, 1), (6, 1)])
    waiting.wait_for_health(pipe.worker, "lake")


def test_a_table_with_hidden_rows_keeps_its_copy_and_is_read_after_the_grant(daemons, pg):  # noqa: F811
    pg.sql(f"""CREATE SCHEMA copy; {OTHER} CREATE TABLE copy.t (id int PRIMARY KEY); INSERT INTO copy.t VALUES (1), (2);
               CREATE ROLE reader LOGIN REPLICATION; GRANT USAGE ON SCHEMA copy TO reader; GRANT SELECT ON copy.t, copy.other TO reader;
               ALTER TABLE copy.t ENABLE ROW LEVEL SECURITY; CREATE POLICY every ON copy.t USING (true);
               CREATE PUBLICATION own FOR TABLE copy.t, copy.other WITH (publish_via_partition_root = true)""")
    pipe = Pipeline(daemons(), pg, **{"database.user": "reader", "publication.name": "own", "publication.autocreate.mode": "disabled"})
    pipe.expect("t", "id", [(1,), (2,)])

    pg.sql("ALTER POLICY every ON copy.t USING (id = 2)")
    resync = cli(pipe.daemon, "resync", "shop", "t", "--yes")
    assert resync.returncode == 1
    assert "BYPASSRLS" in resync.stdout + resync.stderr
    pg.sql("INSERT INTO copy.t VALUES (3); INSERT INTO copy.other VALUES (2)")
    pipe.expect("t", "id", [(1,), (2,), (3,)])
    pipe.expect("other", "id", [(1,), (2,)])

    pg.sql("ALTER ROLE reader BYPASSRLS")
    eventually(lambda: changes(pipe, "t", "__op")[3:], [("t",), ("r",), ("r",), ("r",)], pipe.worker)


def test_a_large_value_of_a_deleted_row_is_a_placeholder_in_typed_lists(daemons, pg):  # noqa: F811
    pg.sql("""CREATE SCHEMA copy; CREATE TABLE copy.t (id int PRIMARY KEY, state text, ids uuid[], seen timestamptz[], rates numeric[]);
              INSERT INTO copy.t SELECT 1, 'new', array_agg(gen_random_uuid()), array_agg(to_timestamp(random() * 1e9)),
                array_agg(round(random()::numeric, 15)) FROM generate_series(1, 900);
              INSERT INTO copy.t VALUES (2)""")
    pipe = Pipeline(daemons(), pg)
    history = {"connector.class": "IcebergSink", "preset": "changes", "topics.regex": "shop.*", "iceberg.catalog.warehouse": "history"}
    create(pipe.daemon, history=history)
    pipe.expect("t", "id", [(1,), (2,)])

    pg.sql("BEGIN; UPDATE copy.t SET state = 'done' WHERE id = 1; DELETE FROM copy.t WHERE id = 1; COMMIT")

    pipe.expect("t", "id", [(2,)])
    assert verdicts(verify(pipe.daemon, EQUAL, sink="history")) == {"t": "equal"}
    lengths = "len(ids), len(seen), len(rates)"
    assert changes(pipe, "t", f"__op, {lengths}")[2] == ("u", 28, 28, 28)


def test_names_that_a_topic_cannot_distinguish_keep_their_own_folders(daemons, database):  # noqa: F811
    def run(statements):
        database.sql(statements if is_postgres(database) else f"SET NAMES utf8mb4; {statements}")

    run("CREATE TABLE copy.顧客 (id int PRIMARY KEY); INSERT INTO copy.顧客 VALUES (1)")
    run("CREATE SCHEMA copy_a; CREATE TABLE copy_a.b (id int PRIMARY KEY); INSERT INTO copy_a.b VALUES (5)")
    pipe = Pipeline(daemons(), database)
    pipe.expect("__", "id", [(1,)])
    eventually(lambda: current_rows(pipe.daemon.directory / "out/shop.copy_a.b", "id"), [(5,)], pipe.worker)
    run("CREATE TABLE copy.注文 (id int PRIMARY KEY); INSERT INTO copy.注文 VALUES (2)")
    pipe.expect("___2", "id", [(2,)])

    # After a reset, the table that comes first in the catalog must not take the other's folder. Nor may it get a topic that
    # differs from an existing one only in a dot and an underscore.
    pipe.stop()
    run("CREATE TABLE copy.a_b (id int PRIMARY KEY); INSERT INTO copy.a_b VALUES (6)")
    assert pipe.worker.call("DELETE", "/connectors/shop/offsets").status == 200
    pipe.resume()
    run("INSERT INTO copy.注文 VALUES (3); INSERT INTO copy.顧客 VALUES (4)")

    pipe.expect("___2", "id", [(2,), (3,)])
    pipe.expect("__", "id", [(1,), (4,)])
    pipe.expect("a_b_00b66b7c", "id", [(6,)])
    assert verdicts(verify(pipe.daemon, EQUAL)) == dict.fromkeys(["__", "___2", "a_b_00b66b7c", "b"], "equal")
    assert problems(pipe.worker, "shop", "shared_topic") == []


@pytest.mark.slow
def test_a_sinks_only_table_stops_alone_and_resumes_by_itself(daemons, database):  # noqa: F811
    database.sql("CREATE TABLE copy.blocked (id int PRIMARY KEY); INSERT INTO copy.blocked VALUES (1)")
    daemon = daemons()
    (daemon.directory / "out").mkdir()
    obstacle = daemon.directory / "out/shop.copy.blocked"
    obstacle.touch()
    pipe = Pipeline(daemon, database)
    waiting.wait_for_health(pipe.worker, "lake", "STALLED", where=lambda found: "table_stopped" in waiting.kinds(found))

    database.sql(f"{OTHER} INSERT INTO copy.blocked VALUES (2)")
    pipe.expect("other", "id", [(1,)])
    assert verdicts(verify(daemon, INCONCLUSIVE)) == {"blocked": "inconclusive", "other": "equal"}
    assert health(pipe.worker, "lake")["health"] == "DEGRADED"

    obstacle.unlink()
    pipe.expect("blocked", "id", [(1,), (2,)])
    waiting.wait_for_health(pipe.worker, "lake")


@pytest.mark.slow
def test_a_folder_with_foreign_files_holds_up_no_other(daemons, pg):  # noqa: F811
    pg.sql(f"CREATE SCHEMA copy; {OTHER}")
    pipe = Pipeline(daemons(), pg)
    pipe.expect("other", "id", [(1,)])
    verify(pipe.daemon, EQUAL)
    foreign = pipe.directory("t") / "shop.copy.t+0+0000000000.snappy.parquet"
    foreign.parent.mkdir()
    duckdb.sql("SELECT 7 AS id").write_parquet(str(foreign))

    pg.sql("CREATE TABLE copy.t (id int PRIMARY KEY); INSERT INTO copy.t VALUES (1)")
    eventually(lambda: len(problems(pipe.worker, "lake", "target_mismatch")), 1, pipe.worker)
    pg.sql("INSERT INTO copy.other VALUES (2)")
    pipe.expect("other", "id", [(1,), (2,)])

    foreign.unlink()
    pipe.expect("t", "id", [(1,)])
    waiting.wait_for_health(pipe.worker, "lake")


@pytest.mark.slow
@pytest.mark.parametrize("database", ["mariadb"], indirect=True)
def test_changes_that_the_binlog_lacks_are_repaired(daemons, database):  # noqa: F811
    database.sql(f"{OTHER} CREATE TABLE copy.t (id int PRIMARY KEY, a int, b int); INSERT INTO copy.t VALUES (1, 1, 1)")
    pipe = Pipeline(daemons(), database)
    pipe.expect("t", "id", [(1,)])

    database.sql("SET binlog_format = STATEMENT; UPDATE copy.t SET a = 2")
    pipe.expect("t", "a, b", [(2, 1)])
    database.sql("SET binlog_row_image = MINIMAL; UPDATE copy.t SET b = 2; INSERT INTO copy.other VALUES (2)")

    pipe.expect("other", "id", [(1,), (2,)])
    pipe.expect("t", "a, b", [(2, 2)])


@pytest.mark.slow
@pytest.mark.parametrize("database", ["mariadb"], indirect=True)
def test_tables_that_are_locked_at_the_first_start_hold_up_no_other(daemons, database):  # noqa: F811
    database.sql(f"""CREATE TABLE copy.a (id int PRIMARY KEY); CREATE TABLE copy.bag (id int); {OTHER}
                     INSERT INTO copy.a VALUES (1); INSERT INTO copy.bag VALUES (1)""")
    daemon = daemons()

    with locked(database, "a", "bag"):
        pipe = Pipeline(daemon, database)
        pipe.expect("other", "id", [(1,)])
        database.sql("INSERT INTO copy.other VALUES (2); CREATE TABLE copy.late (id int PRIMARY KEY); INSERT INTO copy.late VALUES (1)")
        pipe.expect("other", "id", [(1,), (2,)])
        pipe.expect("late", "id", [(1,)])

    pipe.expect("a", "id", [(1,)])
    assert set(verdicts(verify(daemon, EQUAL))) == {"a", "bag", "late", "other"}


@pytest.mark.slow
def test_a_table_that_is_locked_during_a_backlog_holds_up_no_other(daemons, database):  # noqa: F811
    large = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 900) n)" if is_postgres(database) else "repeat('x', 28800)"
    database.sql(f"""{OTHER} CREATE TABLE copy.t (id int PRIMARY KEY, n int DEFAULT 1, body text, twice int GENERATED ALWAYS AS (n * 2) STORED);
                     INSERT INTO copy.t (id, body) VALUES (1, {large})""")
    pipe = Pipeline(daemons(), database)
    pipe.expect("t", "id", [(1,)])
    pipe.stop()
    database.sql("UPDATE copy.t SET n = 2; INSERT INTO copy.other VALUES (2)")

    with locked(database, "t"):
        pipe.resume()
        pipe.expect("other", "id", [(1,), (2,)])
        assert verdicts(verify(pipe.daemon, EQUAL, "--table", "other")) == {"other": "equal"}

    pipe.expect("t", "twice, length(body)", [(4, 28800)])
    waiting.wait_for_health(pipe.worker, "lake")


def test_a_slow_scan_hides_no_migration_of_a_new_table(daemons, pg):  # noqa: F811
    busy = [f"busy_{number}" for number in range(5)]
    pg.sql(f"CREATE SCHEMA copy; {OTHER}" + "".join(f"CREATE TABLE copy.{name} (id int PRIMARY KEY, spare int);" for name in busy))
    pipe = Pipeline(daemons(), pg)
    pipe.expect("other", "id", [(1,)])

    # The scan waits for each lock when it probes these tables for rows, so a long pause follows it.
    pg.sql("".join(f"ALTER TABLE copy.{name} DROP spare;" for name in busy))
    with locked(pg, *busy):
        eventually(lambda: '"former"' in pipe.worker.get("/connectors/shop/offsets").text, True, pipe.worker)

    pg.sql("CREATE TABLE copy.t (id int PRIMARY KEY); INSERT INTO copy.t VALUES (1)")
    pipe.expect("t", "id", [(1,)])

    pg.sql("ALTER TABLE copy.t ADD n int DEFAULT 7")
    pipe.expect("t", "*", [(1, 7)])


@pytest.mark.parametrize("database", ["mariadb"], indirect=True)
def test_a_table_that_is_migrated_before_its_first_scan_is_read_again(daemons, database):  # noqa: F811
    database.sql(OTHER)
    pipe = Pipeline(daemons(), database)
    pipe.expect("other", "id", [(1,)])

    database.sql("""CREATE TABLE copy.t (id int PRIMARY KEY); INSERT INTO copy.t VALUES (1); ALTER TABLE copy.t ADD n int DEFAULT 7;
                    CREATE TABLE copy.u (id int PRIMARY KEY); INSERT INTO copy.u VALUES (1); ALTER TABLE copy.u CHANGE id n int""")
    pipe.expect("t", "*", [(1, 7)])

    # The files keep the first name of the renamed key, and the view has the present one.
    pipe.expect("u", "*", [(1,)])
    wait_until_complete(pipe)
    with duckdb.connect() as sql:
        sql.execute(cli(pipe.daemon, "pipelines", "sql", "shop").stdout)
        assert sql.sql("FROM u").to_arrow_table().to_pylist() == [{"n": 1}]
