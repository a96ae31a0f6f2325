"""`preset=mirror` from PostgreSQL to Iceberg: each catalog follows the migrations, and readers see a reload only at its end."""
import dataclasses

import pytest

import iceberg_readers
import iceberg_servers
import levada
import mirror
import postgres
from iceberg_readers import Warehouse
from mirror_iceberg import IcebergTarget

# One of each kind of commit: a new schema, a reload, and a rename.
QUICK = {"swap_columns", "widen_type", "text_to_int", "change_key", "no_key", "rename_table", "new_empty_table"}


@pytest.fixture(scope="module")
def server():
    with postgres.temporary_server(fsync="off", max_replication_slots=30, max_wal_senders=30) as server:
        yield server


@pytest.fixture(scope="module")
def catalogs(tmp_path_factory):
    with iceberg_servers.servers(tmp_path_factory.mktemp("catalogs")) as (local, remote):
        yield {"rest": local, "glue": Warehouse(f"s3://{iceberg_servers.BUCKET}/glue", s3=remote.s3, glue=remote.s3)}


@pytest.fixture
def mirrors(server, daemons, unique, tmp_path):
    """A factory of pipelines, by default into a Hadoop catalog."""
    def make(warehouse=None):
        name = unique("db").replace("-", "_")
        target = IcebergTarget(warehouse, f"{name}_") if warehouse else IcebergTarget(Warehouse(str(tmp_path / "warehouse")))
        return mirror.Mirror(server, daemons(), name, target)

    return make


def check_other_readers(pipe, readers, *tables):
    for table in tables:
        expected, _ = pipe.source.read("public", table)
        for reader in readers:
            (found,) = reader(pipe.target.warehouse, f"{pipe.target.prefix}public.{table}", ["true"])
            rows = [[None if row[column] is None else str(row[column]) for column in expected.columns] for row in found.to_pylist()]
            assert sorted(rows, key=str) == sorted(expected.rows, key=str), (table, reader.__name__)


def test_columns_keys_and_names_are_followed(mirrors):
    pipe = mirrors()
    mirror.follow_all(pipe, [one for one in mirror.MIGRATIONS if one.table in QUICK])
    check_other_readers(pipe, [iceberg_readers.with_duckdb], "swap_columns", "text_to_int", "change_key", "renamed_table")


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize(("catalog", "backlog"), [("hadoop", None), ("hadoop", mirror.SINK), ("rest", mirror.SOURCE), ("glue", None)])
def test_every_migration_is_followed(mirrors, request, catalog, backlog):
    pipe = mirrors(None if catalog == "hadoop" else request.getfixturevalue("catalogs")[catalog])
    mirror.follow_all(pipe, backlog=backlog)
    readers = {"hadoop": [iceberg_readers.with_duckdb, iceberg_readers.with_java], "rest": [iceberg_readers.with_duckdb], "glue": []}
    check_other_readers(pipe, readers[catalog], "swap_columns", "text_to_int", "change_key", "no_key_default", "renamed_table")


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("version", ["2", "3"])
def test_a_large_reload_appears_at_once_despite_a_crash(mirrors, version):
    pipe, count = mirrors(), 100_000
    pipe.source.sql(f"CREATE TABLE large (id int PRIMARY KEY, n int); INSERT INTO large SELECT g, g FROM generate_series(1, {count}) g")
    pipe.start(sink={"buffer.memory.bytes": "1000000", "iceberg.tables.auto-create-props.format-version": version})
    pipe.wait_until_equal()
    pipe.source.sql("ALTER TABLE large DROP CONSTRAINT large_pkey, ALTER n TYPE text USING 'n' || n, ADD PRIMARY KEY (n)")

    @dataclasses.dataclass
    class Seen:
        is_reloaded: bool
        staged_rows: int

    def observe():
        table = pipe.target.warehouse.load("public.large")
        rows, staged = table.scan().to_arrow(), table.snapshot_by_name("levada-reload")
        assert (rows.num_rows, rows["n"].null_count) == (count, 0)
        return Seen(rows["n"].type != "int32", int(staged.summary["total-records"]) if staged else 0)

    levada.wait_for(lambda: observe().staged_rows, 120, "the reload has committed rows")
    pipe.crash()
    levada.wait_for(lambda: observe().is_reloaded, 300, lambda: pipe.describe({}))
    assert not pipe.differences() and not observe().staged_rows
    pipe.wait_until_settled()
    pipe.verify()
