"""The script of `GET /v1/pipelines/NAME/sql` in DuckDB: its views equal the database, also after migrations."""
import json
import re

import duckdb
import pytest

from fixtures.changes.change_files import eventually
from fixtures.changes.configs import FILES, create, database, pg, source  # noqa: F401
from fixtures.changes.history import HISTORY
from fixtures.changes.pipeline import cli
from fixtures.databases import postgres
from fixtures.openapi import Recorder
from fixtures.stores.iceberg_readers import Warehouse, duckdb_query
from fixtures.stores.moto_s3 import bucket, store  # noqa: F401
from fixtures.waiting import kinds, wait_for_health

ODD = "it's \"odd\" -- [*]"
SCHEMA = """
    CREATE TABLE customers (id int PRIMARY KEY, name text, note text, score int[]);
    CREATE TABLE orders (id int PRIMARY KEY, customer int NOT NULL, code text);
    CREATE TABLE visits (page text, seconds int);
    CREATE TABLE unused (id int PRIMARY KEY, name text);
    CREATE TABLE unused_log (line text);
    CREATE TABLE never_used (id int PRIMARY KEY);
    CREATE TABLE "it's ""odd"" -- [*]" ("the ""key""\" int PRIMARY KEY, "o'clock" text, __op text);
    CREATE SCHEMA archive;
    CREATE TABLE archive.visits (id int PRIMARY KEY);
    ALTER TABLE visits REPLICA IDENTITY FULL;
    ALTER TABLE unused_log REPLICA IDENTITY FULL;
    INSERT INTO customers VALUES (1, 'Ada', 'a', '{1}'), (2, 'Bo', 'b', '{2,3}'), (3, 'Cy', NULL, NULL);
    INSERT INTO orders VALUES (1, 1, '10'), (2, 1, '9'), (3, 2, NULL);
    INSERT INTO visits VALUES ('home', 1), ('home', 1), ('cart', NULL);
    INSERT INTO "it's ""odd"" -- [*]" VALUES (1, 'noon', 'd'), (2, NULL, 't');
    INSERT INTO archive.visits VALUES (7);
"""
CHANGES = """
    UPDATE customers SET name = 'Al' WHERE id = 1; DELETE FROM customers WHERE id = 3;
    UPDATE visits SET seconds = 5 WHERE page = 'cart'; DELETE FROM visits WHERE ctid = '(0,1)';
    UPDATE orders SET id = 4 WHERE id = 3;
"""
MIGRATIONS = """
    ALTER TABLE customers DROP note, ALTER score TYPE int USING score[1];
    ALTER TABLE customers RENAME name TO nickname;
    ALTER TABLE orders ALTER code TYPE int USING code::int, DROP CONSTRAINT orders_pkey, ADD PRIMARY KEY (id, customer);
    INSERT INTO orders VALUES (1, 2, 30);
    ALTER TABLE visits DROP seconds;
    ALTER TABLE archive.visits ADD without_values text;
    ALTER TABLE unused_log ALTER line TYPE int USING 0;
    INSERT INTO unused VALUES (1, 'first');
"""
TABLES = {"customers": "customers", "orders": "orders", "public_visits": "visits", "archive_visits": "archive.visits",
          "unused": "unused", "unused_log": "unused_log", "never_used": "never_used", ODD: ODD}


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


def in_order(rows):
    """Rows as lists of their columns' names and values, so that the order of the columns counts too."""
    return sorted((list(row.items()) for row in rows), key=repr)


def rows_in_database(server):
    def rows(table):
        name = quoted(table) if table == ODD else table
        return json.loads(server.sql(f"SELECT coalesce(json_agg(t), '[]') FROM {name} t"))
    return {view: in_order(rows(table)) for view, table in TABLES.items()}


