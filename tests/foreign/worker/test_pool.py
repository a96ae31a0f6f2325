"""The pool's jobs end in random order, and topics and files still get each record once and in order."""
import collections
import contextlib
import pathlib
import random
from collections.abc import Callable
from typing import Any

import confluent_kafka
import duckdb
import pytest

from fixtures import levada
from fixtures.background import repeating
from fixtures.broker import topics
from fixtures.changes.change_files import eventually
from fixtures.changes.configs import FILES, create, pg, source  # noqa: F401
from fixtures.changes.slow_reads import Pipeline
from fixtures.databases import postgres

Daemons = Callable[[], Any]
FAST = {"snapshot.max.rows.per.second": "0", "max.batch.size": "2048", "snapshot.max.threads": "1"}


@pytest.fixture(autouse=True)
def delayed_pool(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LEVADA_NODE_POOL_THREADS", "16")
    monkeypatch.setenv("LEVADA_TEST_POOL_DELAY_MS", "80")


def fill(server: postgres.Server, rows: int) -> None:
    server.sql("CREATE SCHEMA copy; CREATE TABLE copy.items (id int PRIMARY KEY, n int, pad text, price numeric(9, 2))")
    server.sql(f"INSERT INTO copy.items SELECT g, 0, repeat(md5(g::text), 20), g FROM generate_series(1, {rows}) g")


def select(directory: pathlib.Path, columns: str) -> list[tuple[Any, ...]]:
    files = [str(path) for path in directory.rglob("*.parquet")]
    if not files:
        return []
    with duckdb.connect() as sql:
        query = f"SELECT {columns} FROM read_parquet(?, union_by_name = true) ORDER BY __offset"
        return sql.execute(query, [files]).fetchall()


def has_pool(daemon: levada.Daemon) -> bool:
    for thread in pathlib.Path(f"/proc/{daemon.pid}/task").iterdir():
        with contextlib.suppress(OSError):
            if (thread / "comm").read_text() == "pool-15\n":
                return True
    return False


@pytest.mark.parametrize(("rows", "crashes"), [(24_000, 2), pytest.param(120_000, 8, marks=pytest.mark.slow)])
def test_rows_and_changes_arrive_once_and_in_order_through_kill9(
    daemons: Daemons, pg: postgres.Server, rows: int, crashes: int,  # noqa: F811
) -> None:
    fill(pg, rows)
    pipeline = Pipeline(daemons, pg, FAST)
    directory = pipeline.directory("items")
    pipeline.wait(lambda: select(directory, "id"))
    assert has_pool(pipeline.daemon)

    def update() -> None:
        pg.sql(f"UPDATE copy.items SET n = n + 1 WHERE id = {random.randrange(1, rows, 1000)}")

    with repeating(update):
        for crash in range(crashes):
            pipeline.wait(lambda target=rows * crash // (crashes + 2): len(select(directory, "id")) > target)
            pipeline.crash()

    # These changes fill several batches.
    pg.sql("UPDATE copy.items SET n = n + 1 WHERE id % 10 = 1")
    pipeline.wait_until_equal("items")
    pipeline.wait_until_complete()

    updates: collections.Counter[int] = collections.Counter()
    for operation, key, version, is_intact in select(directory, "__op, id, n, pad = repeat(md5(id::text), 20)"):
        updates[key] += operation == "u"
        assert version == updates[key], (operation, key)
        assert is_intact, key

    # The event of a change may replace its row's read.
    read = pipeline.ids("items", "r")
    assert len(read) == len(set(read))
    assert [key for key in read if not updates[key]] == [key for key in range(1, rows + 1) if not updates[key]]


def test_a_bad_record_within_a_chunk_fails_alone(daemons: Daemons, pg: postgres.Server) -> None:  # noqa: F811
    rows, damaged, tombstone = 4000, {1700, 3000, 3001}, 2500
    fill(pg, rows)
    daemon = daemons()
    worker = create(daemon, shop=source(pg) | FAST)

    events = topics.read(daemon, "shop.copy.items", rows)

    producer = confluent_kafka.Producer({"bootstrap.servers": daemon.bootstrap, "enable.idempotence": True})
    for key, event in enumerate(events, start=1):
        producer.produce("damaged", event.value()[:-20] if key in damaged else event.value(), event.key(), 0)
        if key == tombstone:
            producer.produce("damaged", None, event.key(), 0)
    assert producer.flush(60) == 0

    sink = FILES | {"topics.regex": "damaged", "path": "lake", "errors.tolerance": "all"}
    assert worker.create("lake", sink).status == 201
    expected = [(key, key - 1 + (key > tombstone)) for key in range(1, rows + 1) if key not in damaged]
    eventually(lambda: select(daemon.directory / "lake/damaged", "id, __offset"), expected, worker)


@pytest.mark.slow
def test_a_column_becomes_text_within_a_block(daemons: Daemons, pg: postgres.Server) -> None:  # noqa: F811
    fill(pg, 500)
    pg.sql("INSERT INTO copy.items VALUES (501, 0, '', 'NaN')")
    pg.sql("INSERT INTO copy.items SELECT id + 501, n, pad, price FROM copy.items")
    pipeline = Pipeline(daemons, pg, FAST)

    expected = [(line,) for line in pg.sql("SELECT upper(price::text) FROM copy.items ORDER BY id").splitlines()]
    eventually(lambda: select(pipeline.directory("items"), "upper(price::text)"), expected, pipeline.worker)
