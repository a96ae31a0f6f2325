"""What a verification costs: CPU for Parquet's rows, round trips for a mirror's small tables, and downloads from a bucket.

With LEVADA_EARLIER_BIN, each row is printed for that binary too."""
import argparse
import itertools
import socket
import subprocess
import time
from collections.abc import Iterator
from typing import Any

import lake_costs
import pipeline
from measure import cpu_seconds, earlier_binary, figure, fresh, levada, median
from pipeline_targets import Shape
from relay import WINDOW_BYTES, forward_delayed, forward_windows, relay
from shape_parts import Database, Node, database, node

# isort: split
import iceberg_servers

ROUND_TRIP = 0.030
# Each table with such a number has more rows than a probe reads.
LARGER_EVERY = 20
OBJECTS = 100
Figures = dict[str, object]


def run(own: Node, *words: str) -> None:
    subprocess.run([own.daemon.binary, *words, "--url", own.daemon.rest_url], check=True, stdout=subprocess.DEVNULL)


def parquet(source: Database, own: Node, options: argparse.Namespace) -> Iterator[Figures]:
    pipeline.fill(source.server, Shape(options.rows))
    marks = [cpu_seconds(own.daemon.pid)]
    own.configure("shop", source.source())
    own.write_files(options.rows)
    own.wait_for_rows(options.rows)
    marks.append(cpu_seconds(own.daemon.pid))

    for _ in range(options.runs):
        run(own, "verify", "lake")
        marks.append(cpu_seconds(own.daemon.pid))

    first_read, *verifications = ((late - early) * 1e9 / options.rows for early, late in itertools.pairwise(marks))
    yield {"rows": options.rows, "cpu_ns_per_row": round(median(verifications)), "times_first_read": median(verifications) / first_read}


class Distance:
    """Delays and counts the connections that are opened once it `is_far`."""

    def __init__(self) -> None:
        self.is_far = False
        self.connections: list[list[float]] = []
        # The clients that have sent a request since their last round trip.
        self.waiting: set[socket.socket] = set()

    def forward_requests(self, client: socket.socket, server: socket.socket) -> None:
        while data := client.recv(WINDOW_BYTES):
            self.waiting.add(client)
            server.sendall(data)

    def forward_responses(self, server: socket.socket, client: socket.socket) -> None:
        def count() -> None:
            # A response that comes sooner, or without a new request, belongs to one that was already in flight.
            if client in self.waiting and (not round_trips or time.monotonic() - round_trips[-1] >= ROUND_TRIP):
                self.waiting.remove(client)
                round_trips.append(time.monotonic())

        round_trips: list[float] = []
        if self.is_far:
            self.connections.append(round_trips)
            forward_delayed(server, client, ROUND_TRIP, count)
        else:
            forward_windows(server, client)


def mirror(source: Database, own: Node, options: argparse.Namespace) -> Iterator[Figures]:
    sizes = [10 if table % LARGER_EVERY else 5000 for table in range(options.tables)]
    source.run(["SET synchronous_commit = off", "CREATE DATABASE copy", *(
        f"CREATE TABLE shop.t{table} (id int PRIMARY KEY, note text); INSERT INTO shop.t{table} SELECT g, g FROM generate_series(1, {rows}) g"
        for table, rows in enumerate(sizes))])

    distance = Distance()
    with relay(source.server.port, distance.forward_responses, distance.forward_requests) as port:
        try:
            url = f"postgres://postgres@127.0.0.1:{port}"
            run(own, "mirror", f"{url}/postgres", "--to", f"{url}/copy", "--name", "bench")
            run(own, "freshness", "bench", "--until", "now", "--wait", "900s")

            distance.is_far = True
            began = time.monotonic()
            run(own, "verify", "bench")
            yield {"tables": options.tables, "larger_tables": len(sizes[::LARGER_EVERY]), "seconds": time.monotonic() - began,
                   "connections": len(distance.connections), "round_trips_per_table": sum(map(len, distance.connections)) / options.tables}
        finally:
            # The relay waits for its connections to end.
            own.daemon.process.kill()


class Downloads:
    """Counts the downloads of the first objects in a store."""

    def __init__(self) -> None:
        self.written: list[str] = []
        self.running: list[str] = []
        # For each download, how many were running at its start.
        self.widths: list[int] = []

    def forward(self, request: iceberg_servers.Request) -> Any:
        path = request.path.partition("?")[0]
        if request.method == "PUT" and path.endswith(".parquet"):
            self.written.append(path)

        if request.method == "GET" and path in self.written[:OBJECTS]:
            self.running.append(path)
            self.widths.append(len(self.running))
            time.sleep(ROUND_TRIP)
            self.running.remove(path)
        return request.forward()

    def take(self, work: str, began: float) -> Figures:
        widths, self.widths = self.widths, []
        return {"work": work, "objects": OBJECTS, "downloads": len(widths), "at_a_time": max(widths, default=0),
                "seconds": time.monotonic() - began}


def bucket(source: Database, own: Node, _options: argparse.Namespace) -> Iterator[Figures]:
    def wait() -> None:
        run(own, "freshness", "lake", "--until", "now", "--wait", "900s")

    source.run([f"CREATE TABLE shop.t (id int PRIMARY KEY, n int); INSERT INTO shop.t SELECT g, g FROM generate_series(1, {OBJECTS}) g"])
    downloads = Downloads()
    with iceberg_servers.moto(fresh("verify-store")) as store, iceberg_servers.proxy(store, downloads.forward) as url:
        sink = lake_costs.bucket_sink("files", url) | {"preset": "changes"}
        own.configure("shop", source.source())
        for config in (sink | {"flush.size": "1"}, sink):
            own.configure("lake", config)
            wait()

        began = time.monotonic()
        source.run(["ALTER TABLE shop.t ALTER n TYPE bigint USING n + (id = 7)::int"])
        wait()
        yield downloads.take("repair of one row", began)

        run(own, "resync", "shop", "shop.t", "--yes")
        wait()
        downloads.widths.clear()

        began = time.monotonic()
        run(own, "verify", "lake")
        yield downloads.take("verification after a truncation", began)


PARTS = {"parquet": parquet, "mirror": mirror, "bucket": bucket}


def main(options: argparse.Namespace) -> None:
    for part in options.costs:
        for who, binary in [(pipeline.EARLIER, earlier_binary()), (pipeline.CURRENT, levada.BINARY)]:
            if binary is None:
                continue

            with database("postgres") as source, node(binary) as own:
                for figures in PARTS[part](source, own, options):
                    figure("verify-costs", what=part, who=who, **figures)
