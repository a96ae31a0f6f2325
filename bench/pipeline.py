"""The main job: a PostgreSQL table -> topic -> Parquet files, as the README configures it, and with other keys, shapes and targets.

The references are a direct copy without a log, the same by dlt with connectorx, and Debezium on Apache Connect, which only fills a topic.
The clock runs from the first POST until the target has every row. CPU is that of the node and its plugin processes, the two JVMs or the
copying process; the database's is not included.

`--jobs` selects rows. With LEVADA_EARLIER_BIN, that binary and the libraries beside it run the jobs too, in turns with the current one."""
import argparse
import dataclasses
import functools
import json
import os
import pathlib
import re
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pyarrow.parquet

import lake_costs
import postgres_bench
import threads
from measure import (
    PEER,
    ROOT,
    Peer,
    connect,
    cpu_seconds,
    daemon,
    earlier_binary,
    family_usage,
    figure,
    fresh,
    levada,
    median,
    memory_mb,
)
from pipeline_targets import (
    FILES,
    NODE,
    IcebergTables,
    JsonFiles,
    ParquetFiles,
    PostgresTable,
    ReadmeFiles,
    Shape,
    Target,
)

LIMIT = 900.0
LATENCY_SAMPLES = 20
COLUMN_KINDS = [("text", "'item name ' || g"), ("int", "g % 1000"), ("numeric(12,2)", "(g % 100000) / 100.0"), ("timestamptz", "now()"),
                ("jsonb", "jsonb_build_object('a', g, 'b', 'text ' || g)"), ("bool", "g % 2 = 0"), ("uuid", "gen_random_uuid()")]
AVRO = dict.fromkeys(["key.converter", "value.converter"], "io.confluent.connect.avro.AvroConverter")
PLAIN_JSON = {"value.converter": connect.JSON, "value.converter.schemas.enable": "false"}
CHANGES = {"preset": "changes"}
MIRROR = {"preset": "mirror"}
UNWRAP = {"transforms": "unwrap", "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState"}
ADD_FIELD = {"transforms": "changes,add", "transforms.add.type": "org.apache.kafka.connect.transforms.InsertField$Value",
             "transforms.add.partition.field": "partition"}
EACH_SECOND = UNWRAP | {"flush.size": "1000000", "rotate.schedule.interval.ms": "1000", "timezone": "UTC"}
# With these, a sink gets the rows of all tables in turns, as it does from a busy database.
SMALL_BATCHES = {"producer.override.batch.size": "65536"}
SMALL_FETCHES = {"consumer.override.max.partition.fetch.bytes": "32768"}
# The preset closes a file at this many rows.
FILE_ROWS = 1_000_000
# Longer than the preset's commit interval, so that the next change is committed at once.
QUIET_SECONDS = 0.2
SIXTEEN_WORKERS = ("node.pool.threads=16",)
DIRECT = "ADBC and pyarrow, no log"
EARLIER = "earlier binary"
CURRENT = "Levada"
LIBRARIES = ", from libraries"
WORKERS = ", 16 workers"