def rows_in_views(worker, sink, warehouse=None, pipeline="shop", unread=None):
    """The rows of each view, or DuckDB's error. Only one of the two DuckDBs has the extensions for Iceberg and S3."""
    response = worker.get(f"/v1/pipelines/{pipeline}/sql?sink={sink}")
    if response.status != 200:
        return response.text

    script, names = response.body["sql"], [view["name"] for view in response.body["views"] if view["name"] != unread]
    try:
        if warehouse:
            read = {name: duckdb_query(warehouse, "", f"{script}FROM {quoted(name)}") for name in names}
        else:
            with duckdb.connect() as sql:
                sql.execute(script)
                read = {name: sql.sql(f"FROM {quoted(name)}").to_arrow_table() for name in names}
    except (duckdb.Error, AssertionError) as error:
        return str(error)
    return {name: in_order(table.to_pylist()) for name, table in read.items()}


def test_the_views_of_files_and_of_a_history_equal_the_database_through_migrations(daemons, pg, tmp_path):  # noqa: F811
    def check():
        expected = rows_in_database(pg)
        eventually(lambda: rows_in_views(worker, "lake"), expected, worker)
        eventually(lambda: rows_in_views(worker, "history", warehouse), expected, worker)

    pg.sql(SCHEMA)
    daemon = daemons()
    warehouse = Warehouse(str(daemon.directory / "history"))
    files = FILES | {"path": "o'lake [1]"}
    worker = create(daemon, shop=source(pg), lake=files, history=HISTORY | warehouse.sink_keys())
    pg.sql(CHANGES)
    check()

    response = Recorder(daemon.rest_url).get("/v1/pipelines/shop/sql").body
    assert response["sinks"] == ["history", "lake"]
    (unused,) = (one for one in worker.get("/v1/connectors/lake/files").body["tables"] if one["table"] == "public.unused")
    assert (unused["folder"], unused["query"]) == (None, None)
    assert Recorder(daemon.rest_url).get("/v1/pipelines/shop/sql?sink=shop").status == 404

    with duckdb.connect() as sql:
        sql.execute(worker.get("/v1/connectors/lake/sql").body["sql"])
        joined = "SELECT c.name, count(*), count(lower(u.name)) FROM orders JOIN customers c ON c.id = customer " \
                 "LEFT JOIN unused u ON u.name = c.name GROUP BY ALL ORDER BY 1"
        assert sql.execute(joined).fetchall() == [("Al", 2, 0), ("Bo", 1, 0)]

        pg.sql("INSERT INTO archive.visits VALUES (8)")
        eventually(lambda: sql.execute("SELECT max(id) FROM archive_visits").fetchall(), [(8,)], worker)

        pg.sql(MIGRATIONS)
        check()

        # The column is gone from the table, so the saved view must not show its old values.
        with pytest.raises(duckdb.Error, match="public_visits has changed its columns"):
            sql.execute("SELECT count(seconds) FROM public_visits").fetchall()

        # This view was created before its table had a file.
        with pytest.raises(duckdb.Error, match="unused has received its first file"):
            sql.execute("FROM unused WHERE id = 1").fetchall()

        # This one skips the files from before the new key and type, and still reads those that follow the script.
        sql.execute(worker.get("/v1/connectors/lake/sql").body["sql"])
        pg.sql("UPDATE orders SET code = 31 WHERE code = 30; DELETE FROM orders WHERE id = 2")
        eventually(lambda: in_order(sql.sql("FROM orders").to_arrow_table().to_pylist()), rows_in_database(pg)["orders"], worker)

        # It outlasts a new column too, but not another type.
        pg.sql("ALTER TABLE orders ADD note text; UPDATE orders SET code = 32 WHERE code = 31")
        eventually(lambda: sql.execute("SELECT max(code) FROM orders").fetchall(), [(32,)], worker)

        pg.sql("ALTER TABLE orders ALTER code TYPE float8; UPDATE orders SET code = 0.5")
        check()
        with pytest.raises(duckdb.Error, match="(Print the views|Run the script) again"):
            sql.execute("FROM orders").fetchall()

    # The update has made the views equal already, but the new type also causes a truncation and a read of the table.
    complete = cli(daemon, "freshness", "lake", "--until", "now", "--wait", "100s")
    assert complete.returncode == 0, complete.stdout + complete.stderr

    (problem,) = wait_for_health(worker, "lake", where=kinds)["problems"]
    assert (problem["diagnostic"]["kind"]["name"], problem["diagnostic"]["table"]) == ("query_changed", "public.orders")

    # A sink that has written nothing shows only the tables that are empty.
    for name, idle in {"idle_files": files | {"path": "idle"}, "idle_tables": HISTORY | Warehouse(str(tmp_path / "idle")).sink_keys()}.items():
        assert worker.call("POST", "/connectors", {"name": name, "config": idle, "initial_state": "STOPPED"}).status == 201
        script = worker.get(f"/v1/connectors/{name}/sql?unite_schemas=true").body["sql"]
        with duckdb.connect() as sql:
            sql.execute(script)
            assert sql.execute("FROM never_used").fetchall() == []
            for query in ("FROM public_orders WHERE id = 1", "SELECT count(*) FROM orders"):
                with pytest.raises(duckdb.Error, match="orders has rows that its sink had not written"):
                    sql.execute(query).fetchall()

    # This sink continues the files of the first, and has no reason to write one.
    assert worker.call("DELETE", "/connectors/lake").status == 204
    create(daemon, again=files)
    eventually(lambda: rows_in_views(worker, "again"), rows_in_database(pg), worker)

    (orders,) = (one for one in worker.get("/v1/connectors/again/files").body["tables"] if one["table"] == "public.orders")
    with duckdb.connect() as sql:
        assert in_order(sql.sql(orders["query"]).to_arrow_table().to_pylist()) == rows_in_database(pg)["orders"]


