"""`levada verify` on the files of `preset=changes`, in a directory and in a bucket."""
import concurrent.futures
import json
import os
import re
import shlex
import shutil
import time
import urllib.parse

import duckdb
import pyarrow.parquet
import pytest

from fixtures import levada
from fixtures.changes.change_files import current_rows, eventually
from fixtures.changes.configs import FILES, SINK, create, database, pg, source  # noqa: F401
from fixtures.changes.pipeline import cli
from fixtures.changes.verification import DIFFERENT, EQUAL, counts, verify, warehouse
from fixtures.databases import postgres
from fixtures.stores import iceberg_servers
from fixtures.stores.moto_s3 import bucket, store  # noqa: F401

# No timer closes a file, so a run ends only if the sink commits on demand.
LAKE = FILES | {"path": "lake", "rotate.schedule.interval.ms": "86400000"}
INCONCLUSIVE = 1


def start(daemon, server, **sinks):
    worker = create(daemon, shop=source(server), **sinks)
    eventually(lambda: bool(worker.get("/connectors/shop/topics").body["shop"]["topics"]), True, worker)
    return worker


def test_it_finds_the_rows_of_a_removed_file_and_repairs_them(daemons, database):  # noqa: F811
    database.sql("CREATE TABLE copy.t (note varchar(9), id int PRIMARY KEY); INSERT INTO copy.t VALUES ('a', 1), ('b', 2), ('c', 3)")
    daemon = daemons()
    worker = start(daemon, database, lake=LAKE)
    folder = daemon.directory / "lake/shop.copy.t"
    assert counts(verify(daemon, EQUAL)) == {"t": 3}

    first = set(folder.iterdir())
    database.sql("UPDATE copy.t SET note = 'new' WHERE id = 1; UPDATE copy.t SET id = 4 WHERE id = 2")
    verify(daemon, EQUAL)
    for path in set(folder.iterdir()) - first:
        path.unlink()

    table = verify(daemon, DIFFERENT, "--show-values")["t"]
    assert [(row["kind"], row["key"]["id"]) for row in table["rows"]] == [("missing", "4"), ("extra", "2"), ("different", "1")]
    assert table["rows"][2]["values"] == {"note": {"expected": "new", "actual": "a"}}
    assert "files may have been removed" in table["causes"][0]
    eventually(lambda: "view of such a table no longer works" in str(worker.get("/v1/connectors/lake/health").body["findings"]), True, worker)
    assert cli(daemon, "freshness", "lake", "--until", "now", "--wait", "100s").returncode == 0

    # The rows are right now, but the view still lacks its file.
    table = verify(daemon, DIFFERENT, "--repair", "--max-deletes", "1")["t"]
    assert table["differences"] == {}
    assert current_rows(folder, "id, note") == [(1, "new"), (3, "c"), (4, "b")]

    assert cli(daemon, *shlex.split(re.search("`levada (.*)`", table["causes"][0])[1])).returncode == 0
    verify(daemon, EQUAL)


def test_every_format_is_read_from_a_directory_and_a_bucket(daemons, pg, store, bucket):  # noqa: F811
    pg.sql("""CREATE TABLE t ("the id" int PRIMARY KEY, price numeric, seen timestamptz, day date, at time, raw bytea, doc jsonb,
                              token uuid, rates numeric[], secret text);
              INSERT INTO t SELECT n, n / 4.0, now(), current_date, '10:00:00.5', '\\x00ff', '{"a": 1.10}', gen_random_uuid(), '{1.5,NULL}', 's'
                FROM generate_series(1, 5) n""")
    credentials = {"aws.access.key.id": "key", "aws.secret.access.key": "secret"}
    sinks = {
        "avro": LAKE | {"format.class": "AvroFormat"},
        "lines": LAKE | {"format.class": "JsonFormat", "compression.type": "gzip", "path": "lines"},
        "daily": LAKE | {"path": "daily", "partitioner.class": "DailyPartitioner", "timestamp.extractor": "RecordField",
                         "timestamp.field": "seen", "transforms": "hide", "transforms.hide.type": "ReplaceField$Value",
                         "transforms.hide.exclude": "secret", "transforms.hide.renames": "the id:id"},
        "objects": SINK | credentials | {"connector.class": "S3Sink", "s3.bucket.name": bucket, "store.url": store.meta.endpoint_url,
                                         "topics.dir": "top"},
        "aiven": SINK | credentials | {"connector.class": "levada.AivenS3Sink", "aws.s3.bucket.name": bucket,
                                       "aws.s3.endpoint": store.meta.endpoint_url},
    }
    daemon = daemons()
    start(daemon, pg, **sinks)

    # The price is text from this row on.
    pg.sql("""UPDATE t SET price = 'NaN', doc = 'null' WHERE "the id" = 3; DELETE FROM t WHERE "the id" = 1""")
    for sink in sinks:
        assert counts(verify(daemon, EQUAL, "--show-values", sink=sink)) == {"t": 4}

    store.delete_object(Bucket=bucket, Key=store.list_objects_v2(Bucket=bucket, Prefix="top/shop")["Contents"][0]["Key"])
    assert verify(daemon, DIFFERENT, sink="objects")["t"]["differences"] == {"missing": 3}


