"""With `preset=changes`, Iceberg renames tables and columns in place, and nothing is read again."""
from collections.abc import Iterator
from typing import Any

import pytest

from fixtures.changes.configs import pg, source  # noqa: F401
from fixtures.changes.current_tables import Tables
from fixtures.changes.history import TABLE, History
from fixtures.changes.verification import EQUAL, verify
from fixtures.databases import postgres
from fixtures.stores import iceberg_servers
from fixtures.stores.iceberg_readers import Warehouse
from fixtures.worker.health import problems

pytestmark = pytest.mark.slow


@pytest.fixture(params=["rest", "glue"])
def warehouse(request: pytest.FixtureRequest, scratch: Any) -> Iterator[Warehouse]:
    if request.param == "rest":
        with iceberg_servers.servers(scratch) as (local, _):
            yield local
    else:
        with iceberg_servers.moto(scratch) as url:
            yield Warehouse(f"s3://{iceberg_servers.BUCKET}/glue", s3=url, glue=url)


def rows(table: Any, *columns: str) -> list[tuple[Any, ...]]:
    return sorted((tuple(row[name] for name in columns) for row in table.scan().to_arrow().to_pylist()), key=str)


def test_a_table_keeps_its_uuid_and_its_fields(daemons: Any, pg: postgres.Server, warehouse: Warehouse) -> None:  # noqa: F811
    def load(schema: str, name: str) -> Any:
        return warehouse.load(f"shop{'__' if warehouse.glue else '.'}{schema}.{name}")

    pg.sql("CREATE TABLE invoices (id int PRIMARY KEY, a int, b int); INSERT INTO invoices VALUES (1, 10, 20), (2, 11, 21)")
    tables = Tables(daemons(), source(pg), warehouse.sink_keys())
    tables.wait_until_complete()
    before = load("public", "invoices")

    pg.sql("""ALTER TABLE invoices RENAME TO bills; ALTER TABLE bills RENAME id TO no;
              ALTER TABLE bills RENAME a TO c; ALTER TABLE bills RENAME b TO a; ALTER TABLE bills RENAME c TO b;
              UPDATE bills SET a = 22 WHERE no = 2""")
    tables.wait_until_complete()

    tables.daemon.restart()
    pg.sql("INSERT INTO bills VALUES (3, 12, 23)")
    tables.wait_until_complete()

    after = load("public", "bills")
    assert after.metadata.table_uuid == before.metadata.table_uuid
    assert [field.field_id for field in after.schema().fields] == [field.field_id for field in before.schema().fields]
    assert rows(after, "no", "b", "a", "__op") == [(1, 10, 20, "r"), (2, 11, 22, "u"), (3, 12, 23, "c")]

    [verified] = verify(tables.daemon, EQUAL).values()
    assert (verified["source_tables"], verified["target_rows"]) == (["public.bills"], 3)
    assert tables.worker.get("/iceberg/v1/lake/namespaces/public/tables/bills").status == 200
    assert problems(tables.worker, "lake", "name_taken") == []


def test_a_history_keeps_the_column_whose_name_another_takes(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE TABLE t (id int PRIMARY KEY, amount int); INSERT INTO t VALUES (1, 5)")
    history = History(daemons(), pg)
    history.wait_until_complete()

    pg.sql("ALTER TABLE t ADD amount_new int; UPDATE t SET amount_new = amount * 100")
    history.wait_until_complete()
    pg.sql("ALTER TABLE t DROP amount; ALTER TABLE t RENAME amount_new TO amount; INSERT INTO t VALUES (2, 700)")
    history.wait_until_complete()

    changes = rows(history.warehouse.load(TABLE), "__op", "id", "amount__1", "amount")
    assert [change for change in changes if change[0] != "t"] == [("c", 2, None, 700), ("r", 1, 5, None), ("u", 1, 5, 500)]
