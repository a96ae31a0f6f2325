"""Change logs after a lifecycle rule has removed files, and after retention has emptied their topics."""
import pathlib
from typing import Any

import confluent_kafka
import duckdb
import pytest

from fixtures import levada
from fixtures.changes.announcements import events
from fixtures.changes.change_files import eventually
from fixtures.changes.comparison import ROWS, create_tables
from fixtures.changes.configs import FILES, SINK, create, database, pg, source  # noqa: F401
from fixtures.changes.history import HISTORY
from fixtures.changes.pipeline import Pipeline, cli
from fixtures.changes.repairs import RETENTION, expire, wait_until_complete
from fixtures.changes.verification import DIFFERENT, EQUAL, verify
from fixtures.databases import postgres
from fixtures.releases import releases
from fixtures.stores.moto_s3 import bucket, store  # noqa: F401

WAREHOUSE = HISTORY | {"iceberg.catalog.warehouse": "history"}


def count(pipe: Pipeline, condition: str = "true") -> int:
    with duckdb.connect() as sql:
        sql.execute(pipe.worker.get("/v1/connectors/lake/sql").body["sql"])
        return len(sql.sql(f"FROM t WHERE {condition}").fetchall())


def problems(pipe: Pipeline, sink: str) -> list[Any]:
    return [one["diagnostic"] for one in pipe.worker.get(f"/v1/connectors/{sink}/health").body["problems"]]


def test_a_view_fails_while_a_file_is_missing(daemons: Any, pg: postgres.Server, tmp_path: pathlib.Path) -> None:  # noqa: F811
    pg.sql("CREATE SCHEMA copy")
    create_tables(pg, "t")
    pipe = Pipeline(daemons(), pg)
    for key in range(2):
        pg.sql(f"UPDATE copy.t SET n = -1 WHERE id = {key}")
        wait_until_complete(pipe)

    files = sorted(pipe.directory("t").iterdir())
    for file in files:
        moved = file.rename(tmp_path / "moved")
        with pytest.raises(duckdb.Error, match="was moved or deleted"):
            count(pipe, "id = 99")
        moved.rename(file)
    assert count(pipe) == ROWS

    # An error in the script itself would take the other tables' views with it.
    away = pipe.directory("t").rename(tmp_path / "away")
    with duckdb.connect() as sql:
        sql.execute(pipe.worker.get("/v1/connectors/lake/sql").body["sql"])
        with pytest.raises(duckdb.Error, match="its folder has no files"):
            sql.execute("SELECT count(*) FROM t").fetchall()
    away.rename(pipe.directory("t"))

    merged = pipe.directory("t") / "merged.parquet"
    duckdb.read_parquet([str(file) for file in files[:-1]]).write_parquet(str(merged))
    for file in files[:-1]:
        file.unlink()
    assert count(pipe) == ROWS

    merged.unlink()
    assert problems(pipe, "lake") == []
    assert verify(pipe.daemon, DIFFERENT)["t"]["completeness"] == "lacks_files"
    assert "levada resync" in cli(pipe.daemon, "verify", "lake").stderr
    eventually(lambda: "To get a working view again" in str(problems(pipe, "lake")), True, pipe.worker)

    assert cli(pipe.daemon, "resync", "shop", "copy.t").returncode == 0
    wait_until_complete(pipe)
    assert count(pipe) == ROWS


