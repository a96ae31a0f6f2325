"""The databases and the node of the shapes section, and what they can count."""
import contextlib
import dataclasses
import functools
import os
import pathlib
import subprocess
import sys
import tempfile
import time
import unittest.mock
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import pyarrow.parquet

from measure import ROOT, TICKS, WORK, connect, cpu_seconds, daemon, levada

# isort: split
import mariadb
import postgres
from mirror_mysql import BINLOG

LIMIT = 900.0


class Database:
    """A server whose captured tables are in the schema `shop`."""

    def __init__(self, server: Any) -> None:
        self.server = server
        self.is_postgres = isinstance(server, postgres.Server)
        self.run(["CREATE SCHEMA shop"])

    def source(self) -> dict[str, str]:
        own = {"connector.class": "MySqlSource", "database.user": "root", "database.include.list": "shop"}
        if self.is_postgres:
            own = {"connector.class": "PostgresSource", "database.user": "postgres", "database.dbname": "postgres",
                   "schema.include.list": "shop"}
        return own | {"preset": "changes", "topic.prefix": "bench", "database.hostname": "127.0.0.1", "database.port": str(self.server.port)}

    def run(self, statements: Iterable[str], per_second: float = 0) -> None:
        """Runs each statement as a transaction of its own, at this rate if one is given."""
        port = str(self.server.port)
        command = ["mariadb", "--no-defaults", "-h127.0.0.1", f"-P{port}", "-uroot"]
        if self.is_postgres:
            command = [f"{postgres.BIN}/psql", "-qX", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-p", port, "-U", "postgres"]

        began = time.monotonic()
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as client:
            for count, statement in enumerate(statements, 1):
                print(f"{statement};", file=client.stdin, flush=bool(per_second))
                if per_second:
                    time.sleep(max(0, began + count / per_second - time.monotonic()))
        assert client.returncode == 0, "a statement has failed"

    def is_streaming(self) -> bool:
        """Whether a session reads PostgreSQL's replication slot."""
        return bool(self.server.sql("SELECT 1 FROM pg_replication_slots WHERE active"))

    def cpu_seconds(self) -> float:
        """That of PostgreSQL's processes, including those that have ended."""
        pid = self.server.process.pid
        seconds = 0.0
        for child in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            with contextlib.suppress(OSError):
                seconds += cpu_seconds(child)

        own_and_ended = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:15]
        return seconds + sum(map(int, own_and_ended)) / int(TICKS)


@contextlib.contextmanager
def database(kind: str) -> Iterator[Database]:
    """A new server: `postgres` or `mariadb`."""
    if kind == "postgres":
        with postgres.temporary_server(max_locks_per_transaction="512") as server:
            yield Database(server)
        return

    with tempfile.TemporaryDirectory() as home:
        maria = mariadb.Server(pathlib.Path(home), *BINLOG, "--binlog-format=ROW")
        try:
            yield Database(maria)
        finally:
            maria.stop()


@dataclasses.dataclass(frozen=True)
class Usage:
    """What a node has used."""

    seconds: float
    cpu_seconds: float
    written_bytes: int
    syncs: int
    internal_topic_bytes: int


class Node:
    """A node with the source `shop` and, on request, the directory sink `lake`."""

    def __init__(self, binary: pathlib.Path) -> None:
        library = preloaded_library("count_syncs")
        self.sync_count = WORK / "shapes-syncs"
        self.sync_count.write_bytes(bytes(8))

        with unittest.mock.patch.dict(os.environ, LD_PRELOAD=str(library), SYNC_COUNT_FILE=str(self.sync_count)):
            self.daemon = daemon("shapes-levada", binary=binary)
        self.worker = connect.Connect(self.daemon.rest_url)
        self.file_rows: dict[pathlib.Path, int] = {}

    def configure(self, name: str, config: dict[str, str]) -> None:
        response = self.worker.put(f"/connectors/{name}/config", config)
        assert response.status in (200, 201), response

    def write_files(self, rows: int | None = None) -> None:
        """Closes each file at this many rows, so that no timer delays the last one. Otherwise as the preset does."""
        sink = {"connector.class": "DirectorySink", "preset": "changes", "topics.regex": "bench[.].*", "path": "lake"}
        self.configure("lake", sink | ({"flush.size": str(rows), "rotate.schedule.interval.ms": "-1"} if rows else {}))

    def wait(self, condition: Callable[[], object], what: str) -> None:
        levada.wait_for(condition, LIMIT, lambda: f"{what}\n{self.daemon.log_tail()}")

    def rows(self, table: str = "*") -> int:
        files = list(self.daemon.directory.glob(f"lake/bench.shop.{table}/*.parquet"))
        for file in set(files) - self.file_rows.keys():
            self.file_rows[file] = pyarrow.parquet.read_metadata(file).num_rows
        return sum(self.file_rows[file] for file in files)

    def wait_for_rows(self, rows: int) -> None:
        self.wait(lambda: self.rows() >= rows, f"the files have {rows} rows")

    def wait_for_reads(self) -> None:
        def are_done() -> bool:
            offsets = self.worker.get("/connectors/shop/offsets").text
            return ('"lsn"' in offsets or '"pos"' in offsets) and 'loads"' not in offsets

        self.wait(are_done, "all tables are read")

    def stop_source(self) -> None:
        self.worker.put("/connectors/shop/stop")
        self.worker.wait_for_states("shop", "STOPPED")

    def resume_source(self) -> None:
        self.worker.put("/connectors/shop/resume")

    def usage(self) -> Usage:
        counters = dict(line.split(": ") for line in pathlib.Path(f"/proc/{self.daemon.pid}/io").read_text().splitlines())
        internal = [segment for segment in self.daemon.data_dir.glob("**/*.log") if not segment.parent.name.startswith("bench.")]
        # An active segment is longer than its records.
        internal_bytes = sum(len(segment.read_bytes().rstrip(b"\0")) for segment in internal)

        syncs = int.from_bytes(self.sync_count.read_bytes(), sys.byteorder)
        return Usage(time.monotonic(), cpu_seconds(self.daemon.pid), int(counters["write_bytes"]), syncs, internal_bytes)

    def measure(self, work: Callable[[], object]) -> Usage:
        before = dataclasses.replace(self.usage(), seconds=time.monotonic())
        work()
        ended = time.monotonic()
        after = dataclasses.replace(self.usage(), seconds=ended)

        return Usage(*(late - early for early, late in zip(dataclasses.astuple(before), dataclasses.astuple(after), strict=True)))

    def catch_up(self, rows: int) -> Usage:
        """Resumes the source, until the files have this many rows in all."""
        def work() -> None:
            self.resume_source()
            self.wait_for_rows(rows)

        return self.measure(work)


@contextlib.contextmanager
def node(binary: pathlib.Path) -> Iterator[Node]:
    started = Node(binary)
    try:
        yield started
    finally:
        started.daemon.kill9()


@functools.cache
def preloaded_library(name: str) -> pathlib.Path:
    """Builds a C file of this directory."""
    library = pathlib.Path(WORK, f"{name}.so")
    library.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, ROOT / f"bench/{name}.c", "-ldl"], check=True)
    return library
