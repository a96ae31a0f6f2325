"""One CSV file -> typed Parquet: through a topic with `preset=import` and `preset=json`, and directly with DuckDB.

A row has about 100 bytes, so `--lines 10000000` gives a file of 1 GB. Both results must have the same types and rows.
With LEVADA_EARLIER_BIN, that binary imports the file too."""
import argparse
import math
import pathlib
import shutil
import time

import duckdb

from measure import (
    connect,
    cpu_seconds,
    daemon,
    earlier_binary,
    figure,
    fresh,
    levada,
    median,
    memory_mb,
)

LIMIT_SECONDS = 900
# The preset closes a file at this many rows.
FILE_ROWS = 1_000_000
COLUMNS = "id, customer, zip, quantity, amount, paid, ordered, note"


def write(path: pathlib.Path, rows: int) -> None:
    duckdb.sql(f"""COPY (
        SELECT n AS id, 'customer ' || hash(n) % 50000 AS customer, lpad((hash(n, 1) % 99999)::text, 5, '0') AS zip,
               n % 17 AS quantity, hash(n, 2) % 100000 / 100 AS amount, n % 3 = 0 AS paid,
               TIMESTAMP '2026-01-01' + to_seconds(n) AS ordered, 'ref, ' || left(md5(n::text), 28) AS note
        FROM range({rows}) AS numbers(n)) TO '{path}'""")


def digest(directory: pathlib.Path) -> object:
    """The column types, the number of rows and a checksum of a directory's Parquet files."""
    table = duckdb.read_parquet(f"{directory}/*.parquet").project(COLUMNS)
    return table.types, table.aggregate(f"count(*), sum(hash({COLUMNS}))").fetchall()


def written_rows(directory: pathlib.Path) -> int:
    if not list(directory.glob("*.parquet")):
        return 0
    return len(duckdb.read_parquet(f"{directory}/*.parquet"))


def duckdb_cpu_seconds(source: pathlib.Path, target: pathlib.Path) -> float:
    with duckdb.connect() as sql:
        sql.execute("SET threads = 1")
        before = time.process_time()
        sql.execute(f"COPY (FROM read_csv('{source}')) TO '{target}/rows.parquet'")
        return time.process_time() - before


def file_keys(rows: int) -> dict[str, str]:
    """Ends the last file with the last row if that is possible, so that the node's idle time is not measured."""
    file_rows, rest = divmod(rows, math.ceil(rows / FILE_ROWS))
    return {} if rest else {"flush.size": str(file_rows), "rotate.schedule.interval.ms": "-1"}


def levada_run(binary: pathlib.Path, source: pathlib.Path, rows: int, expected: object) -> tuple[float, float]:
    """Returns the node's CPU seconds and its peak memory."""
    node = daemon("import", binary=binary)
    try:
        lake = node.directory / "lake"
        worker = connect.Connect(node.rest_url)
        connectors = {
            "in": {"connector.class": "DirectorySource", "preset": "import", "input.path": str(source.parent), "topic": "rows"},
            "out": {"connector.class": "DirectorySink", "preset": "json", "path": str(lake), "topics": "rows", **file_keys(rows)},
        }

        before = cpu_seconds(node.pid)
        for name, config in connectors.items():
            response = worker.create(name, config)
            assert response.status == 201, response

        deadline = time.monotonic() + LIMIT_SECONDS
        while written_rows(lake / "rows") < rows:
            assert time.monotonic() < deadline, worker.get("/v1/connectors")
            time.sleep(0.5)
        cpu = cpu_seconds(node.pid) - before

        assert digest(lake / "rows") == expected
        return cpu, memory_mb("VmHWM", node.pid)
    finally:
        node.kill9()
        shutil.rmtree(node.directory)


def main(options: argparse.Namespace) -> None:
    source = fresh("import-csv") / "rows.csv"
    direct = fresh("import-duckdb")
    write(source, options.lines)

    binaries = {"Levada": levada.BINARY}
    if earlier := earlier_binary():
        binaries = {"earlier binary": earlier, **binaries}

    # The sides take turns, so that a slow phase of the machine affects all of them.
    duckdb_cpu = []
    runs: dict[str, list[tuple[float, float]]] = {who: [] for who in binaries}
    for _ in range(options.runs):
        duckdb_cpu.append(duckdb_cpu_seconds(source, direct))
        expected = digest(direct)
        for who, binary in binaries.items():
            runs[who].append(levada_run(binary, source, options.lines, expected))

    figure("import", who="DuckDB, one thread", rows=options.lines, file_mb=source.stat().st_size / 1e6, cpu_s=median(duckdb_cpu))
    for who, measured in runs.items():
        cpu, peaks = zip(*measured, strict=True)
        ratios = [own / reference for own, reference in zip(cpu, duckdb_cpu, strict=True)]
        figure("import", who=who, rows=options.lines, cpu_s=median(cpu), times_duckdb=median(ratios), peak_rss_mb=median(peaks),
               cpu_of_runs=[round(seconds, 2) for seconds in cpu])

    shutil.rmtree(source.parent)
    shutil.rmtree(direct)
