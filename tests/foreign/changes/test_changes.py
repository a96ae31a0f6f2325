"""`preset=changes`: from PostgreSQL and MariaDB to a directory and to S3, where the guide's query finds each table's current rows."""
import datetime
import decimal
import io
import json
import subprocess
import time
import uuid

import duckdb
import fastavro
import pytest

from fixtures import connect, levada
from fixtures.changes.change_files import current_rows, download, eventually
from fixtures.changes.configs import FILES, MANUAL_FILES, SINK, create, database, pg, source  # noqa: F401
from fixtures.databases import postgres
from fixtures.stores.moto_s3 import bucket, store  # noqa: F401


def test_files_and_objects_equal_the_tables_through_kill9(daemons, database, store, bucket, tmp_path):  # noqa: F811
    def insert(ids):
        rows = ", ".join(f"({n}, {n}.50, {'NULL' if n % 2 else 'DEFAULT'})" for n in ids)
        database.sql(f"INSERT INTO copy.orders (id, price, note) VALUES {rows}")

    def check(table="orders", columns="id, price, note", present=None):
        text, topic = f"concat_ws('|', {columns})", f"shop.copy.{table}"
        expected = [(row,) for row in database.sql(f"SELECT concat_ws('|', {present or columns}) FROM copy.{table} ORDER BY id").splitlines()]
        eventually(lambda: current_rows(lake / topic, text), expected, worker)
        eventually(lambda: current_rows(download(store, bucket, objects) / topic, text), expected, worker)

    database.sql("CREATE TABLE copy.orders (id int PRIMARY KEY, price numeric(10, 2) NOT NULL, note varchar(9) DEFAULT 'none')")
    insert(range(1, 500))
    daemon, lake, objects, began = daemons(), tmp_path / "missing/lake", tmp_path / "objects", time.time()
    s3 = {"connector.class": "S3Sink", "s3.bucket.name": bucket, "store.url": store.meta.endpoint_url, "aws.access.key.id": "key",
          "aws.secret.access.key": "secret"}
    chatty = {"heartbeat.interval.ms": "500", "provide.transaction.metadata": "true"}
    worker = create(daemon, shop=source(database, **chatty), lake=FILES | {"path": str(lake)}, bucket=FILES | s3)
    check()
    assert worker.get("/v1/connectors/lake/definition").body["preset_defaults"]["format.class"] == "ParquetFormat"

    database.sql("UPDATE copy.orders SET note = NULL WHERE id < 50 AND note IS NOT NULL; UPDATE copy.orders SET id = -id WHERE id % 7 = 0; "
                 "DELETE FROM copy.orders WHERE id % 5 = 0")
    time.sleep(0.3)
    daemon.kill9()
    insert([5, 7])
    daemon.start()
    check()

    # In the other order, the catalog could not tell the truncation from a rewrite that has filled the column.
    database.sql("ALTER TABLE copy.orders ADD rating int; UPDATE copy.orders SET rating = 4 WHERE id = 2")
    check(columns="id, price, note, rating")

    # The files keep a column's first name, also after a truncation.
    database.sql("ALTER TABLE copy.orders RENAME COLUMN rating TO stars; UPDATE copy.orders SET stars = 5 WHERE id = 2")
    check(columns="id, rating", present="id, stars")

    database.sql("TRUNCATE copy.orders")
    insert([2, 3, 900])
    database.sql("CREATE TABLE copy.later (id int PRIMARY KEY); INSERT INTO copy.later VALUES (1), (2)")
    check(columns="id, price, note, rating", present="id, price, note, stars")
    check("later", "id")

    for directory in (lake, objects):
        assert sorted(path.name for path in directory.glob("*shop*")) == ["shop.copy.later", "shop.copy.orders"]
        changes = duckdb.read_parquet(f"{directory}/shop.copy.orders/*.parquet", union_by_name=True)
        assert changes.columns == ["id", "price", "note", "__op", "__commit_time", "__offset", "rating"]
        assert dict(changes.aggregate("__op, count(*)").fetchall()) == {"r": 499, "u": 26, "d": 71 + 99, "c": 71 + 2 + 3, "t": 1}
        [(first, last)] = changes.aggregate("epoch(min(__commit_time)), epoch(max(__commit_time))").fetchall()
        assert int(began) <= first <= last <= time.time()
    for name in ("shop", "lake", "bucket"):
        eventually(lambda name=name: worker.get(f"/v1/connectors/{name}/health").body["findings"], [], worker)


@pytest.mark.slow
def test_a_resync_corrects_the_files_after_migrations_without_events(daemons, database):  # noqa: F811
    def cli(*arguments):
        return subprocess.run([levada.BINARY, *arguments, "--url", daemon.rest_url], capture_output=True, text=True, check=False, timeout=120)

    if isinstance(database, postgres.Server):
        parts = "; CREATE TABLE copy.a PARTITION OF copy.t FOR VALUES IN (1); CREATE TABLE copy.b PARTITION OF copy.t FOR VALUES IN (2)"
        drop = "DROP TABLE copy.b"
    else:
        parts, drop = "(PARTITION a VALUES IN (1), PARTITION b VALUES IN (2))", "ALTER TABLE copy.t DROP PARTITION b"
    database.sql(f"CREATE TABLE copy.t (id int PRIMARY KEY) PARTITION BY LIST (id) {parts}; INSERT INTO copy.t VALUES (1), (2)")
    daemon = daemons()
    worker, out = create(daemon, shop=source(database), lake=MANUAL_FILES | {"path": "out"}), daemon.directory / "out/shop.copy.t"
    eventually(lambda: current_rows(out, "id"), [(1,), (2,)], worker)
    database.sql(f"{drop}; ALTER TABLE copy.t ADD n int DEFAULT 7")
    eventually(lambda: "levada resync shop copy.t" in cli("why", "--all").stdout, True, worker)
    resync = cli("resync", "shop", "copy.t")
    assert resync.returncode == 0, resync
    eventually(lambda: current_rows(out, "id, n"), [(1, 7)], worker)


