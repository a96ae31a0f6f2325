"""`preset=changes` with unusual values, repeated snapshots, changes without events, and routed topics."""
import decimal
import json
import shutil
import time

import confluent_kafka
import duckdb
import fastavro
import pyarrow.parquet
import pytest

from fixtures import connect
from fixtures.changes.change_files import current_rows, download, eventually, rows_of_latest_files
from fixtures.changes.configs import FILES, MANUAL_FILES, create, database, pg, source  # noqa: F401
from fixtures.changes.pipeline import Pipeline, cli
from fixtures.databases import postgres
from fixtures.stores.moto_s3 import bucket, store  # noqa: F401


def test_no_decimal_or_time_is_rounded_or_stops_the_sink(daemons, database):  # noqa: F811
    is_postgres = isinstance(database, postgres.Server)
    database.sql("CREATE TABLE copy.t (id int PRIMARY KEY, price decimal(6, 2) NOT NULL, wide decimal(65, 30), span time(3));"
                 "INSERT INTO copy.t VALUES (1, -1.25, 1, '01:00:00.5')")
    pipe = Pipeline(daemons(), database)
    pipe.expect("t", "typeof(price), typeof(wide), typeof(span)", [("DECIMAL(6,2)", "DECIMAL(38,30)", "TIME")])
    assert pyarrow.parquet.read_table(pipe.directory("t"))["price"].to_pylist() == [decimal.Decimal("-1.25")]
    alter, span = ("ALTER price TYPE", "24:00:00") if is_postgres else ("MODIFY price", "-100:00:00")
    database.sql(f"ALTER TABLE copy.t {alter} decimal(12, 4); INSERT INTO copy.t VALUES (2, 1.2345, 100000000, '{span}'), (3, -1.25, 1, '01:00:00.5')")
    usual = ("-1.2500", f"{1:.30f}", "01:00:00.5")
    pipe.expect("t", "price::text, wide, span", [usual, ("1.2345", f"{100000000:.30f}", span), usual])
    if not is_postgres:
        database.sql("SET sql_mode = ''; CREATE TABLE copy.z (id int PRIMARY KEY, day date NOT NULL); INSERT INTO copy.z VALUES (1, '0000-00-00')")
        pipe.expect("z", "day", [(None,)])


def test_postgresql_values_without_a_schema_arrive_as_text(daemons, pg):  # noqa: F811
    def insert(key):
        pg.sql(f"""INSERT INTO copy.t VALUES ({key}, 'NaN', '-Infinity', '{{{{1,2}},{{3,4}}}}', '{{{{"a}}"}},{{b}}}}', '(1,x)', '12:00+02', '0010')""")

    pg.sql("""CREATE SCHEMA copy; CREATE TYPE pair AS (a int, b text); CREATE TABLE copy.k (id numeric PRIMARY KEY, tiny numeric(60, 40));
              CREATE TABLE copy.t (id int PRIMARY KEY, "a b" numeric(4, 2) NOT NULL DEFAULT 7, n numeric, grid int[], words text[], p pair, z timetz, b varbit);
              INSERT INTO copy.t VALUES (1, 1.5, NULL, '{5}'); INSERT INTO copy.k VALUES (0.5)""")
    insert(2)
    pipe, columns = Pipeline(daemons(), pg), '"a b", n, grid, words, p, z, b'
    create(pipe.daemon, avro=FILES | {"path": "out", "format.class": "AvroFormat"})
    odd = ("NaN", "-Infinity", ["{1,2}", "{3,4}"], ['{"a}"}', "{b}"], "(1,x)", "12:00:00+02", "0010")
    pipe.expect("t", columns, [("1.50", None, ["5"], None, None, None, None), odd])
    insert(3)
    pg.sql("DELETE FROM copy.t WHERE id = 1; UPDATE copy.k SET id = 1 / 3.0")
    pipe.expect("t", columns, [odd, odd])
    third = "0." + "3" * 20
    pipe.expect("k", "id", [(third,)])

    def avro_keys():
        for path in pipe.directory("k").glob("*.avro"):
            with path.open("rb") as file:
                yield from (row["id"] for row in fastavro.reader(file))

    eventually(lambda: third in list(avro_keys()), True, pipe.worker)

    def changes(operation):
        files = duckdb.read_parquet(f"{pipe.directory('t')}/*.parquet", union_by_name=True)
        return files.filter(f"__op = '{operation}'").order("__offset").select('id, "a b"').fetchall()

    assert changes("d") == [(1, None)]
    signal = {"data-collections": ["copy.t"]}
    assert pipe.worker.call("POST", "/v1/connectors/shop/snapshot", signal).status == 202
    eventually(lambda: changes("r")[2:], [(2, "NaN"), (3, "NaN")], pipe.worker)


