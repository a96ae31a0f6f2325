"""The repair after a dropped partition reads only the rows outside the partitions that remain."""
from typing import Any

import pytest

from fixtures import levada
from fixtures.changes.change_files import eventually
from fixtures.changes.configs import pg, source  # noqa: F401
from fixtures.changes.current_tables import Tables
from fixtures.changes.verification import EQUAL, verify
from fixtures.databases import postgres

DAYS = 5
ROWS_PER_DAY = 2000
# Each table is partitioned by a column of another type.
TYPES = {"days": "date", "times": "timestamp", "instants": "timestamptz", "numbers": "bigint"}


def bound(table: str, day: int) -> str:
    return f"'{day}'" if table == "numbers" else f"'2024-01-{day + 1:02}'"


def create_table(table: str) -> str:
    sql = f"CREATE TABLE {table} (id int, at {TYPES[table]}, PRIMARY KEY (id, at)) PARTITION BY RANGE (at);"
    for day in range(DAYS):
        sql += f"""CREATE TABLE {table}_{day} PARTITION OF {table} FOR VALUES FROM ({bound(table, day)}) TO ({bound(table, day + 1)});
                   INSERT INTO {table} SELECT generate_series(1, {ROWS_PER_DAY}), {bound(table, day)};"""
    return sql


@pytest.mark.slow
def test_the_remaining_partitions_are_not_read_and_no_row_of_the_source_is_deleted(
    daemons: Any, pg: postgres.Server,  # noqa: F811
) -> None:
    def expect_rows(count: int) -> None:
        for table in TYPES:
            eventually(lambda table=table: tables.query(table, "SELECT count(*) FROM {table}"), [(count,)], tables.worker)
        tables.wait_until_complete()

    pg.sql("".join(map(create_table, TYPES)))
    tables = Tables(daemons(), source(pg))
    expect_rows(DAYS * ROWS_PER_DAY)

    # A default partition takes over the dropped range, and gets some of its keys again.
    for table in TYPES:
        pg.sql(f"""BEGIN; DROP TABLE {table}_0; CREATE TABLE {table}_rest PARTITION OF {table} DEFAULT;
                   INSERT INTO {table} SELECT generate_series(1, 10), {bound(table, 0)}; COMMIT""")
    expect_rows((DAYS - 1) * ROWS_PER_DAY + 10)

    # The range of the newest partition lies after those that remain.
    for table in TYPES:
        pg.sql(f"ALTER TABLE {table} DETACH PARTITION {table}_{DAYS - 1}")
    expect_rows((DAYS - 2) * ROWS_PER_DAY + 10)

    # A session reports its statistics when it ends.
    tables.worker.put("/connectors/shop/stop")
    others = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
    levada.wait_for(lambda: pg.sql(others) == "0", 120, "the sessions have ended")
    most_read = pg.sql("SELECT max(seq_tup_read + idx_tup_fetch) FROM pg_stat_user_tables WHERE relname ~ '_[123]$'")
    assert int(most_read) < 2 * ROWS_PER_DAY, "only the first read needs these rows"

    tables.worker.put("/connectors/shop/resume")
    for table in TYPES:
        values = f"FROM ({bound(table, DAYS - 1)}) TO ({bound(table, DAYS)})"
        pg.sql(f"ALTER TABLE {table} ATTACH PARTITION {table}_{DAYS - 1} FOR VALUES {values}")
    expect_rows((DAYS - 1) * ROWS_PER_DAY + 10)
    verify(tables.daemon, EQUAL)