def test_every_format_keeps_types_names_and_large_values(daemons, pg, store, bucket, tmp_path):  # noqa: F811
    key, large = uuid.uuid4(), "x" * 9000
    pg.sql(f"""CREATE TABLE t (id int PRIMARY KEY, "unit price" numeric NOT NULL, "цена" int, "дата" date NOT NULL, __op text, partition int,
                               seen timestamptz NOT NULL, token uuid NOT NULL, doc jsonb NOT NULL, tags int[] NOT NULL, body text, secret text);
               ALTER TABLE t ALTER body SET STORAGE EXTERNAL;
               INSERT INTO t SELECT n, 10 / 4.0, 1, '2024-02-29', 'own', 9, '2024-02-29 12:00:00.000001Z', '{key}', '{{"a": 1}}', '{{1,NULL}}',
                                    '{large}', 's' FROM generate_series(1, 2) n""")
    daemon, topic = daemons(), "shop.public.t"
    hide = {"transforms": "hide", "transforms.hide.type": "ReplaceField$Value", "transforms.hide.exclude": "secret"}
    aiven = {"connector.class": "levada.AivenS3Sink", "aws.s3.bucket.name": bucket, "aws.s3.endpoint": store.meta.endpoint_url,
             "aws.access.key.id": "key", "aws.secret.access.key": "secret", "file.max.age.ms": "300"}
    worker = create(daemon, shop=source(pg), parquet=FILES | hide | {"path": "out", "plugin.placement": "process"}, aiven=SINK | aiven,
                    json=FILES | {"path": "out", "format.class": "JsonFormat"}, avro=FILES | {"path": "out", "format.class": "AvroFormat"})
    out = daemon.directory / "out" / topic
    eventually(lambda: current_rows(out, "id"), [(1,), (2,)], worker)
    pg.sql('UPDATE t SET "цена" = NULL WHERE id = 1; DELETE FROM t WHERE id = 2')

    columns = '"unit price", "цена", "дата", __op_, partition, epoch_us(seen), token, doc, tags, body'
    row = (decimal.Decimal("2.5"), None, datetime.date(2024, 2, 29), "own", 9, 1709208000000001, key, '{"a": 1}', [1, None], large)
    eventually(lambda: current_rows(out, columns), [row], worker)
    assert "secret" not in duckdb.read_parquet(f"{out}/*.parquet").columns
    eventually(lambda: current_rows(download(store, bucket, tmp_path) / topic, columns), [row], worker)
    eventually(lambda: current_rows(out, '"unit price", "цена", body', "json"), [(2.5, None, large)], worker)
    line = json.loads(min(out.glob("*.json")).read_text().splitlines()[0])
    assert (line["seen"], line["doc"], line["__op"]) == ("2024-02-29T12:00:00.000001Z", {"a": 1}, "r")

    def avro_operations():
        return [row["__op"] for path in sorted(out.glob("*.avro")) for row in fastavro.reader(io.BytesIO(path.read_bytes()))]

    eventually(avro_operations, ["r", "r", "u", "d"], worker)


def test_validation_creates_nothing_and_names_the_wrong_key(rest, scratch):
    def rejected(**more):
        config = FILES | {"name": "n", "path": str(scratch / "a/b")} | more
        keys = connect.Connect(rest).put("/connector-plugins/DirectorySink/config/validate", config).body["configs"]
        return [key["value"]["name"] for key in keys if key["value"]["errors"]]

    (scratch / "file").touch()
    assert rejected() == [] and not (scratch / "a").exists()
    assert rejected(**{"path.create": "false"}) == rejected(path=str(scratch / "file/below")) == ["path"]
    assert rejected(**{"value.converter": connect.STRING}) == ["value.converter"]
    assert "preset" in rejected(preset="change")


@pytest.mark.parametrize("placement", ["dylib", "process"])
def test_a_library_that_declares_no_preset_gets_no_defaults(daemons, scratch, placement):
    release, out = levada.ROOT / "tests/released/bfcf2e75", scratch / "out.txt"
    subprocess.run(["cc", "-std=c11", "-shared", "-fPIC", "-I", release, "-o", scratch / "libold.so", release / "connector.c"], check=True, timeout=60)
    worker = connect.Connect(daemons([f"plugin.placement={placement}"], plugin_path=scratch).rest_url)
    # The worker's preset would reject a second partition.
    assert worker.call("POST", "/v1/topics", {"name": "counted", "partitions": 2}).status == 201
    for name, config in {"in": {"connector.class": "c.Count", "topic": "counted", "count": "5"},
                         "out": {"connector.class": "c.Lines", "topics": "counted", "file": str(out)}}.items():
        assert worker.create(name, config | {"preset": "changes", "value.converter": connect.STRING}).status == 201
        assert "preset_defaults" not in worker.get(f"/v1/connectors/{name}/definition").body
    eventually(lambda: out.exists() and len(out.read_text().splitlines()), 5, worker)