@dataclasses.dataclass(frozen=True)
class Job:
    """A row of the table: the keys of both connectors, of the source alone and of the sink alone, and the target."""

    name: str
    both: dict[str, str] = dataclasses.field(default_factory=dict)
    source: dict[str, str] = dataclasses.field(default_factory=dict)
    sink: dict[str, str] = dataclasses.field(default_factory=dict)
    target: type[Target] = ParquetFiles
    columns: int = 8
    tables: int = 1
    binary: pathlib.Path = levada.BINARY
    # With `process` or `dylib`, the node has no built-in connectors, and runs the libraries that lie beside its binary.
    placement: str | None = None
    # The source fills the topics before the measurement, so that its gain cannot hide a loss of the sink.
    is_sink_alone: bool = False
    has_dlt: bool = False
    # Whether the job also runs from the libraries, and with sixteen workers.
    has_variants: bool = False
    settings: tuple[str, ...] = ()

    def shape(self, rows: int) -> Shape:
        """A wider table has fewer rows, so that it has about as many values. Each file is full."""
        files = max(FILES, self.tables)
        return Shape(rows * 8 // self.columns // files * files, self.columns, self.tables)

    def configs(self, server: Any, shape: Shape, target: Target) -> tuple[dict[str, str], dict[str, str]]:
        source = new_source(server) | {"topic.creation.default.partitions": str(shape.partitions)}
        sink = {"topics": ",".join(topics(shape))} | target.sink(shape)
        return source | self.both | self.source, sink | self.both | self.sink

    def libraries(self) -> list[pathlib.Path]:
        return list(self.binary.parent.glob("liblevada_connector_*.so"))


class ReadmeJob(Job):
    """The README's two configurations, with another address of the database, and without a wait for the last file's timer."""

    def configs(self, server: Any, shape: Shape, target: Target) -> tuple[dict[str, str], dict[str, str]]:
        bodies = re.findall(r"--json '(.*?)'", (ROOT / "README.md").read_text(), re.DOTALL)
        source, sink = (json.loads(body)["config"] for body in bodies[:2])

        address = {key: value for key, value in new_source(server).items() if key in ("database.port", "database.dbname")}
        file_rows = shape.rows if shape.rows % FILE_ROWS else FILE_ROWS
        return source | address, sink | {"flush.size": str(file_rows), "rotate.schedule.interval.ms": "-1"}


JOBS = {
    "readme": ReadmeJob("the README's pipeline", target=ReadmeFiles, has_dlt=True, has_variants=True),
    "changes": Job("preset=changes", CHANGES, has_dlt=True),
    "history": Job("Iceberg history", CHANGES, target=IcebergTables),
    "process": Job("preset=changes, in plugin processes", CHANGES | {"plugin.placement": "process"}),
    "libraries": Job("preset=changes, libraries", CHANGES, placement="process"),
    "dylib": Job("preset=changes, libraries as dylib", CHANGES, placement="dylib"),
    "defaults": Job("defaults, so JSON with schemas", sink=UNWRAP),
    "avro": Job("Avro", AVRO, sink=UNWRAP),
    "lz4": Job("lz4", source={"producer.override.compression.type": "lz4"}, sink=UNWRAP),
    "uncompressed": Job("not compressed", source={"producer.override.compression.type": "none"}, sink=UNWRAP),
    "mirror-iceberg": Job("mirror into Iceberg", MIRROR, target=IcebergTables),
    "mirror-postgres": Job("mirror into PostgreSQL", MIRROR, target=PostgresTable),
    "transform": Job("sink with a transform", CHANGES, sink=ADD_FIELD, is_sink_alone=True),
    "json-files": Job("sink of JSON files", CHANGES, target=JsonFiles, is_sink_alone=True),
    "inferred": Job("sink of inferred Parquet", PLAIN_JSON, UNWRAP, {"schemaless.schema.infer": "true"}, is_sink_alone=True),
    "wide": Job("preset=changes, 40 columns", CHANGES, columns=40, has_dlt=True),
    "busy-tables": Job("sink of 40 busy tables", CHANGES, SMALL_BATCHES, SMALL_FETCHES, tables=40, is_sink_alone=True),
}
PARTS = [*JOBS, "debezium", "latency", "lone-change", "lake"]


@dataclasses.dataclass(frozen=True)
class Result:
    rows_per_s: float
    cpu_s_per_million: float
    log_bytes_per_row: float = 0
    peak_rss_mb: float = 0
    # What a sink alone writes, including its spill files, and what stays in the target.
    written_bytes_per_row: float = 0
    kept_bytes_per_row: float = 0
    row_groups_per_file: float = 0
    # All CPU time over that of the busiest thread, and the shares of the busiest threads.
    usable_cores: float = 0
    busiest_threads: str = ""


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
    for publication in server.sql("SELECT pubname FROM pg_publication").split():
        server.sql(f"DROP PUBLICATION {publication}")

    keys = {key: value for key, value in postgres_bench.source(server).items() if ".converter" not in key}
    return keys | {"table.include.list": r"shop\..*", "topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1"}


def wait(target: Target, rows: int, worker: Any) -> None:
    deadline = time.monotonic() + LIMIT
    while (found := target.count()) < rows:
        if time.monotonic() > deadline:
            raise SystemExit(f"{found} of {rows} rows after {LIMIT} s: {worker.get('/v1/connectors')}")
        time.sleep(target.poll_seconds)
    if found != rows:
        raise SystemExit(f"the target has {found} rows instead of {rows}")


def topics(shape: Shape) -> list[str]:
    return [f"bench.shop.t{table}" for table in range(shape.tables)]


def wait_for_topics(node: Any, shape: Shape) -> None:
    for topic in topics(shape):
        end = postgres_bench.End(node.bootstrap, topic)
        end.wait(shape.rows // shape.tables, node.log_tail)
        end.consumer.close()

    # An end offset also counts transaction markers, so the last rows may still be on their way.
    time.sleep(1)


def log_bytes(directory: pathlib.Path) -> int:
    return sum(segment.stat().st_size for segment in directory.glob("*.shop.t*/*.log"))


def written_bytes(pid: int) -> int:
    """Includes what is deleted before it reaches the disk."""
    counters = dict(line.split(": ") for line in pathlib.Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(counters["wchar"])


def start_node(job: Job) -> Any:
    if job.placement is None:
        return daemon(NODE, *job.settings, binary=job.binary)

    libraries = fresh("pipeline-libraries")
    for library in job.libraries():
        shutil.copy(library, libraries)
    settings = [*job.settings, "connector.builtin.enable=false", f"plugin.placement={job.placement}"]
    return daemon(NODE, *settings, binary=job.binary, plugin_path=libraries)


@contextmanager
def running(server: Any, job: Job, shape: Shape) -> Iterator[tuple[Result, Target, Any]]:
    """Copies the tables on a new node, and leaves the connectors running."""
    rows = shape.rows // shape.tables * shape.tables
    target = job.target(server)
    source, sink = job.configs(server, shape, target)
    connectors = {"source": source, "sink": sink}

    node = start_node(job)
    try:
        worker = connect.Connect(node.rest_url)
        if job.is_sink_alone:
            postgres_bench.expect(worker.create("source", connectors.pop("source")), 201)
            wait_for_topics(node, shape)

        cpu_before, _ = family_usage(node.pid)
        written_before = written_bytes(node.pid)
        with threads.sampled(node) as times:
            start = time.monotonic()
            for name, config in connectors.items():
                postgres_bench.expect(worker.create(name, config), 201)
            wait(target, rows, worker)
            seconds = time.monotonic() - start
        cpu, memory = family_usage(node.pid)

        result = Result(rows / seconds, (cpu - cpu_before) / rows * 1e6, log_bytes(node.data_dir / "log") / rows, memory)
        if shares := [(used / (cpu - cpu_before), name) for used, name in times.busiest(5) if used]:
            names = ",".join(f"{name}:{share:.0%}" for share, name in shares)
            result = dataclasses.replace(result, usable_cores=1 / shares[0][0], busiest_threads=names)
        if job.is_sink_alone:
            written = written_bytes(node.pid) - written_before
            result = dataclasses.replace(result, written_bytes_per_row=written / rows, kept_bytes_per_row=target.file_bytes() / rows,
                                         row_groups_per_file=target.row_groups_per_file())
        yield result, target, worker
    finally:
        node.stop()


def on_levada(server: Any, job: Job, shape: Shape) -> Result:
    with running(server, job, shape) as (result, _, _):
        return result


def check_copy(files: list[pathlib.Path], rows: int, codec: str) -> None:
    """A peer must do the same work as the sink."""
    footers = [pyarrow.parquet.read_metadata(file) for file in files]
    assert sum(footer.num_rows for footer in footers) == rows
    assert {footer.row_group(0).column(0).compression.lower() for footer in footers} == {codec}


@contextmanager
def session(server: Any) -> Iterator[Any]:
    from adbc_driver_postgresql import dbapi

    url = f"postgresql://postgres@127.0.0.1:{server.port}/postgres"
    with dbapi.connect(url, autocommit=True) as connection, connection.cursor() as cursor:
        yield cursor


def direct_copy(server: Any, rows: int, codec: str) -> Result:
    file = fresh("pipeline-target") / "t0.parquet"
    with session(server) as cursor:
        before, start = time.process_time(), time.monotonic()
        cursor.execute("SELECT * FROM shop.t0")
        batches = cursor.fetch_record_batch()
        with pyarrow.parquet.ParquetWriter(file, batches.schema, compression=codec) as writer:
            for batch in batches:
                writer.write_batch(batch)
    result = Result(rows / (time.monotonic() - start), (time.process_time() - before) / rows * 1e6)

    check_copy([file], rows, codec)
    return result


def dlt_copy(server: Any, rows: int, codec: str) -> Result:
    """Copies the table with dlt's fastest backend. Its imports are not measured."""
    os.environ["RUNTIME__DLTHUB_TELEMETRY"] = "false"
    os.environ["DATA_WRITER__COMPRESSION"] = codec
    import dlt
    from dlt.sources.sql_database import sql_table

    home = fresh("pipeline-target")
    before, start = time.process_time(), time.monotonic()

    url = f"postgresql://postgres@127.0.0.1:{server.port}/postgres"
    table = sql_table(url.replace("://", "+psycopg2://"), table="t0", schema="shop", backend="connectorx", backend_kwargs={"conn": url})
    lake = dlt.destinations.filesystem(str(home / "lake"))
    dlt.pipeline("bench", destination=lake, pipelines_dir=str(home / "state")).run(table, loader_file_format="parquet")
    result = Result(rows / (time.monotonic() - start), (time.process_time() - before) / rows * 1e6)

    check_copy(list(home.glob("lake/*/t0/*.parquet")), rows, codec)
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


def lone_change(server: Any) -> None:
    """The time from a commit in a quiet database until its row is in a file of its own."""
    shape = Shape(FILES)
    for who, job in variants(Job("a lone change", CHANGES, sink={"flush.size": "1"}, has_variants=True)).items():
        fill(server, shape)
        waits = []
        with running(server, job, shape) as (_, target, worker), session(server) as cursor:
            target.poll_seconds = 0.001
            for number in range(1, LATENCY_SAMPLES + 1):
                time.sleep(QUIET_SECONDS)
                start = time.monotonic()
                cursor.execute(f"INSERT INTO shop.t0 (id) VALUES ({-number})")
                wait(target, shape.rows + number, worker)
                waits.append((time.monotonic() - start) * 1000)
        figure("pipeline", job=job.name, who=who, samples=len(waits), p50_ms=median(waits), max_ms=max(waits))


def compare(job: str, rows: int, sides: dict[str, Callable[[], Result]], runs: int) -> None:
    """Prints the medians of each side. The sides take turns, so that a slow phase of the machine affects all of them."""
    rounds = [{who: run() for who, run in sides.items()} for _ in range(runs)]

    for who in sides:
        numbers = [field.name for field in dataclasses.fields(Result) if field.type is float]
        medians = {name: median([getattr(results[who], name) for results in rounds]) for name in numbers}
        cpu = [round(results[who].cpu_s_per_million, 2) for results in rounds]

        references = {"times_direct_cpu": DIRECT}
        if who.startswith(CURRENT):
            references["times_earlier_cpu"] = who.replace(CURRENT, EARLIER).removesuffix(WORKERS)
        if who.endswith(WORKERS):
            references["times_default_cpu"] = CURRENT
        ratios = {name: median([results[who].cpu_s_per_million / results[other].cpu_s_per_million for results in rounds])
                  for name, other in references.items() if other in sides}

        cores = medians.pop("usable_cores")
        spread = {"usable_cores": round(cores, 1), "busiest_threads": rounds[-1][who].busiest_threads} if cores else {}
        figure("pipeline", job=job, who=who, rows=rows, cpu_s_per_million=medians.pop("cpu_s_per_million"), **ratios,
               **{name: round(value) for name, value in medians.items() if value}, **spread, cpu_of_runs=cpu)


def variants(job: Job) -> dict[str, Job]:
    """The ways in which Levada runs a job, each after the earlier release's."""
    earlier = earlier_binary()
    binaries = ({EARLIER: earlier} if earlier else {}) | {CURRENT: job.binary}

    jobs = {who: dataclasses.replace(job, binary=binary) for who, binary in binaries.items()}
    if job.has_variants:
        jobs[CURRENT + WORKERS] = dataclasses.replace(job, settings=SIXTEEN_WORKERS)
        jobs |= {who + LIBRARIES: dataclasses.replace(jobs[who], placement="process") for who in binaries}

    for who, variant in list(jobs.items()):
        if variant.placement and not variant.libraries():
            print(f"skipped {who}: there is no liblevada_connector_*.so beside {variant.binary}", flush=True)
            del jobs[who]
    return jobs


def sides_of(server: Any, job: Job, shape: Shape, with_peers: bool) -> dict[str, Callable[[], Result]]:
    sides: dict[str, Callable[[], Result]] = {}
    if not job.is_sink_alone:
        sides[DIRECT] = functools.partial(direct_copy, server, shape.rows, job.target.codec)
    if job.has_dlt and with_peers:
        sides["dlt with connectorx, no log"] = functools.partial(dlt_copy, server, shape.rows, job.target.codec)

    return sides | {who: functools.partial(on_levada, server, variant, shape) for who, variant in variants(job).items()}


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
    with database() as server:
        filled = None
        for job in (JOBS[name] for name in options.jobs if name in JOBS):
            shape = job.shape(options.rows)
            if shape != filled:
                fill(server, shape)
                filled = shape
            compare(job.name, shape.rows, sides_of(server, job, shape, options.peer), options.runs)

        if "debezium" in options.jobs and options.peer:
            fill(server, Shape(options.rows))
            sides = {DIRECT: lambda: direct_copy(server, options.rows, Target.codec), "Debezium": lambda: debezium(server, options.rows)}
            compare("only into a topic", options.rows, sides, runs=1)
        if "latency" in options.jobs:
            latency(server)
        if "lone-change" in options.jobs:
            lone_change(server)
        if "lake" in options.jobs and options.history_commits:
            lake(server, options.lake_tables, options.history_commits)
