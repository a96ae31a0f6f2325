"""The main job: a PostgreSQL table -> topic -> Parquet files, with preset=changes and with ExtractNewRecordState, and the mirror into Iceberg.

The references are a direct copy without a log, the same by dlt with connectorx, and Debezium on Apache Connect, which only fills a topic.
The clock runs from the first POST until the target has every row. CPU is that of the node and its plugin processes, the two JVMs or the
copying process; the database's is not included.

With LEVADA_EARLIER_BIN, that binary also runs the job with preset=changes, in turns with the current one and with its libraries."""
import argparse
import dataclasses
import json
import os
import pathlib
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pyarrow.parquet

import lake_costs
import postgres_bench
from measure import (
    PEER,
    Peer,
    connect,
    cpu_seconds,
    daemon,
    family_usage,
    figure,
    fresh,
    levada,
    median,
    memory_mb,
)

LIMIT = 900.0
LATENCY_SAMPLES = 20
FILES = 4
COLUMN_KINDS = [("text", "'item name ' || g"), ("int", "g % 1000"), ("numeric(12,2)", "(g % 100000) / 100.0"), ("timestamptz", "now()"),
                ("jsonb", "jsonb_build_object('a', g, 'b', 'text ' || g)"), ("bool", "g % 2 = 0"), ("uuid", "gen_random_uuid()")]
AVRO = dict.fromkeys(["key.converter", "value.converter"], "io.confluent.connect.avro.AvroConverter")
EACH_SECOND = {"flush.size": "1000000", "rotate.schedule.interval.ms": "1000", "timezone": "UTC"}


@dataclasses.dataclass(frozen=True)
class Shape:
    """The size of a job. The rows are spread over the tables."""

    rows: int
    columns: int = 8
    tables: int = 1
    partitions: int = 1