@pytest.mark.slow
@pytest.mark.parametrize("target", ["by_date", "router", "bucket", "aiven", "history_in_bucket", "mirror"])
def test_the_views_of_other_targets_equal_the_database(daemons, pg, store, bucket, target):  # noqa: F811
    pg.sql(SCHEMA)
    daemon = daemons()
    in_bucket = Warehouse(f"s3://{bucket}/tables", s3=store.meta.endpoint_url)
    local = Warehouse(str(daemon.directory / "tables"))
    keys = {"aws.access.key.id": "key", "aws.secret.access.key": "hunter2"}

    sink, warehouse = {
        "by_date": (FILES | {"path": "lake", "topics.dir": "top", "partitioner.class": "DailyPartitioner"}, None),
        "router": (FILES | {"path": "lake", "transforms": "r", "transforms.r.type": "RegexRouter",
                            "transforms.r.regex": "shop[.](.*)", "transforms.r.replacement": "$1"}, None),
        "bucket": (FILES | keys | {"connector.class": "S3Sink", "s3.bucket.name": bucket, "store.url": in_bucket.s3}, in_bucket),
        "aiven": ({**keys, "connector.class": "io.aiven.kafka.connect.s3.AivenKafkaConnectS3SinkConnector", "preset": "changes",
                   "topics.regex": "shop.*", "aws.s3.bucket.name": bucket, "aws.s3.endpoint": in_bucket.s3,
                   "file.max.age.ms": "300"}, in_bucket),
        "history_in_bucket": (HISTORY | in_bucket.sink_keys(), in_bucket),
        "mirror": (HISTORY | local.sink_keys() | {"preset": "mirror"}, local),
    }[target]
    worker = create(daemon, shop=source(pg, preset=sink["preset"]), lake=sink)

    # Only a mirror's paths have the tables' own names, and DuckDB opens none with a double quote.
    unread = ODD if target == "mirror" else None
    for statements in (CHANGES, MIGRATIONS):
        pg.sql(statements)
        expected = {view: rows for view, rows in rows_in_database(pg).items() if view != unread}
        eventually(lambda: rows_in_views(worker, "lake", warehouse, unread=unread), expected, worker)

    assert "hunter2" not in worker.get("/v1/pipelines/shop/sql").text


def test_json_files_get_no_view_that_could_merge_two_keys(daemons, pg):  # noqa: F811
    pg.sql("CREATE TABLE prices (id numeric PRIMARY KEY); INSERT INTO prices VALUES (0.12345678901234567890), (0.12345678901234567891)")
    worker = create(daemons(), shop=source(pg), lake=FILES | {"path": "lake", "format.class": "JsonFormat"})

    def counts():
        script = worker.get("/v1/pipelines/shop/sql").body
        with duckdb.connect() as sql:
            try:
                sql.execute(script["sql"])
                return {view["name"]: sql.execute(f"SELECT count(*) FROM {view['name']}").fetchone()[0] for view in script["views"]}
            except duckdb.Error as error:
                return str(error)

    eventually(counts, {"prices_records": 2}, worker)