def test_changes_count_once_and_only_after_the_last_truncation(daemons, pg):  # noqa: F811
    pg.sql("""CREATE TABLE keyed (id int PRIMARY KEY); CREATE TABLE empty (id int PRIMARY KEY);
              CREATE TABLE bag (id int); ALTER TABLE bag REPLICA IDENTITY FULL; INSERT INTO keyed VALUES (9); INSERT INTO bag VALUES (9)""")
    daemon = daemons()
    start(daemon, pg, lake=LAKE)
    pg.sql("""TRUNCATE keyed, bag; INSERT INTO keyed VALUES (1), (2); DELETE FROM keyed WHERE id = 1;
              INSERT INTO bag VALUES (1), (1), (2), (2), (3); UPDATE bag SET id = 4 WHERE id = 2; DELETE FROM bag WHERE id = 3""")
    expected = {"keyed": 1, "empty": 0, "bag": 4}
    assert counts(verify(daemon, EQUAL)) == expected

    # A user merges each table's files in reverse order, and leaves a copy.
    for folder in daemon.directory.glob("lake/shop.*"):
        files = list(folder.iterdir())
        duckdb.read_parquet(list(map(str, files)), union_by_name=True).order("__offset DESC").write_parquet(f"{folder}/merged.parquet")
        shutil.copy(folder / "merged.parquet", folder / "copy.parquet")
        for path in files:
            path.unlink()
    assert counts(verify(daemon, EQUAL)) == expected

    (daemon.directory / "lake/shop.public.keyed/copy.parquet").write_bytes(b"PAR1 cut off")
    shutil.rmtree(daemon.directory / "lake/shop.public.bag")
    tables = verify(daemon, DIFFERENT)
    assert tables["keyed"]["verdict"] == "inconclusive"
    assert "shop.public.keyed/copy.parquet" in tables["keyed"]["reason"]
    assert tables["bag"]["differences"] == {"missing": 4}

    remedy = cli(daemon, *shlex.split(re.search("`levada (.*)`", tables["bag"]["causes"][0])[1]))
    assert remedy.returncode == 0, remedy
    assert counts(verify(daemon, EQUAL, "--table", "bag")) == {"bag": 4}


def test_arrays_are_compared_and_an_uncaptured_table_gets_its_sources_remedy(daemons, pg):  # noqa: F811
    pg.sql(r"""CREATE TABLE t (id int PRIMARY KEY, tags text[], prices numeric[], flags bool[], seen timestamptz[]);
               INSERT INTO t VALUES (1, ARRAY['a,"b\', NULL, 'NULL', '', E'\u00e9\u0001\n'], '{1.50,NULL}', '{t}', ARRAY[now()])""")
    daemon = daemons()
    shop = source(pg, **{"replica.identity.autoset.keyless": "false"})
    worker = create(daemon, shop=shop, lake=LAKE, lines=LAKE | {"format.class": "JsonFormat", "path": "lines"})
    eventually(lambda: bool(worker.get("/connectors/shop/topics").body["shop"]["topics"]), True, worker)
    pg.sql("CREATE TABLE bag AS SELECT 1 AS n")
    eventually(lambda: "public.bag is not captured" in worker.get("/v1/connectors/shop/health").text, True, worker)

    for sink in ("lake", "lines"):
        tables = verify(daemon, DIFFERENT, "--repair", sink=sink)
        assert (tables["t"]["verdict"], tables["t"]["ignored_columns"]) == ("equal", [])

    [cause] = tables["bag"]["causes"]
    assert tables["bag"]["repair"]["sent"] == 0
    pg.sql(re.search("ALTER TABLE .*?;", cause)[0])
    eventually(lambda: cli(daemon, "verify", "lake").returncode, EQUAL, worker)