class ParquetFiles:
    """The target of a `DirectorySink`."""

    def __init__(self) -> None:
        self.path = fresh("pipeline-target")
        self.rows: dict[pathlib.Path, int] = {}

    def sink(self, shape: Shape) -> dict[str, str]:
        """The last file ends with the last row, so that no schedule delays it."""
        return {"connector.class": "DirectorySink", "path": str(self.path), "format.class": "ParquetFormat", "parquet.codec": "zstd",
                "flush.size": str(shape.rows // FILES), "transforms": "unwrap",
                "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState"}

    def count(self) -> int:
        for file in set(self.path.glob("**/*.parquet")) - self.rows.keys():
            self.rows[file] = pyarrow.parquet.read_metadata(file).num_rows
        return sum(self.rows.values())


class ChangeFiles(ParquetFiles):
    """The target of a `DirectorySink` with `preset=changes`."""

    def sink(self, shape: Shape) -> dict[str, str]:
        """Keeps the codec of the direct copy, and the size that ends the last file. The preset's timer would shift that end."""
        own = {key: value for key, value in super().sink(shape).items() if not key.startswith("transforms")}
        return own | {"rotate.schedule.interval.ms": "-1"}


class IcebergTables:
    """The target of a mirror."""

    def __init__(self) -> None:
        self.path = fresh("pipeline-target")

    def sink(self, _: Shape) -> dict[str, str]:
        """The commit interval is short, so that the clock does not run on while the sink is idle."""
        return {"connector.class": "IcebergSink", "iceberg.catalog.type": "hadoop", "iceberg.catalog.warehouse": str(self.path),
                "iceberg.control.commit.interval-ms": "500"}

    def count(self) -> int:
        rows = 0
        for hint in self.path.glob("*/*/metadata/version-hint.text"):
            table = json.loads(hint.with_name(f"v{hint.read_text().strip()}.metadata.json").read_text())
            current = [snapshot for snapshot in table.get("snapshots", []) if snapshot["snapshot-id"] == table.get("current-snapshot-id")]
            rows += sum(int(snapshot["summary"]["total-records"]) for snapshot in current)
        return rows


Target = ParquetFiles | IcebergTables


@dataclasses.dataclass(frozen=True)
class Job:
    """A row of the table: the keys of both connectors, of the source alone and of the sink alone, and the target."""

    name: str
    both: dict[str, str] = dataclasses.field(default_factory=dict)
    source: dict[str, str] = dataclasses.field(default_factory=dict)
    sink: dict[str, str] = dataclasses.field(default_factory=dict)
    target: type[Target] = ParquetFiles
    binary: pathlib.Path = levada.BINARY
    # With `process` or `dylib`, the node has no built-in connectors, and runs the libraries that lie beside its binary.
    placement: str | None = None


JOBS = [Job("Levada, preset=changes", {"preset": "changes"}, target=ChangeFiles),
        Job("Levada, preset=changes, libraries", {"preset": "changes"}, target=ChangeFiles, placement="process"),
        Job("Levada, preset=changes, libraries as dylib", {"preset": "changes"}, target=ChangeFiles, placement="dylib"),
        Job("Levada, defaults"), Job("Levada, Avro", AVRO), Job("Levada, mirror into Iceberg", {"preset": "mirror"}, target=IcebergTables),
        Job("Levada, lz4", source={"producer.override.compression.type": "lz4"}),
        Job("Levada, not compressed", source={"producer.override.compression.type": "none"})]


@dataclasses.dataclass(frozen=True)
class Result:
    rows_per_s: float
    cpu_s_per_million: float
    log_bytes_per_row: float = 0
    peak_rss_mb: float = 0


def fill(server: Any, shape: Shape) -> None:
    kinds = [COLUMN_KINDS[number % len(COLUMN_KINDS)] for number in range(shape.columns - 1)]
    columns = ", ".join(f"c{number} {kind}" for number, (kind, _) in enumerate(kinds))
    values = ", ".join(value for _, value in kinds)
    server.sql("DROP SCHEMA IF EXISTS shop CASCADE; CREATE SCHEMA shop")
    for table in range(shape.tables):
        server.sql(f"CREATE TABLE shop.t{table} (id bigint PRIMARY KEY, {columns}); "
                   f"INSERT INTO shop.t{table} SELECT g, {values} FROM generate_series(1, {shape.rows // shape.tables}) g")
    server.sql("VACUUM ANALYZE")
    server.sql("CHECKPOINT")


def new_source(server: Any) -> dict[str, str]:
    """Removes what an earlier source left on the server, and returns the keys of the next."""
    levada.wait_for(lambda: server.sql("SELECT count(*) FROM pg_replication_slots WHERE active") == "0", 60, "the slot is free")
    server.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
    server.sql("DROP PUBLICATION IF EXISTS bench")
    keys = {key: value for key, value in postgres_bench.source(server).items() if ".converter" not in key}
    return keys | {"table.include.list": r"shop\..*", "topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1"}


def wait(target: Target, rows: int, worker: Any) -> None:
    deadline = time.monotonic() + LIMIT
    while (found := target.count()) < rows:
        if time.monotonic() > deadline:
            raise SystemExit(f"{found} of {rows} rows after {LIMIT} s: {worker.get('/v1/connectors')}")
        time.sleep(0.02)
    if found != rows:
        raise SystemExit(f"the target has {found} rows instead of {rows}")


def log_bytes(directory: pathlib.Path) -> int:
    return sum(segment.stat().st_size for segment in directory.glob("bench.shop.*/*.log"))


def start_node(job: Job) -> Any:
    if job.placement is None:
        return daemon("pipeline-levada", binary=job.binary)

    libraries = fresh("pipeline-libraries")
    for name in ("file", "postgres"):
        shutil.copy(job.binary.with_name(f"liblevada_connector_{name}.so"), libraries)
    settings = ["connector.builtin.enable=false", f"plugin.placement={job.placement}"]
    return daemon("pipeline-levada", *settings, binary=job.binary, plugin_path=libraries)


@contextmanager
def running(server: Any, job: Job, shape: Shape) -> Iterator[tuple[Result, Target, Any]]:
    """Copies the tables on a new node, and leaves the connectors running."""
    rows, target = shape.rows // shape.tables * shape.tables, job.target()
    source = new_source(server) | {"topic.creation.default.partitions": str(shape.partitions)} | job.both | job.source
    sink = {"topics": ",".join(f"bench.shop.t{table}" for table in range(shape.tables))} | target.sink(shape) | job.both | job.sink
    node = start_node(job)
    try:
        worker = connect.Connect(node.rest_url)
        (before, _), start = family_usage(node.pid), time.monotonic()
        for name, config in (("source", source), ("sink", sink)):
            postgres_bench.expect(worker.create(name, config), 201)
        wait(target, rows, worker)
        seconds = time.monotonic() - start
        cpu, memory = family_usage(node.pid)
        yield Result(rows / seconds, (cpu - before) / rows * 1e6, log_bytes(node.data_dir / "log") / rows, memory), target, worker
    finally:
        node.stop()


def on_levada(server: Any, job: Job, shape: Shape) -> Result:
    with running(server, job, shape) as (result, _, _):
        return result


def direct_copy(server: Any, rows: int) -> Result:
    from adbc_driver_postgresql import dbapi

    file = fresh("pipeline-target") / "t0.parquet"
    before, start = time.process_time(), time.monotonic()
    with dbapi.connect(f"postgresql://postgres@127.0.0.1:{server.port}/postgres") as connection, connection.cursor() as cursor:
        cursor.execute("SELECT * FROM shop.t0")
        batches = cursor.fetch_record_batch()
        with pyarrow.parquet.ParquetWriter(file, batches.schema, compression="zstd") as writer:
            for batch in batches:
                writer.write_batch(batch)
    result = Result(rows / (time.monotonic() - start), (time.process_time() - before) / rows * 1e6)
    assert pyarrow.parquet.read_metadata(file).num_rows == rows
    return result


def dlt_copy(server: Any, rows: int) -> Result:
    """Copies the table with dlt's fastest backend. Its imports are not measured."""
    os.environ["RUNTIME__DLTHUB_TELEMETRY"] = "false"
    os.environ["DATA_WRITER__COMPRESSION"] = "zstd"
    import dlt
    from dlt.sources.sql_database import sql_table

    home = fresh("pipeline-target")
    before, start = time.process_time(), time.monotonic()

    url = f"postgresql://postgres@127.0.0.1:{server.port}/postgres"
    table = sql_table(url.replace("://", "+psycopg2://"), table="t0", schema="shop", backend="connectorx", backend_kwargs={"conn": url})
    lake = dlt.destinations.filesystem(str(home / "lake"))
    dlt.pipeline("bench", destination=lake, pipelines_dir=str(home / "state")).run(table, loader_file_format="parquet")
    result = Result(rows / (time.monotonic() - start), (time.process_time() - before) / rows * 1e6)

    assert sum(pyarrow.parquet.read_metadata(file).num_rows for file in home.glob("lake/*/t0/*.parquet")) == rows
    return result


def debezium(server: Any, rows: int) -> Result:
    os.environ["PEER_PLUGINS"] = str(levada.TOOLS / "debezium")
    source, peer = new_source(server), Peer("broker", "connect")
    try:
        worker, pids, end = connect.Connect(peer.rest_url), peer.pids(), postgres_bench.End(peer.bootstrap, "bench.shop.t0")
        before, start = cpu_seconds(*pids), time.monotonic()
        postgres_bench.expect(worker.create("source", source), 201)
        seconds = end.wait(rows, lambda: worker.get("/connectors/source/status")) - start
        end.consumer.close()
        return Result(rows / seconds, (cpu_seconds(*pids) - before) / rows * 1e6, log_bytes(PEER / "data") / rows, memory_mb("VmHWM", *pids))
    finally:
        peer.stop()


def latency(server: Any) -> None:
    shape, waits = Shape(1000), []
    fill(server, shape)
    with running(server, Job("files each second", sink=EACH_SECOND), shape) as (_, target, worker):
        for number in range(1, LATENCY_SAMPLES + 1):
            # Spreads the commits over the sink's schedule.
            time.sleep(number / LATENCY_SAMPLES)
            server.sql(f"INSERT INTO shop.t0 (id) VALUES ({-number})")
            committed = time.monotonic()
            wait(target, shape.rows + number, worker)
            waits.append((time.monotonic() - committed) * 1000)
    figure("pipeline", what="commit to file", samples=len(waits), p50_ms=median(waits), max_ms=max(waits))


def report(who: str, rows: int, results: list[Result], direct: list[Result]) -> None:
    """Prints the medians of the runs."""
    medians = {field.name: median([getattr(result, field.name) for result in results]) for field in dataclasses.fields(Result)}
    cpu = medians.pop("cpu_s_per_million")
    figure("pipeline", who=who, rows=rows, runs=len(results), cpu_s_per_million=cpu,
           times_direct_cpu=cpu / median([result.cpu_s_per_million for result in direct]),
           **{name: round(value) for name, value in medians.items() if value})


def compare_with_earlier(server: Any, binary: pathlib.Path, shape: Shape, direct: list[Result]) -> None:
    """The binaries alternate, so that a slow phase of the machine affects both."""
    jobs = [dataclasses.replace(JOBS[0], name="earlier binary, preset=changes", binary=binary),
            dataclasses.replace(JOBS[0], name="current binary, preset=changes"),
            dataclasses.replace(JOBS[1], name="current libraries, preset=changes")]
    rounds = [[on_levada(server, job, shape) for job in jobs] for _ in direct]

    for index, job in enumerate(jobs):
        report(job.name, shape.rows, [results[index] for results in rounds], direct)
    for index, what in ((1, "CPU against the earlier binary"), (2, "CPU of the libraries against the earlier binary")):
        ratios = [results[index].cpu_s_per_million / results[0].cpu_s_per_million for results in rounds]
        figure("pipeline", what=what, ratio=median(ratios))


def lake(server: Any, tables: int, commits: int) -> None:
    for target in lake_costs.TARGETS:
        fill(server, Shape(lake_costs.ROWS * tables, tables=tables))
        lake_costs.count_requests(server, new_source(server), target, tables)

    fill(server, Shape(lake_costs.ROWS))
    lake_costs.time_query(server, new_source(server), commits)


@contextmanager
def database() -> Iterator[Any]:
    home = fresh("pipeline")
    postgres_bench.open_above(home)
    server = postgres_bench.postgres.Server(home / "pg", shared_buffers="512MB", max_wal_size="8GB", autovacuum="off")
    try:
        yield server
    finally:
        server.stop()


def main(options: argparse.Namespace) -> None:
    shape, runs = Shape(options.rows // FILES * FILES), range(options.runs)
    with database() as server:
        fill(server, shape)
        direct = [direct_copy(server, shape.rows) for _ in runs]
        report("ADBC and pyarrow, no log", shape.rows, direct, direct)
        if earlier := os.environ.get("LEVADA_EARLIER_BIN"):
            compare_with_earlier(server, pathlib.Path(earlier).resolve(), shape, direct)
        for job in JOBS:
            report(job.name, shape.rows, [on_levada(server, job, shape) for _ in runs], direct)
        if options.peer:
            report("dlt with connectorx, no log", shape.rows, [dlt_copy(server, shape.rows) for _ in runs], direct)
            report("Debezium into a topic", shape.rows, [debezium(server, shape.rows)], direct)
        latency(server)
        if options.history_commits:
            lake(server, options.lake_tables, options.history_commits)