def test_a_new_sink_has_a_gap_only_where_records_expired_unread(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    def gaps(sink: str) -> set[str]:
        return {one["topic"] for one in problems(pipe, sink) if one["severity"] != "note"}

    def topics(sink: str) -> int:
        return len(pipe.worker.get(f"/connectors/{sink}/offsets").body["offsets"])

    pg.sql("CREATE SCHEMA copy")
    create_tables(pg, "t", "lost")
    pipe = Pipeline(daemons([RETENTION]), pg)
    create(pipe.daemon, history=WAREHOUSE)
    wait_until_complete(pipe)

    pg.sql("DELETE FROM copy.t WHERE id = 0")
    for sink in ("lake", "history"):
        wait_until_complete(pipe, sink)
        pipe.worker.delete(sink)

    pg.sql("UPDATE copy.lost SET n = -1")
    eventually(lambda: len(events(pipe.daemon.bootstrap, "shop.copy.lost")), 2 * ROWS, pipe.worker)
    for table in ("t", "lost"):
        expire(pipe.daemon, f"shop.copy.{table}")

    manual = {"resync.automatic": "false"}
    for sink, config in [("files", FILES | {"path": "out"}), ("tables", WAREHOUSE)]:
        assert pipe.worker.create(sink, config | manual).headers["Levada-Finding"].startswith("late_sink")
    eventually(lambda: (topics("files"), topics("tables")), (2, 2), pipe.worker)

    pg.sql("DELETE FROM copy.t WHERE id = 1")
    for sink in ("files", "tables"):
        eventually(lambda sink=sink: gaps(sink), {"shop.copy.lost"}, pipe.worker)
        assert verify(pipe.daemon, EQUAL, "--table", "copy.t", sink=sink)["t"]["completeness"] == "whole"


@pytest.mark.parametrize(("release", "rows"), [
    (None, 60),
    *(pytest.param("8539438d", rows, marks=[pytest.mark.long, pytest.mark.timeout(3600)]) for rows in (1, 60))])
def test_a_new_sink_continues_after_an_object_that_does_not_state_its_end(
        daemons: Any, pg: postgres.Server, store: Any, bucket: str, release: str | None, rows: int) -> None:  # noqa: F811
    def names() -> list[str]:
        return [one["Key"] for one in store.list_objects_v2(Bucket=bucket).get("Contents", [])]

    # Sixty rows need two parts.
    pg.sql(f"CREATE TABLE t (id int PRIMARY KEY, body text); INSERT INTO t SELECT n, repeat('x', 100000) FROM generate_series(1, {rows}) n")
    sink = SINK | {"connector.class": "S3Sink", "s3.bucket.name": bucket, "store.url": store.meta.endpoint_url, "s3.part.size": "5242880",
                   "aws.access.key.id": "key", "aws.secret.access.key": "secret", "format.class": "JsonFormat", "flush.size": str(rows),
                   "rotate.schedule.interval.ms": "86400000", "resync.automatic": "false"}
    node = daemons([RETENTION], binary=releases.binary(release, feature="postgres,s3") if release else levada.BINARY)
    worker = create(node, shop=source(pg), lake=sink)
    eventually(lambda: any(name.endswith(".json") for name in names()), True, worker)

    if release:
        verify(node, EQUAL)
        node.binary = levada.BINARY
        node.restart()
    eventually(lambda: any(name.endswith("/end") for name in names()), True, worker)

    worker.delete("lake")
    expire(node, "shop.public.t")
    assert worker.create("again", sink).status == 201
    pg.sql("DELETE FROM t WHERE id = 1")

    assert verify(node, EQUAL, sink="again")["t"]["target_rows"] == rows - 1
    assert worker.get("/v1/connectors/again/health").body["causes"] == []


@pytest.mark.slow
def test_an_expired_aborted_transaction_leaves_every_format_whole(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE SCHEMA copy")
    create_tables(pg, "t")
    pipe = Pipeline(daemons([RETENTION]), pg)
    by_field = {"path": "split", "partitioner.class": "FieldPartitioner", "partition.field.name": "__op"}
    others = {"lines": FILES | {"path": "out", "format.class": "JsonFormat"}, "split": FILES | by_field, "history": WAREHOUSE}
    create(pipe.daemon, **others)
    wait_until_complete(pipe)

    producer = confluent_kafka.Producer({"bootstrap.servers": pipe.daemon.bootstrap, "transactional.id": "crash"})
    producer.init_transactions()
    producer.begin_transaction()
    for _ in range(10):
        producer.produce("shop.copy.t", b"aborted")
    producer.flush()
    producer.abort_transaction()

    pg.sql("UPDATE copy.t SET id = -id WHERE id < 5")
    for sink in ("lake", *others):
        wait_until_complete(pipe, sink)
    expire(pipe.daemon, "shop.copy.t")

    for sink in ("lake", *others):
        assert verify(pipe.daemon, EQUAL, sink=sink)["t"]["completeness"] == "whole"


@pytest.mark.slow
def test_infinite_and_zero_dates_are_equal(daemons: Any, database: Any) -> None:  # noqa: F811
    if isinstance(database, postgres.Server):
        database.sql("""CREATE TABLE copy.t (id date PRIMARY KEY, a timestamp, b timestamptz, c timestamp(3), d date[], e interval);
                        INSERT INTO copy.t SELECT v, v, v, v, ARRAY[v], '1 day' FROM unnest('{infinity,-infinity}'::date[]) v""")
    else:
        database.sql("""SET sql_mode = '';
                        CREATE TABLE copy.t (id timestamp DEFAULT 0 PRIMARY KEY, a date NOT NULL, b datetime(3), c timestamp NULL, d date);
                        CREATE TABLE copy.k (id datetime PRIMARY KEY, y year);
                        INSERT INTO copy.t VALUES (0, 0, 0, 0, '2025-00-15'); INSERT INTO copy.k VALUES (0, 0), ('1970-01-01', 1970)""")
    pipe = Pipeline(daemons(), database)
    create(pipe.daemon, history=WAREHOUSE)

    for sink in ("lake", "history"):
        wait_until_complete(pipe, sink)
        done = cli(pipe.daemon, "verify", sink, "--show-values")
        assert done.returncode == EQUAL, done.stdout
        assert "not compared" not in done.stdout


@pytest.mark.slow
def test_nothing_is_reported_about_a_dropped_work_table(daemons: Any, database: Any) -> None:  # noqa: F811
    create_tables(database, "t", "work")
    pipe = Pipeline(daemons(), database)
    wait_until_complete(pipe)

    for file in pipe.directory("work").iterdir():
        file.unlink()
    database.sql("CREATE TABLE copy.brief (id int PRIMARY KEY); INSERT INTO copy.brief VALUES (1); DROP TABLE copy.brief")
    wait_until_complete(pipe)
    assert set(verify(pipe.daemon, DIFFERENT)) == {"t", "work"}
    eventually(lambda: len(problems(pipe, "lake")), 1, pipe.worker)

    database.sql("DROP TABLE copy.work")
    eventually(lambda: problems(pipe, "lake"), [], pipe.worker)