def test_the_last_rows_of_a_large_table_are_judged_like_its_first(daemons, database):  # noqa: F811
    """Only the first batches of a scan have events, and show what the pipeline does with their values."""
    is_postgres = isinstance(database, postgres.Server)
    numbers, moment = ("generate_series(1, 4000) seq", "timestamp") if is_postgres else ("copy.seq_1_to_4000", "datetime")
    database.sql(f"""CREATE TABLE copy.t (note text, id int PRIMARY KEY, seen {moment}(6));
                     INSERT INTO copy.t SELECT 'old', seq, '2024-01-31 10:00:00.5' FROM {numbers}""")
    daemon = daemons()
    worker = create(daemon, shop=source(database, **{"time.precision.mode": "connect"}), lake=LAKE)
    eventually(lambda: bool(worker.get("/connectors/shop/topics").body["shop"]["topics"]), True, worker)
    table = verify(daemon, EQUAL, "--table", "t")["t"]
    assert (table["source_rows"], table["target_rows"]) == (4000, 4000)

    folder = daemon.directory / "lake/shop.copy.t"
    first = set(folder.iterdir())
    database.sql("UPDATE copy.t SET note = 'new' WHERE id = 3998; INSERT INTO copy.t (id) VALUES (4001)")
    verify(daemon, EQUAL)
    for path in set(folder.iterdir()) - first:
        path.unlink()

    # The source drops the microseconds.
    database.sql("UPDATE copy.t SET seen = '2024-01-31 10:00:00.500001' WHERE id = 3999")
    rows = verify(daemon, DIFFERENT)["t"]["rows"]
    assert {row["kind"]: row["key"]["id"] for row in rows} == {"different": "3998", "altered": "3999", "missing": "4001"}


def test_one_table_is_verified_with_the_topic_that_another_one_has_left_it(daemons, pg):  # noqa: F811
    pg.sql("""CREATE TABLE "x y" (id int PRIMARY KEY); CREATE TABLE x_y (id int PRIMARY KEY);
              INSERT INTO "x y" VALUES (1); INSERT INTO x_y VALUES (2), (3)""")
    daemon = daemons()
    start(daemon, pg, lake=LAKE)
    whole = verify(daemon, EQUAL)

    assert len(whole) == 2
    for name, table in whole.items():
        assert counts(verify(daemon, EQUAL, "--table", table["source_tables"][0])) == {name: table["source_rows"]}


def test_a_new_or_renamed_table_does_not_differ_before_its_read(daemons, pg):  # noqa: F811
    pg.sql("CREATE TABLE old (id int PRIMARY KEY); INSERT INTO old VALUES (1)")
    daemon = daemons()
    start(daemon, pg, lake=LAKE)
    verify(daemon, EQUAL)

    def verdicts():
        tables = json.loads(cli(daemon, "verify", "lake", "-o", "json").stdout)["tables"]
        assert "different" not in [table["verdict"] for table in tables], tables

        # The folder of the renamed table keeps its first name.
        found = {name: table["verdict"] for table in tables for name in table["source_tables"]}
        return [found.get("public.renamed"), found.get("public.added")]

    pg.sql("ALTER TABLE old RENAME TO renamed; CREATE TABLE added (id int PRIMARY KEY); INSERT INTO added VALUES (1)")
    levada.wait_for(lambda: verdicts() == ["equal", "equal"], 90, daemon.log_tail)
    assert sorted(path.name for path in daemon.directory.glob("lake/shop.*")) == ["shop.public.added", "shop.public.old"]


@pytest.mark.parametrize(("subcommand", "connector"), [
    ("verify", "lake"),
    pytest.param("resync", "lake", marks=pytest.mark.slow),
    pytest.param("resync", "shop", marks=pytest.mark.slow),
])
def test_each_remedy_corrects_files_beside_a_database_sink(daemons, pg, subcommand, connector):  # noqa: F811
    def printed():
        return re.findall(f"`levada ({subcommand} [^`]*)`", cli(daemon, "why", connector, "--all").stdout)

    pg.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1), (2, 2)")
    pg.sql("CREATE DATABASE warehouse")
    daemon = daemons()
    worker = start(daemon, pg, lake=LAKE)
    assert worker.create("warehouse", warehouse(pg, "warehouse")).status == 201
    worker.wait_for_states("warehouse", "RUNNING", "RUNNING")
    verify(daemon, EQUAL)

    pg.sql("ALTER TABLE t ADD vip bool DEFAULT true")
    resync = "`levada resync shop public.t`"
    eventually(lambda: resync in worker.get(f"/v1/connectors/{connector}/health").text, True, worker)
    eventually(lambda: bool(printed()), True, worker)
    command = printed()[0]
    assert resync in str(verify(daemon, DIFFERENT)["t"]["causes"])

    remedy = cli(daemon, *shlex.split(command))
    assert remedy.returncode == 0, remedy
    eventually(lambda: worker.get("/v1/connectors/shop/table-changes").body, [], worker)
    for sink in ("lake", "warehouse"):
        assert list(counts(verify(daemon, EQUAL, sink=sink)).values()) == [2]
    assert current_rows(daemon.directory / "lake/shop.public.t", "id, vip") == [(1, True), (2, True)]
    eventually(lambda: worker.get("/v1/connectors/lake/health").body["health"], "HEALTHY", worker)