def test_a_replicated_transaction_is_no_earlier_than_the_commit_before_it(daemons, pg):  # noqa: F811
    pg.sql("CREATE SCHEMA copy; CREATE TABLE copy.t (id int PRIMARY KEY); INSERT INTO copy.t VALUES (0)")
    pipe = Pipeline(daemons(), pg)
    pipe.expect("t", "id", [(0,)])
    pg.sql("INSERT INTO copy.t VALUES (1)")

    # A subscription marks its transactions in this way.
    pg.sql("SELECT pg_replication_origin_create('publisher')")
    pg.sql("SELECT pg_replication_origin_session_setup('publisher');"
           "BEGIN; SELECT pg_replication_origin_xact_setup('0/1', '2001-01-01'); INSERT INTO copy.t VALUES (2); COMMIT")
    pipe.expect("t", "id", [(0,), (1,), (2,)])

    changes = duckdb.read_parquet(f"{pipe.directory('t')}/*.parquet").filter("__op = 'c'")
    assert changes.aggregate("count(*), count(DISTINCT __commit_time)").fetchall() == [(2, 1)]


def test_a_new_snapshot_removes_the_rows_that_were_deleted_meanwhile(daemons, database):  # noqa: F811
    def lose(statements):
        pipe.stop()
        database.sql(statements)
        if isinstance(database, postgres.Server):
            eventually(lambda: database.sql("SELECT count(*) FROM pg_replication_slots WHERE active").strip(), "0", pipe.worker)
            database.sql("SELECT pg_drop_replication_slot('levada_changes_shop')")
        else:
            eventually(lambda: "Binlog Dump" in database.sql("FLUSH BINARY LOGS; SHOW PROCESSLIST"), False, pipe.worker)
            database.sql("RESET MASTER")

    database.sql("CREATE TABLE copy.t (id int PRIMARY KEY); CREATE TABLE copy.u (id int PRIMARY KEY);"
                 "INSERT INTO copy.t VALUES (1), (2), (3); INSERT INTO copy.u VALUES (1)")
    pipe = Pipeline(daemons(), database, **{"snapshot.mode": "when_needed"})
    pipe.expect("t", "id", [(1,), (2,), (3,)])
    pipe.expect("u", "id", [(1,)])
    lose("DELETE FROM copy.t WHERE id = 1")
    pipe.resume()
    if not isinstance(database, postgres.Server):
        # A binlog that was reset looks like that of a restored server.
        eventually(lambda: "awaiting_resumption" in pipe.worker.get("/v1/connectors/shop/health").text, True, pipe.worker)
        assert cli(pipe.daemon, "resync", "shop", "--all", "--yes").returncode == 0
    pipe.expect("t", "id", [(2,), (3,)])
    lose("DELETE FROM copy.t WHERE id = 2; DELETE FROM copy.u")
    assert pipe.worker.call("DELETE", "/connectors/shop/offsets").status == 200
    pipe.resume()
    pipe.expect("t", "id", [(3,)])
    pipe.expect("u", "id", [])
    # Files overlap like this after a reset of the sink's offsets.
    shutil.copy(max(pipe.directory("t").iterdir()), pipe.directory("t") / "again.parquet")
    pipe.expect("t", "id", [(3,)])


