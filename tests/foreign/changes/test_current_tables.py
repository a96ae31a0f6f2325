"""Current Iceberg tables from a source with `preset=changes`: their rows, their columns, and erasure."""
import json
import pathlib
import shutil
from decimal import Decimal
from typing import Any

import pyarrow.parquet
import pytest
from pyiceberg.transforms import IdentityTransform

from fixtures.changes.change_files import eventually
from fixtures.changes.configs import FILES, create, database, pg, source  # noqa: F401
from fixtures.changes.current_tables import ADDED, CURRENT, Tables
from fixtures.changes.pipeline import cli
from fixtures.changes.verification import DIFFERENT, EQUAL, counts, verify
from fixtures.databases import postgres
from fixtures.stores import iceberg_servers
from fixtures.stores.iceberg_readers import Warehouse
from fixtures.worker.health import health, problems

# With this target size, every file counts as large, and ordinary maintenance leaves it alone.
ERASURE = {"iceberg.maintenance.erase-within-ms": "1500", "iceberg.tables.write-props.write.target-file-size-bytes": "2000"}


def test_the_tables_have_the_rows_and_columns_of_the_database(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("""CREATE TABLE t ("the id" int PRIMARY KEY, note text, price numeric); INSERT INTO t VALUES (1, 'a', 1.5), (2, 'b', 20), (3, 'c', 3);
              CREATE TABLE bag (n numeric); ALTER TABLE bag REPLICA IDENTITY FULL; INSERT INTO bag VALUES (1), (1), (2)""")
    tables = Tables(daemons(), source(pg))
    eventually(lambda: tables.query("t", "SELECT sum(price) FROM {table}"), [(Decimal("24.5"),)], tables.worker)
    tables.expect("bag", [(1,), (1,), (2,)])

    pg.sql("""ALTER TABLE t DROP note; UPDATE t SET "the id" = 4, price = 1 / 3.0 WHERE "the id" = 3;
              UPDATE bag SET n = 3 WHERE ctid = '(0,1)'; DELETE FROM bag WHERE n = 2""")
    tables.expect("t", [(1, "1.5"), (2, "20"), (4, "0.33333333333333333333")])
    tables.expect("bag", [(1,), (3,)])
    assert counts(verify(tables.daemon, EQUAL, "--show-values")) == {"t": 3, "bag": 2}

    rows = tables.warehouse.load("shop.public.t").scan().to_arrow().sort_by("the id")
    assert rows.column_names == ["the id", "price", *ADDED]
    assert rows["__op"].to_pylist() == ["r", "r", "c"], "the table was read again"

    ids = [field.field_id for field in tables.warehouse.load("shop.public.t").schema().fields]
    pg.sql("""ALTER TABLE t RENAME "the id" TO no; ALTER TABLE t RENAME TO bills; DELETE FROM bills WHERE no = 2""")
    eventually(lambda: tables.query("t", "SELECT no, __op FROM {table} ORDER BY no"), [(1, "r"), (4, "c")], tables.worker)
    assert [field.field_id for field in tables.warehouse.load("shop.public.t").schema().fields] == ids

    create(tables.daemon, files=FILES | {"path": "lake"})
    nested = tables.worker.create("nested", CURRENT | {"iceberg.catalog.warehouse": "lake/shop.public.t/current"})
    assert nested.status == 400
    assert "in the folder shop.public.t of sink files" in nested.text


def test_an_edit_that_would_convert_the_tables_is_rejected(daemons: Any) -> None:
    upsert = "iceberg.tables.upsert-mode-enabled"
    worker = create(daemons())
    assert worker.create("lake", CURRENT).status == 201

    def patch(keys: dict[str, str | None]) -> Any:
        return worker.call("PATCH", "/connectors/lake/config", keys)

    rejected = patch({upsert: None})
    assert rejected.status == 400
    assert f"keep {upsert}=true" in rejected.text

    assert patch({upsert: None, "iceberg.catalog.warehouse": "history"}).status == 200
    assert f"remove {upsert}" in patch({upsert: "true"}).text

    worker.put("/connectors/lake/stop")
    worker.wait_for_states("lake", "STOPPED")
    assert patch({upsert: "true"}).status == 200


def test_values_leave_the_files_and_the_manifests(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    words = {"a removed", "z replaced", "m kept", "unwanted"}
    pg.sql("""CREATE TABLE t (id int PRIMARY KEY, name text); INSERT INTO t VALUES (1, 'a removed'), (2, 'z replaced');
              INSERT INTO t SELECT generate_series(3, 100), 'm kept';
              CREATE TABLE idle (id int PRIMARY KEY, extra text); INSERT INTO idle VALUES (1, 'unwanted')""")
    tables = Tables(daemons(), source(pg), ERASURE)
    tables.expect_stored(words, words)

    # A crash before a commit leaves such a file. Its name has the table and the time.
    file = next(pathlib.Path(tables.warehouse.directory("shop.public.t")).glob("data/*.parquet"))
    pyarrow.parquet.write_table(pyarrow.table({"name": ["a removed"]}), file.with_name(f"0{file.name}"))

    pg.sql("DELETE FROM t WHERE id = 1; UPDATE t SET name = 'new' WHERE id = 2; ALTER TABLE idle DROP extra")
    tables.expect_stored({"m kept"}, words)
    tables.expect("idle", [(1,)])
    assert problems(tables.worker, "lake", "old_table_kept") == []

    pg.sql("DROP TABLE t")
    tables.expect_report("table shop.public.t keeps its rows")
    [report] = problems(tables.worker, "lake", "old_table_kept")
    assert cli(tables.daemon, *report["diagnostic"]["remedies"][-1]["action"]["command"][1:]).returncode == 0
    eventually(lambda: problems(tables.worker, "lake", "old_table_kept"), [], tables.worker)

    # A new topic makes the sink load each of its tables again.
    shutil.rmtree(tables.warehouse.directory("shop.public.t"))
    pg.sql("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
    tables.expect("later", [(1,)])
    tables.wait_until_complete()
    assert problems(tables.worker, "lake", "table_stopped") == []


@pytest.mark.slow
def test_the_report_of_an_old_table_ends_when_it_returns_or_is_dropped(daemons: Any, database: Any) -> None:  # noqa: F811
    def reported() -> list[str]:
        return [one["diagnostic"]["table"] for one in problems(tables.worker, "lake", "old_table_kept")]

    database.sql("CREATE TABLE copy.t (id int PRIMARY KEY); INSERT INTO copy.t VALUES (1)")
    tables = Tables(daemons(), source(database), ERASURE, schema="copy")
    tables.expect("t", [(1,)])

    database.sql("DROP TABLE copy.t; CREATE TABLE copy.v (id int PRIMARY KEY); INSERT INTO copy.v VALUES (1)")
    eventually(reported, ["shop.copy.t"], tables.worker)
    tables.expect("v", [(1,)])

    database.sql("ALTER TABLE copy.v RENAME TO " + ("u" if isinstance(database, postgres.Server) else "copy.u"))
    database.sql("INSERT INTO copy.u VALUES (2)")
    tables.expect("v", [(1,), (2,)])
    assert reported() == ["shop.copy.t"]

    database.sql("DROP TABLE copy.u; CREATE TABLE copy.t (id int PRIMARY KEY); INSERT INTO copy.t VALUES (1)")
    eventually(reported, ["shop.copy.v"], tables.worker)

    shutil.rmtree(tables.warehouse.directory("shop.copy.v"))
    [report] = problems(tables.worker, "lake", "old_table_kept")
    assert cli(tables.daemon, *report["diagnostic"]["remedies"][-1]["action"]["command"][1:]).returncode == 0

    for restarts in (False, True):
        if restarts:
            tables.daemon.restart()
        database.sql(f"INSERT INTO copy.t VALUES ({2 + restarts})")
        tables.wait_until_complete()
        assert health(tables.worker, "lake")["health"] == "HEALTHY", cli(tables.daemon, "why").stdout


@pytest.mark.slow
def test_an_idle_table_behind_a_router_is_erased_after_a_restart(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE TABLE t (name text PRIMARY KEY); INSERT INTO t VALUES ('kept'), ('unwanted')")
    router = {"transforms": "changes,r", "transforms.r.type": "RegexRouter", "transforms.r.regex": ".+", "transforms.r.replacement": "$0_x"}
    tables = Tables(daemons(), source(pg), router)
    tables.expect("t_x", [("kept",), ("unwanted",)])

    pg.sql("DELETE FROM t WHERE name = 'unwanted'")
    tables.wait_until_complete()

    assert tables.worker.call("PATCH", "/connectors/lake/config", ERASURE).status == 200
    tables.expect_stored({"kept"}, {"kept", "unwanted"})


@pytest.mark.slow
def test_excluded_and_replaced_columns_leave(daemons: Any, database: Any) -> None:  # noqa: F811
    database.sql("CREATE TABLE copy.t (id int PRIMARY KEY, a int, b int, c int); INSERT INTO copy.t VALUES (1, 2, 3, 4)")
    tables = Tables(daemons(), source(database), schema="copy")
    tables.expect("t", [(1, 2, 3, 4)])

    assert tables.worker.call("PATCH", "/connectors/shop/config", {"column.exclude.list": "copy.t.c"}).status == 200
    tables.expect("t", [(1, 2, 3)])

    database.sql("ALTER TABLE copy.t RENAME COLUMN a TO d")
    tables.wait_until_complete()
    tables.expect("t", [(1, 2, 3)])

    database.sql("ALTER TABLE copy.t " + ("ALTER b TYPE text" if isinstance(database, postgres.Server) else "MODIFY b text"))
    tables.expect("t", [(1, 2, "3")])
    assert tables.warehouse.load("shop.copy.t").schema().column_names == ["id", "d", "b", *ADDED]


@pytest.mark.slow
def test_a_dropped_column_leaves_behind_source_transforms(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    for key, name in enumerate(["t_old", "u"]):
        pg.sql(f"CREATE TABLE {name} (id int PRIMARY KEY, a int); INSERT INTO {name} VALUES ({key}, 10)")
    chain = {"transforms": "h,r", "transforms.h.type": "InsertHeader", "transforms.h.header": "origin", "transforms.h.value.literal": "shop",
             "transforms.r.type": "RegexRouter", "transforms.r.regex": "(.+)_old", "transforms.r.replacement": "$1"}
    tables = Tables(daemons(), source(pg) | chain)
    tables.expect("t", [(0, 10)])
    tables.expect("u", [(1, 10)])

    pg.sql("ALTER TABLE t_old DROP a; ALTER TABLE u DROP a")
    tables.expect("u", [(1,)])
    # No other table may write to the routed topic, so no row needs the column.
    tables.expect("t", [(0,)])


@pytest.mark.slow
def test_an_archive_keeps_its_columns(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("""CREATE TABLE t (id int PRIMARY KEY, a int) PARTITION BY LIST (id); CREATE TABLE plain (LIKE t INCLUDING ALL);
              CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1); CREATE TABLE t2 PARTITION OF t DEFAULT;
              INSERT INTO t VALUES (1, 10); INSERT INTO plain VALUES (1, 10)""")
    tables = Tables(daemons(), source(pg, **{"archive.dropped.partitions": "true"}))
    tables.wait_until_complete()

    pg.sql("DROP TABLE t1; ALTER TABLE t DROP a; INSERT INTO t VALUES (2); ALTER TABLE plain DROP a")
    tables.expect("plain", [(1,)])
    tables.wait_until_complete()
    tables.expect("t", [(1, 10), (2, None)])


def dismiss_changes(tables: Tables) -> bool:
    """Accepts the tables as they are. Returns whether the source has reported a change so far."""
    if not tables.worker.get("/v1/connectors/shop/table-changes").body:
        return False

    cli(tables.daemon, "resync", "shop", "--dismiss")
    return True


@pytest.mark.slow
def test_a_value_of_a_new_type_leaves_the_table_whole_until_its_gap_is_dismissed(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 10), (2, 20)")
    tables = Tables(daemons(), source(pg), {"resync.automatic": "false"})
    tables.wait_until_complete()

    pg.sql("ALTER TABLE t ALTER v TYPE text; UPDATE t SET v = 'new' WHERE id = 1")
    tables.expect_report("earlier rows have no value")
    assert cli(tables.daemon, "freshness", "lake", "--until", "now", "--wait", "3s").returncode != 0
    assert tables.query("t", "SELECT id, v FROM {table} ORDER BY id") == [(1, 10), (2, 20)]

    [report] = problems(tables.worker, "lake", "gap")
    assert cli(tables.daemon, *report["diagnostic"]["remedies"][-1]["action"]["command"][1:]).returncode == 0

    # The source has announced the conversion too, so readers keep the previous table until that is dismissed.
    eventually(lambda: dismiss_changes(tables), True, tables.worker)
    tables.expect("t", [(1, "new", None), (2, None, 20)])


@pytest.mark.slow
def test_a_comparison_repairs_without_a_truncation(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)")
    tables = Tables(daemons(), source(pg))
    tables.wait_until_complete()

    pg.sql("UPDATE t SET n = 0 WHERE id = 2; UPDATE t SET n = 2 WHERE id = 2")
    pg.sql("ALTER TABLE t ALTER n TYPE bigint USING CASE id WHEN 3 THEN 30 ELSE n END")
    tables.expect("t", [(1, 1), (2, 2), (3, 30)])
    assert tables.query("t", "SELECT __op FROM {table} WHERE id = 2") == [("u",)]


@pytest.mark.slow
def test_two_rows_with_one_key_are_a_difference(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1), (2, 2)")
    tables = Tables(daemons(), source(pg), {"resync.automatic": "false"})
    tables.wait_until_complete()

    # The update has another key, so it replaces no row.
    pg.sql("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD k int NOT NULL DEFAULT 0, ADD PRIMARY KEY (id, k)")
    pg.sql("UPDATE t SET n = 3 WHERE id = 1")
    eventually(lambda: dismiss_changes(tables), True, tables.worker)
    eventually(lambda: tables.query("t", "SELECT count(*) FROM {table}"), [(3,)], tables.worker)
    pg.sql("ALTER TABLE t DROP k, ADD PRIMARY KEY (id)")
    assert counts(verify(tables.daemon, DIFFERENT)) == {"t": 3}


@pytest.mark.slow
def test_the_remedies_of_stopped_tables_work(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("""CREATE TABLE bag (n int); ALTER TABLE bag REPLICA IDENTITY FULL; INSERT INTO bag VALUES (1);
              CREATE TABLE t (name text PRIMARY KEY); INSERT INTO t VALUES ('a'), ('b')""")
    old_rows = "transforms.changes.keyless.old.rows"
    tables = Tables(daemons(), source(pg), {old_rows: "false"})
    tables.expect("bag", [(1,)])

    assert tables.worker.call("PATCH", "/connectors/shop/config", {"column.mask.with.3.chars": "public.t.name"}).status == 400
    pg.sql("UPDATE bag SET n = 2")
    tables.expect_report(f"lacks `__before`; set {old_rows}=true")

    assert tables.worker.call("PATCH", "/connectors/lake/config", {old_rows: "true"}).status == 200
    tables.expect("bag", [(2,)])

    pg.sql("INSERT INTO t VALUES ('c')")
    tables.expect("t", [("a",), ("b",), ("c",)])


@pytest.mark.slow
def test_a_table_that_has_lost_a_data_file_is_replaced(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1), (2, 2)")
    tables = Tables(daemons(), source(pg))
    tables.wait_until_complete()

    for file in pathlib.Path(tables.warehouse.location).glob("**/*.parquet"):
        file.unlink()
    pg.sql("UPDATE t SET n = 3 WHERE id = 1")
    tables.expect("t", [(1, 3), (2, 2)])


@pytest.mark.slow
def test_a_partitioned_and_sorted_table_follows_a_migration(daemons: Any, pg: postgres.Server, scratch: Any) -> None:  # noqa: F811
    pg.sql("CREATE TABLE t (id int PRIMARY KEY, at timestamp, n int); INSERT INTO t VALUES (1, '2020-01-01', 1), (2, '2020-01-02', 2)")
    with iceberg_servers.servers(scratch) as (warehouse, _):
        tables = Tables(daemons(), source(pg), warehouse.sink_keys() | {"iceberg.tables.default-partition-by": "day(at)"})
        tables.wait_until_complete()
        with warehouse.load("shop.public.t").update_sort_order() as order:
            order.asc("n", IdentityTransform())

        pg.sql("ALTER TABLE t ALTER at TYPE timestamptz, ALTER n TYPE text")
        tables.wait_until_complete()
        pg.sql("UPDATE t SET n = 'new' WHERE id = 2")
        tables.wait_until_complete()

        table = warehouse.load("shop.public.t")
        assert table.sort_order().is_unsorted
        assert [table.schema().find_column_name(field.source_id) for field in table.spec().fields] == ["at"]
        assert sorted(table.scan().to_arrow()["n"].to_pylist()) == ["1", "new"]


@pytest.mark.slow
def test_partition_columns_stay_until_the_table_is_recreated(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE TABLE t (id int PRIMARY KEY, a int, b int); INSERT INTO t VALUES (1, 2, 3)")
    partition_by = "iceberg.tables.default-partition-by"
    tables = Tables(daemons(), source(pg), {partition_by: "a,b"})
    tables.expect("t", [(1, 2, 3)])

    pg.sql("ALTER TABLE t DROP a; INSERT INTO t VALUES (2, 4)")
    tables.expect_report("keeps the former column `a`")

    pg.sql("ALTER TABLE t ALTER b TYPE text")
    tables.expect_report("a partition field of that name")
    assert tables.query("t", "SELECT count(*) FROM {table}") == [(2,)]

    shutil.rmtree(tables.warehouse.directory("shop.public.t"))
    assert tables.worker.call("PATCH", "/connectors/lake/config", {partition_by: "b"}).status == 200
    tables.expect("t", [(1, "3"), (2, "4")])


@pytest.mark.slow
def test_a_rejected_namespace_names_its_remedy(daemons: Any, pg: postgres.Server, scratch: Any) -> None:  # noqa: F811
    def one_level(request: iceberg_servers.Request) -> iceberg_servers.Response:
        if request.method == "POST" and len(json.loads(request.body).get("namespace", [])) > 1:
            return iceberg_servers.Response.error(400, "BadRequestException", "nested namespace")
        return request.forward()

    pg.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    with iceberg_servers.servers(scratch) as (warehouse, _), iceberg_servers.proxy(warehouse.uri, one_level) as uri:
        tables = Tables(daemons(), source(pg), warehouse.sink_keys() | {"iceberg.catalog.uri": uri})
        tables.expect_report("only one level of namespace")


@pytest.mark.slow
def test_erasure_aborts_only_the_tables_own_uploads(daemons: Any, pg: postgres.Server, scratch: Any) -> None:  # noqa: F811
    pg.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    bucket = iceberg_servers.BUCKET
    with iceberg_servers.moto(scratch) as url:
        tables = Tables(daemons(), source(pg), Warehouse(f"s3://{bucket}/current", s3=url).sink_keys() | ERASURE)
        tables.wait_until_complete()

        client = iceberg_servers.s3_client(url)
        [file] = client.list_objects_v2(Bucket=bucket, Prefix="current/shop/public/t/data/")["Contents"]
        directory, name = file["Key"].rsplit("/", 1)
        foreign = f"{directory}/spark.parquet"
        for key in (foreign, f"{directory}/0{name}"):
            client.create_multipart_upload(Bucket=bucket, Key=key)

        eventually(lambda: [upload["Key"] for upload in client.list_multipart_uploads(Bucket=bucket)["Uploads"]], [foreign], tables.worker)