@pytest.mark.slow
def test_a_large_table_is_equal_under_writes_and_a_dropped_one_is_left_out(daemons, pg):  # noqa: F811
    pg.sql("""CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT n, 0 FROM generate_series(1, 150000) n;
              CREATE TABLE old (id int PRIMARY KEY); INSERT INTO old VALUES (1)""")
    daemon = daemons()
    worker = start(daemon, pg, lake=LAKE)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        run = pool.submit(verify, daemon, EQUAL)
        while not concurrent.futures.wait([run], timeout=0.2).done:
            pg.sql("UPDATE t SET n = n + 1 WHERE id BETWEEN 5 AND 9; UPDATE t SET id = -id WHERE id IN (1, -1)")
    assert list(run.result()) == ["old", "t"]

    pg.sql("DROP TABLE old; TRUNCATE t")
    eventually(lambda: cli(daemon, "verify", "lake").returncode, EQUAL, worker)


def merge(*contents):
    """One Parquet file with the rows of several, and with the link of the first."""
    files = [pyarrow.parquet.ParquetFile(pyarrow.BufferReader(content)) for content in contents]
    rows = pyarrow.concat_tables([file.read() for file in files], promote_options="default")

    merged = pyarrow.BufferOutputStream()
    pyarrow.parquet.write_table(rows.replace_schema_metadata(files[0].metadata.metadata), merged)
    return merged.getvalue().to_pybytes()


def test_rows_that_were_merged_into_a_file_before_the_truncation_count(daemons, pg, tmp_path):  # noqa: F811
    pg.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (9)")
    daemon = daemons()
    start(daemon, pg, lake=LAKE | {"flush.size": "1", "resync.automatic": "false"})
    assert counts(verify(daemon, EQUAL)) == {"t": 1}

    pg.sql("TRUNCATE t; INSERT INTO t VALUES (1), (2)")
    assert counts(verify(daemon, EQUAL)) == {"t": 2}

    first, *_, last = sorted(daemon.directory.glob("lake/shop.public.t/*.parquet"))
    written = first.stat()
    first.write_bytes(merge(first.read_bytes(), last.read_bytes()))
    last.unlink()
    assert counts(verify(daemon, EQUAL)) == {"t": 2}

    # This rewrite keeps the file's time instead of its link.
    merged = tmp_path / "merged.parquet"
    duckdb.read_parquet(str(first)).write_parquet(str(merged))
    merged.replace(first)
    os.utime(first, ns=(written.st_atime_ns, written.st_mtime_ns))
    assert counts(verify(daemon, EQUAL)) == {"t": 2}


def test_an_object_before_a_truncation_is_downloaded_only_if_it_was_rewritten(daemons, pg, store, bucket):  # noqa: F811
    def forward(request):
        if request.method == "GET":
            downloads.add(urllib.parse.unquote(request.path.partition("?")[0]).removeprefix(f"/{bucket}/"))
        return request.forward()

    def keys():
        return [found["Key"] for found in store.list_objects_v2(Bucket=bucket, Prefix="shop")["Contents"]]

    def read(key):
        return store.get_object(Bucket=bucket, Key=key)["Body"].read()

    downloads = set()
    pg.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 12)")
    daemon = daemons()
    with iceberg_servers.proxy(store.meta.endpoint_url, forward) as url:
        start(daemon, pg, lake=SINK | {"connector.class": "S3Sink", "s3.bucket.name": bucket, "store.url": url, "flush.size": "1",
                                       "aws.access.key.id": "key", "aws.secret.access.key": "secret", "resync.automatic": "false"})
        assert counts(verify(daemon, EQUAL)) == {"t": 12}

        # The objects' times stay in order, so only the metadata shows this damage.
        *intact, damaged = keys()
        store.put_object(Bucket=bucket, Key=damaged, Body=b"unreadable")
        pg.sql("TRUNCATE t; INSERT INTO t VALUES (1)")
        downloads.clear()
        assert damaged in verify(daemon, INCONCLUSIVE)["t"]["reason"]

        store.delete_object(Bucket=bucket, Key=damaged)
        table = verify(daemon, EQUAL)["t"]
        assert (table["target_rows"], table["completeness"]) == (1, "whole")
        assert downloads & {*intact, damaged} == {damaged}

        # This merge keeps all metadata, so only its time shows it. The listing has whole seconds.
        time.sleep(1)
        first, *_, last = keys()
        metadata = store.head_object(Bucket=bucket, Key=first)["Metadata"]
        store.put_object(Bucket=bucket, Key=first, Body=merge(read(first), read(last)), Metadata=metadata)
        store.delete_object(Bucket=bucket, Key=last)

        assert counts(verify(daemon, EQUAL)) == {"t": 1}
        assert downloads & set(intact) == {first}