@pytest.mark.slow
def test_an_accepted_target_loses_the_rows_of_a_table_that_is_empty_now(daemons, pg, tmp_path):  # noqa: F811
    def check(worker, emptied):
        expected = {"kept": [[("id", 1)]], "emptied": emptied}
        eventually(lambda: rows_in_views(worker, "lake"), expected, worker)
        eventually(lambda: rows_in_views(worker, "history", warehouse), expected, worker)

    pg.sql("CREATE TABLE kept (id int PRIMARY KEY); CREATE TABLE emptied (id int PRIMARY KEY)")
    pg.sql("INSERT INTO kept VALUES (1); INSERT INTO emptied VALUES (1)")
    warehouse = Warehouse(str(tmp_path / "history"))
    sinks = {"lake": FILES | {"path": str(tmp_path / "lake")}, "history": HISTORY | warehouse.sink_keys()}
    first = daemons()
    check(create(first, shop=source(pg), **sinks), [[("id", 1)]])
    first.stop()

    pg.sql("DELETE FROM emptied")
    worker = create(daemons(), shop=source(pg, **{"slot.name": "second"}), **sinks)

    def accepted_value(health):
        return re.search(r"target\.accept=([\w-]+)", json.dumps(health))

    for sink in sinks:
        value = accepted_value(wait_for_health(worker, sink, "STALLED", where=accepted_value))[1]
        assert worker.call("PATCH", f"/connectors/{sink}/config", {"target.accept": value}).status == 200

    check(worker, [])
    for sink in sinks:
        wait_for_health(worker, sink, "HEALTHY")


@pytest.mark.slow
def test_a_shared_sink_gives_each_pipeline_its_own_tables(daemons, database, tmp_path):  # noqa: F811
    database.sql("CREATE TABLE copy.orders (id int PRIMARY KEY, item text); INSERT INTO copy.orders VALUES (1, 'tea')")
    database.sql("CREATE TABLE copy.log (line text); INSERT INTO copy.log VALUES ('a'), ('a')")
    if isinstance(database, postgres.Server):
        database.sql("ALTER TABLE copy.log REPLICA IDENTITY FULL")
    second = source(database, **{"topic.prefix": "workshop", "table.include.list": "copy.orders"})
    worker = create(daemons(), shop=source(database), workshop=second, lake=FILES | {"path": str(tmp_path / "lake")})

    orders = [[("id", 1), ("item", "tea")]]
    eventually(lambda: rows_in_views(worker, "lake"), {"orders": orders, "log": [[("line", "a")]] * 2}, worker)
    eventually(lambda: rows_in_views(worker, "lake", pipeline="workshop"), {"orders": orders}, worker)


def test_an_import_has_a_view_of_its_topic_unless_its_target_is_a_database(daemons, tmp_path):
    (tmp_path / "in").mkdir()
    reader = {"connector.class": "DirectorySource", "preset": "import", "input.path": str(tmp_path / "in"),
              "topic": "orders", "file.minimum.age.ms": "0"}
    plain = {"preset": "json", "topics": "orders"}
    table = plain | {"connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector", "connection.url": f"jdbc:sqlite:{tmp_path}/copy.db"}
    daemon = daemons()
    worker = create(daemon, shop=reader, table=table)
    assert Recorder(daemon.rest_url).get("/v1/pipelines/shop/sql").status == 409

    create(daemon, lake=FILES | plain | {"path": "lake", "topics.regex": ""})
    assert rows_in_views(worker, "lake") == {"orders": []}

    (tmp_path / "in/a.csv").write_text("id\n1\n")
    eventually(lambda: rows_in_views(worker, "lake"), {"orders": [[("id", 1), ("__file", "a.csv")]]}, worker)