@pytest.mark.slow
def test_rows_that_change_without_events_are_reported_and_resynchronized(daemons, database):  # noqa: F811
    for table in ("fine", "converted", "retyped"):
        database.sql(f"CREATE TABLE copy.{table} (id int PRIMARY KEY, v float4); INSERT INTO copy.{table} VALUES (1, NULL)")
    if isinstance(database, postgres.Server):
        lost = ") PARTITION BY LIST (id); CREATE TABLE copy.part PARTITION OF copy.lost DEFAULT"
        changes = ["VACUUM FULL copy.fine", "TRUNCATE copy.part", "ALTER TABLE copy.converted ALTER v TYPE float4 USING 0",
                   "ALTER TABLE copy.retyped ALTER v TYPE numeric(14, 2)"]
    else:
        lost = ", FOREIGN KEY (id) REFERENCES copy.fine (id) ON DELETE CASCADE)"
        changes = ["DELETE FROM copy.fine", "SET sql_mode = ''; ALTER TABLE copy.converted MODIFY v float NOT NULL",
                   "ALTER TABLE copy.retyped MODIFY v numeric(14, 2)"]
    database.sql(f"CREATE TABLE copy.lost (id int PRIMARY KEY {lost}; INSERT INTO copy.lost VALUES (1)")
    pipe = Pipeline(daemons(), database, MANUAL_FILES)
    pipe.expect("retyped", "id", [(1,)])
    database.sql("INSERT INTO copy.fine VALUES (2, 2)")
    pipe.expect("fine", "id", [(1,), (2,)])
    assert pipe.changed_tables() == set()
    # A running source would find the rows of the cascade.
    pipe.stop()
    for change in [*changes, "UPDATE copy.retyped SET v = 123456789.12"]:
        database.sql(change)
    pipe.resume()
    eventually(pipe.changed_tables, {"lost", "converted", "retyped"}, pipe.worker)
    resync = cli(pipe.daemon, "resync", "shop")
    assert resync.returncode == 0, resync
    pipe.expect("lost", "id", [])
    pipe.expect("converted", "v", [(0,)])
    eventually(lambda: rows_of_latest_files(pipe.directory("retyped"), "v::text"), [("123456789.12",)], pipe.worker)
    eventually(pipe.changed_tables, set(), pipe.worker)


@pytest.mark.slow
def test_another_key_and_an_unreadable_large_value_are_reported(daemons, pg):  # noqa: F811
    pg.sql("""CREATE SCHEMA copy; CREATE TABLE copy.t (id int PRIMARY KEY, code int NOT NULL UNIQUE, big text);
              ALTER TABLE copy.t REPLICA IDENTITY USING INDEX t_code_key, ALTER big SET STORAGE EXTERNAL; INSERT INTO copy.t VALUES (1, 1, repeat('x', 9000))""")
    pipe = Pipeline(daemons(), pg, MANUAL_FILES)
    pipe.expect("t", "id", [(1,)])
    eventually(lambda: "identify its rows by (code)" in cli(pipe.daemon, "why").stdout, True, pipe.worker)
    pg.sql("BEGIN; ALTER TABLE copy.t RENAME big TO other; UPDATE copy.t SET id = 2; ALTER TABLE copy.t RENAME other TO big; COMMIT")
    eventually(lambda: "could not be read" in cli(pipe.daemon, "why").stdout, True, pipe.worker)


@pytest.mark.slow
def test_an_equal_database_copy_does_not_hide_outdated_files(daemons, pg):  # noqa: F811
    def remarks():
        return [one["remarks"] for one in pipe.worker.get("/v1/connectors/shop/table-changes").body]

    def are_files_outdated():
        return "its copy of copy.t is out of date" in pipe.worker.get("/v1/connectors/lake/health").text

    pg.sql("CREATE DATABASE target")
    pg.sql("CREATE SCHEMA copy; CREATE TABLE copy.t (id int PRIMARY KEY); INSERT INTO copy.t VALUES (1)")
    pipe = Pipeline(daemons(), pg)
    sink = {"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "topics": "shop.copy.t", "connection.username": "postgres",
            "connection.url": f"jdbc:postgresql://127.0.0.1:{pg.port}/target", "insert.mode": "upsert", "primary.key.mode": "record_key",
            "schema.evolution": "basic", "key.converter": "AvroConverter", "value.converter": "AvroConverter"}
    pipe.expect("t", "id", [(1,)])
    assert pipe.worker.create("copy", sink).status == 201
    pg.sql("ALTER TABLE copy.t ADD n int NOT NULL DEFAULT 7; INSERT INTO copy.t VALUES (2)")
    eventually(remarks, [[]], pipe.worker)
    assert cli(pipe.daemon, "verify", "copy").returncode == 0
    assert pipe.changed_tables() == {"t"}
    eventually(are_files_outdated, True, pipe.worker)
    pg.sql("ALTER TABLE copy.t RENAME n TO m")
    eventually(lambda: "renamed" in pipe.worker.get("/v1/connectors/shop/table-changes").text, True, pipe.worker)
    eventually(are_files_outdated, True, pipe.worker)
    assert cli(pipe.daemon, "resync", "shop").returncode == 0
    eventually(lambda: current_rows(pipe.directory("t"), "id, n"), [(1, 7), (2, 7)], pipe.worker)
    eventually(are_files_outdated, False, pipe.worker)


