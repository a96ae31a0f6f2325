"""The main job with default settings: PostgreSQL CDC -> topic -> Parquet on S3 (moto's server).

The clock runs from the first POST until the bucket holds every row. Objects are closed each second. CPU is the node's alone."""
import argparse
import dataclasses
import io
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pyarrow.parquet

import postgres_bench
import s3
from measure import connect, cpu_seconds, daemon, figure, fresh, median, memory_mb

LIMIT = 900.0
LATENCY_SAMPLES = 20
COLUMN_KINDS = [("text", "'item name ' || g"), ("int", "g % 1000"), ("numeric(12,2)", "(g % 100000) / 100.0"), ("timestamptz", "now()"),
                ("jsonb", "jsonb_build_object('a', g, 'b', 'text ' || g)"), ("bool", "g % 2 = 0"), ("uuid", "gen_random_uuid()")]


@dataclasses.dataclass(frozen=True)
class Shape:
    """The size of a job. The rows are spread over the tables."""

    rows: int
    columns: int = 8
    tables: int = 1
    partitions: int = 1


class Bucket:
    """Counts the rows in the objects of a new bucket."""

    def __init__(self, store: Any) -> None:
        self.store, self.name = store, f"bench-{time.time_ns()}"
        self.rows: dict[str, int] = {}
        store.client.create_bucket(Bucket=self.name, CreateBucketConfiguration={"LocationConstraint": "us-west-2"})

    def count(self) -> int:
        for page in self.store.client.get_paginator("list_objects_v2").paginate(Bucket=self.name):
            for key in {found["Key"] for found in page.get("Contents", [])} - self.rows.keys():
                body = self.store.client.get_object(Bucket=self.name, Key=key)["Body"].read()
                self.rows[key] = pyarrow.parquet.read_metadata(io.BytesIO(body)).num_rows
        return sum(self.rows.values())

    def wait(self, rows: int, worker: Any, pause: float = 0.25) -> None:
        deadline = time.monotonic() + LIMIT
        while (found := self.count()) < rows:
            if time.monotonic() > deadline:
                raise SystemExit(f"{found} of {rows} rows after {LIMIT} s: {worker.get('/v1/connectors')}")
            time.sleep(pause)
        if found != rows:
            raise SystemExit(f"the bucket has {found} rows instead of {rows}")


def fill(server: Any, shape: Shape) -> None:
    kinds = [COLUMN_KINDS[number % len(COLUMN_KINDS)] for number in range(shape.columns - 1)]
    columns = ", ".join(f"c{number} {kind}" for number, (kind, _) in enumerate(kinds))
    values = ", ".join(value for _, value in kinds)
    server.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
    server.sql("DROP PUBLICATION IF EXISTS bench; DROP SCHEMA IF EXISTS shop CASCADE; CREATE SCHEMA shop")
    for table in range(shape.tables):
        server.sql(f"CREATE TABLE shop.t{table} (id bigint PRIMARY KEY, {columns}); "
                   f"INSERT INTO shop.t{table} SELECT g, {values} FROM generate_series(1, {shape.rows // shape.tables}) g")
    server.sql("VACUUM ANALYZE")
    server.sql("CHECKPOINT")


def deploy(worker: Any, server: Any, bucket: Bucket, shape: Shape) -> None:
    source = {key: value for key, value in postgres_bench.source(server).items() if ".converter" not in key}
    source |= {"table.include.list": r"shop\..*", "topic.creation.default.partitions": str(shape.partitions),
               "topic.creation.default.replication.factor": "1"}
    sink = {"connector.class": "S3Sink", "topics": ",".join(f"bench.shop.t{table}" for table in range(shape.tables)),
            "s3.bucket.name": bucket.name, "store.url": bucket.store.url, "aws.access.key.id": "key", "aws.secret.access.key": "secret",
            "format.class": "ParquetFormat", "parquet.codec": "zstd", "flush.size": "1000000", "rotate.schedule.interval.ms": "1000",
            "timezone": "UTC"}
    for name, config in (("source", source), ("sink", sink)):
        postgres_bench.expect(worker.create(name, config), 201)


def latency(worker: Any, server: Any, bucket: Bucket, rows: int) -> None:
    waits = []
    for number in range(1, LATENCY_SAMPLES + 1):
        # Spreads the commits over the sink's schedule.
        time.sleep(number / LATENCY_SAMPLES)
        server.sql(f"INSERT INTO shop.t0 (id) VALUES ({-number})")
        committed = time.monotonic()
        bucket.wait(rows + number, worker, pause=0.02)
        waits.append((time.monotonic() - committed) * 1000)
    figure("pipeline", what="commit to object", samples=len(waits), p50_ms=median(waits), max_ms=max(waits))


def run(server: Any, store: Any, shape: Shape, *, with_latency: bool = False) -> None:
    fill(server, shape)
    node, bucket = daemon("pipeline-levada"), Bucket(store)
    try:
        worker, rows = connect.Connect(node.rest_url), shape.rows // shape.tables * shape.tables
        before, start = cpu_seconds(node.pid), time.monotonic()
        deploy(worker, server, bucket, shape)
        bucket.wait(rows, worker)
        seconds, cpu = time.monotonic() - start, cpu_seconds(node.pid) - before
        figure("pipeline", **dataclasses.asdict(shape), rows_per_s=int(rows / seconds), cpu_s_per_million=cpu / rows * 1e6,
               peak_rss_mb=memory_mb("VmHWM", node.pid))
        if with_latency:
            latency(worker, server, bucket, rows)
    finally:
        node.stop()


@contextmanager
def servers() -> Iterator[tuple[Any, Any]]:
    home = fresh("pipeline")
    postgres_bench.open_above(home)
    server, store = postgres_bench.postgres.Server(home / "pg", shared_buffers="512MB", max_wal_size="8GB", autovacuum="off"), s3.Store()
    try:
        yield server, store
    finally:
        store.stop()
        server.stop()


def main(options: argparse.Namespace) -> None:
    with servers() as (server, store):
        for number in range(options.runs):
            run(server, store, Shape(options.rows), with_latency=number == 0)
