"""The files of a change log keep each column's first name, in every format and target."""
import pathlib
from typing import Any

import duckdb
import pytest

from fixtures.changes.change_files import current_rows, download, eventually
from fixtures.changes.configs import FILES, create, database, pg, source  # noqa: F401
from fixtures.changes.pipeline import Pipeline, cli
from fixtures.changes.verification import EQUAL, verify
from fixtures.databases import postgres
from fixtures.stores.moto_s3 import bucket, store  # noqa: F401

pytestmark = pytest.mark.slow


def wait_for(daemon: Any, *sinks: str) -> None:
    for sink in sinks:
        done = cli(daemon, "freshness", sink, "--until", "now", "--wait", "100s")
        assert done.returncode == 0, done.stdout + done.stderr


def count(directory: pathlib.Path, operation: str) -> int:
    changes = duckdb.read_parquet(f"{directory}/*.parquet", union_by_name=True)
    return len(changes.filter(f"__op = '{operation}'").select("__offset").fetchall())


def is_outdated(directory: pathlib.Path) -> bool:
    return bool(duckdb.sql(f"FROM parquet_kv_metadata('{directory}/*.parquet') WHERE key = 'levada.outdated'").fetchall())


def test_exchanged_names_cost_no_read_in_any_format(daemons: Any, database: Any, store: Any, bucket: str, tmp_path: pathlib.Path) -> None:  # noqa: F811
    database.sql("CREATE TABLE copy.t (id int PRIMARY KEY, a int, b int); INSERT INTO copy.t VALUES (1, 10, 11)")
    s3 = {"connector.class": "S3Sink", "s3.bucket.name": bucket, "store.url": store.meta.endpoint_url, "aws.access.key.id": "key",
          "aws.secret.access.key": "secret"}
    sinks = {"lake": FILES | {"path": "out"}, "bucket": FILES | s3, "json": FILES | {"path": "out", "format.class": "JsonFormat"},
             "avro": FILES | {"path": "out", "format.class": "AvroFormat"}}
    daemon = daemons()
    worker = create(daemon, shop=source(database), **sinks)
    wait_for(daemon, *sinks)

    renames = [("id", "code"), ("a", "spare"), ("b", "a"), ("spare", "b")]
    database.sql("; ".join(f"ALTER TABLE copy.t RENAME COLUMN {old} TO {new}" for old, new in renames))
    database.sql("INSERT INTO copy.t VALUES (2, 20, 21)")
    wait_for(daemon, *sinks)

    daemon.kill9()
    database.sql("INSERT INTO copy.t VALUES (3, 30, 31)")
    daemon.start()

    out, rows = daemon.directory / "out/shop.copy.t", [(1, 10, 11), (2, 20, 21), (3, 30, 31)]
    eventually(lambda: current_rows(out, "id, a, b"), rows, worker)
    eventually(lambda: current_rows(out, "id, a, b", "json"), rows, worker)
    eventually(lambda: current_rows(download(store, bucket, tmp_path / "objects") / "shop.copy.t", "id, a, b"), rows, worker)

    wait_for(daemon, *sinks)
    for sink in sinks:
        verify(daemon, EQUAL, sink=sink)
    assert count(out, "r") == 1
    assert not is_outdated(out)


def test_a_taken_name_resynchronizes_the_files_and_a_dropped_column_outdates_them(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE SCHEMA copy")
    for table in ("freed", "contracted", "idle"):
        pg.sql(f"CREATE TABLE copy.{table} (id int PRIMARY KEY, amount int, amount_new int); INSERT INTO copy.{table} VALUES (1, 10, 11)")
    pipe = Pipeline(daemons(), pg)
    wait_for(pipe.daemon, "lake")

    pg.sql("ALTER TABLE copy.freed RENAME amount TO total; ALTER TABLE copy.freed ADD amount int; INSERT INTO copy.freed VALUES (2, 20, 21, 22)")
    pg.sql("ALTER TABLE copy.contracted DROP amount; ALTER TABLE copy.contracted RENAME amount_new TO amount")
    pg.sql("ALTER TABLE copy.idle DROP amount")

    pipe.expect("freed", "id, total, amount", [(1, 10, None), (2, 20, 22)])
    pipe.expect("contracted", "id, amount", [(1, 11)])
    eventually(lambda: is_outdated(pipe.directory("idle")), True, pipe.worker)

    wait_for(pipe.daemon, "lake")
    verify(pipe.daemon, EQUAL)
    assert count(pipe.directory("idle"), "r") == 1
    eventually(lambda: pipe.worker.get("/v1/connectors/lake/health").body["health"], "HEALTHY", pipe.worker)


def test_a_rename_is_repaired_only_if_it_changes_a_transformed_field(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE SCHEMA copy; CREATE TABLE copy.t (id int PRIMARY KEY, a int, b int); INSERT INTO copy.t VALUES (1, 10, 11)")
    label = {"transforms": "label", "transforms.label.type": "ReplaceField$Value", "transforms.label.renames": "a:labelled"}
    pipe = Pipeline(daemons(), pg, FILES | label)
    pipe.expect("t", "id, labelled, b", [(1, 10, 11)])

    pg.sql("ALTER TABLE copy.t RENAME b TO y; INSERT INTO copy.t VALUES (2, 20, 21)")
    pipe.expect("t", "id, labelled, b", [(1, 10, 11), (2, 20, 21)])
    assert count(pipe.directory("t"), "r") == 1

    pg.sql("ALTER TABLE copy.t RENAME a TO x; INSERT INTO copy.t VALUES (3, 30, 31)")
    pipe.expect("t", "id, x, y", [(1, 10, 11), (2, 20, 21), (3, 30, 31)])