def test_a_worker_that_joins_a_node_keeps_the_format_of_its_topics(daemons, workers, pg):  # noqa: F811
    def owners():
        tasks = [task for name in ("shop", "lake") for task in rest.get(f"/connectors/{name}/status").body["tasks"]]
        return len({task["worker_id"] for task in tasks if task["state"] == "RUNNING"})

    pg.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    node = daemons()
    rejected = workers(node.bootstrap, ["schema.registry.enable=false"], group=[])
    rejected.spawn()
    assert rejected.process.wait(90) == 2 and "another format" in rejected.log_tail()
    rest, out = create(node, shop=source(pg), lake=FILES | {"path": str(node.directory / "out")}), node.directory / "out/shop.public.t"
    eventually(lambda: current_rows(out, "id"), [(1,)], rest)
    workers(node.bootstrap, group=[]).start()
    eventually(owners, 2, rest)
    pg.sql("ALTER TABLE t ADD n int; INSERT INTO t VALUES (2, 2)")
    eventually(lambda: current_rows(out, "id"), [(1,), (2,)], rest)


def test_topics_that_are_routed_to_one_name_replace_no_file(daemons, store, bucket, tmp_path):  # noqa: F811
    def send(topic):
        producer.produce(topic, json.dumps(topic), timestamp=now_ms)
        assert producer.flush(60) == 0

    def contents():
        return [path.read_text().strip() for path in download(store, bucket, tmp_path / "out").rglob("*.json")]

    daemon, url, now_ms = daemons(), store.meta.endpoint_url, int(time.time() * 1000)
    worker, producer = connect.Connect(daemon.rest_url), confluent_kafka.Producer({"bootstrap.servers": daemon.bootstrap})
    for topic in "ab":
        assert worker.call("POST", "/v1/topics", {"name": topic, "partitions": 1}).status == 201
    common = {"topics": "a,b", "value.converter": "JsonConverter", "value.converter.schemas.enable": "false", "transforms": "r",
              "transforms.r.type": "RegexRouter", "transforms.r.regex": "a", "transforms.r.replacement": "b"}
    files, keys = {"format.class": "JsonFormat", "flush.size": "1"}, {"aws.access.key.id": "key", "aws.secret.access.key": "secret"}
    sinks = {"DirectorySink": files | {"path": str(tmp_path / "out/local"), "path.create": "true"},
             "S3Sink": files | keys | {"s3.bucket.name": bucket, "store.url": url},
             "levada.AivenS3Sink": keys | {"aws.s3.bucket.name": bucket, "aws.s3.endpoint": url, "file.max.records": "1", "format.output.type": "jsonl",
                                          "format.output.envelope": "false", "file.compression.type": "none",
                                          "file.name.template": "{{topic}}-{{partition}}-{{start_offset}}.json"}}
    for name, own in sinks.items():
        assert worker.create(name, common | own | {"connector.class": name}).status == 201
    send("a")
    eventually(contents, ['"a"'] * 3, worker)
    send("b")
    for name in sinks:
        # Without extended attributes, the directory sink cannot name the topics.
        assert ("records" if name == "DirectorySink" else "has records of topic a") in worker.wait_for_failure(name)
    assert contents() == ['"a"'] * 3


def test_pruning_trusts_declared_topics_and_a_post_processor_has_known_keys(daemons, pg, tmp_path):  # noqa: F811
    def define(name, config):
        (definitions / f"{name}.json").write_text(json.dumps({"name": name, "config": config}))

    pg.sql("CREATE TABLE t (id int PRIMARY KEY)")
    daemon, definitions = daemons(), tmp_path / "definitions"
    definitions.mkdir()
    worker = connect.Connect(daemon.rest_url)
    worker.create("old", FILES | {"path": "out"})
    processor = {"post.processors": "r", "r.type": "io.debezium.processors.reselect.ReselectColumnsPostProcessor", "r.reselect.null.values": "false"}
    define("shop", source(pg, **processor, **{"table.whitelist": r"public\.t", "topic.delimiter": "_"}))
    define("query", {"connector.class": "PostgresQuerySource", "connection.url": f"jdbc:postgresql://127.0.0.1:{pg.port}/postgres",
                     "connection.user": "postgres", "mode": "bulk", "table.whitelist": "public.t", "topic.prefix": "q-"})
    define("polled", connect.file_sink(tmp_path / "polled", "q-t"))
    for topic, code in [("shop_public_x", 1), ("shop_public_t", 0)]:
        define("lake", {"connector.class": "DirectorySink", "preset": "changes", "path": "lake", "topics": topic})
        applied = cli(daemon, "connectors", "apply", definitions, "--prune")
        assert (applied.returncode, "old" in worker.get("/connectors").body) == (code, bool(code)), applied
        assert "r.type" not in applied.stderr and "r.reselect" not in applied.stderr
