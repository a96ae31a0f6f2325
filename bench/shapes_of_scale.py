"""The shapes that show how the cost of the README's pipeline follows its number of tables."""
import collections
import dataclasses
import functools
import time
from collections.abc import Iterator

import pyarrow.parquet

from measure import commands_cpu_seconds, cpu_seconds, memory_mb
from shape_parts import (
    FILE_SECONDS,
    README_KEYS,
    TRICKLE_RATE,
    Figures,
    Node,
    Run,
    database,
    insert,
    node,
)

# A sink that has written no file for three of its intervals has stopped.
STALL_SECONDS = 3 * FILE_SECONDS
# Listing thousands of folders, or of metrics, takes CPU from the node.
POLL_SECONDS = 2
PAGE_ROUTES = ["/v1/pipelines/shop", "/v1/connectors/shop/health", "/v1/connectors/shop/metrics"]


def wait_for_records(run: Run, records: int) -> None:
    """Waits until the sink has read the records. The last release may never write their files.

    Announcements count as records, and the last release writes none. So the count must also have stopped growing.
    """
    def are_read() -> bool:
        before = sum(run.node.records_by_task())
        time.sleep(POLL_SECONDS)
        return sum(run.node.records_by_task()) == before >= records

    run.node.wait(are_read, f"the sink has read {records} records")


def trickle_percent(run: Run, tables: int) -> float:
    """The share of a core for twenty transactions a second over the first tables."""
    changes = run.scaled(FILE_SECONDS) * TRICKLE_RATE
    # This interval's files still have the earlier changes.
    run.update(tables, changes + 3 * TRICKLE_RATE, TRICKLE_RATE)

    used = run.node.measure(functools.partial(run.update, tables, changes, TRICKLE_RATE))
    return 100 * used.cpu_seconds / used.seconds


def quiet_tables(run: Run) -> Iterator[Figures]:
    """Twenty transactions a second over 200 tables, then beside 1,800 quiet ones, and then over all 2,000."""
    few = run.scaled(200)
    many = 10 * few
    run.start_source(README_KEYS)
    run.node.write_files()

    def add_tables(first: int, count: int) -> None:
        records = sum(run.node.records_by_task())
        run.create_tables(count, insert(1), first=first)
        wait_for_records(run, records + count - first)
        # The first change of each table registers its schemas.
        run.update(count, count)
        wait_for_records(run, records + 2 * count - first)

    add_tables(0, few)
    alone = trickle_percent(run, few)
    yield {"variant": f"{few} tables", "core_percent": alone}

    add_tables(few, many)
    for changing in (few, many):
        percent = trickle_percent(run, changing)
        yield {"variant": f"{changing} of {many}", "core_percent": percent, f"times_{few}_tables": percent / alone}


def tasks(run: Run) -> Iterator[Figures]:
    """The tables that the less busy of two tasks takes, after the second one was added."""
    tables = run.scaled(200)
    run.create_tables(tables, insert(1))
    run.start_source(README_KEYS)
    run.node.write_files(1)
    run.node.wait_for_rows(tables)

    run.node.write_files(1, {"tasks.max": "2"})
    run.node.worker.wait_for_states("lake", "RUNNING", "RUNNING", "RUNNING")
    # A task is RUNNING before its group has given it tables.
    time.sleep(10)

    before = run.node.records_by_task()
    run.update(tables, tables)
    run.node.wait_for_rows(2 * tables)
    taken = [late - early for early, late in zip(before, run.node.records_by_task(), strict=True)]
    yield {"tables": tables, "tables_of_the_second_task": min(taken)}


def reaches_rows(started: Node, rows: int) -> bool:
    """Waits until the files have this many rows, or until the sink has stopped."""
    written = started.rows()
    grown_at = time.monotonic()
    while written < rows:
        if time.monotonic() > grown_at + STALL_SECONDS:
            return False

        time.sleep(POLL_SECONDS)
        earlier = written
        written = started.rows()
        if written > earlier:
            grown_at = time.monotonic()
    return True


def equal_tables(started: Node, quantities: list[int]) -> int:
    """The tables whose files have exactly one row for each of these values."""
    found = collections.defaultdict(list)
    for file in started.file_rows:
        found[file.parent].extend(pyarrow.parquet.ParquetFile(file).read(["quantity"]).column(0).to_pylist())
    return sum(sorted(values) == quantities for values in found.values())


def seconds_to_explain(started: Node) -> Figures:
    """The CPU of `levada why` with that of the node, and the node's for the requests of the pipeline's page."""
    def own_and_node() -> float:
        return commands_cpu_seconds() + started.cpu_seconds()

    before = own_and_node()
    started.command("why")
    between = own_and_node()
    for route in PAGE_ROUTES:
        response = started.worker.get(route)
        assert response.status == 200, response

    return {"why_cpu_s": between - before, "page_cpu_s": own_and_node() - between}


def life_of(run: Run, tables: int) -> Figures:
    """The first read, a change in each table, a restart, and another change in each."""
    run.create_tables(tables, insert(1))
    began = time.monotonic()
    run.start_source(README_KEYS)
    # With the preset's 30 seconds, the time would mostly be that of its timer.
    run.node.write_files(keys={"rotate.schedule.interval.ms": "5000"})
    if not reaches_rows(run.node, tables):
        return {"equal_tables": 0, "stopped_at_rows": run.node.rows()}

    run.update(tables, tables)
    if not reaches_rows(run.node, 2 * tables):
        return {"equal_tables": 0, "stopped_at_rows": run.node.rows()}

    cpu = cpu_seconds(run.node.daemon.pid)
    peak_mb = memory_mb("VmHWM", run.node.daemon.pid)
    run.node.daemon.stop()
    run.node.start()
    run.update(tables, tables)
    if not reaches_rows(run.node, 3 * tables):
        return {"equal_tables": 0, "stopped_at_rows": run.node.rows()}

    figures: Figures = {"seconds": time.monotonic() - began, "cpu_s": cpu + cpu_seconds(run.node.daemon.pid),
                        "memory_mb": max(peak_mb, memory_mb("VmHWM", run.node.daemon.pid))}
    return figures | seconds_to_explain(run.node) | {"equal_tables": equal_tables(run.node, [1, 2, 3])}


def growth(run: Run) -> Iterator[Figures]:
    """A pipeline of 1,000 tables, and another of 10,000."""
    few = run.scaled(1000)
    with database("postgres") as server, node(run.node.daemon.binary, "shapes-smaller") as started:
        smaller = life_of(dataclasses.replace(run, database=server, node=started), few)
    yield {"variant": f"{few} tables"} | smaller

    larger = life_of(run, 10 * few)
    for key in ("seconds", "cpu_s", "memory_mb"):
        small = smaller.get(key)
        large = larger.get(key)
        if isinstance(small, float) and isinstance(large, float):
            larger[f"{key}_times_{few}"] = large / small
    yield {"variant": f"{10 * few} tables"} | larger
