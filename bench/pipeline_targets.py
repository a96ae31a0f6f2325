"""The targets of the pipeline section. Each gives the keys of its sink, and counts the rows that have arrived."""
import dataclasses
import json
import pathlib
from typing import Any

import pyarrow.parquet

from measure import WORK, fresh

FILES = 4
NODE = "pipeline-levada"


@dataclasses.dataclass(frozen=True)
class Shape:
    """The size of a job. The rows are spread over the tables."""

    rows: int
    columns: int = 8
    tables: int = 1
    partitions: int = 1


class Target:
    """An empty target. `server` is the source's database server."""

    codec = "zstd"
    poll_seconds = 0.02

    def __init__(self, server: Any) -> None:
        self.server = server
        self.path = fresh("pipeline-target")

    def sink(self, shape: Shape) -> dict[str, str]:
        raise NotImplementedError

    def count(self) -> int:
        raise NotImplementedError

    def file_bytes(self) -> int:
        return sum(file.stat().st_size for file in self.path.glob("**/*") if file.is_file())

    def row_groups_per_file(self) -> float:
        """The mean of the Parquet files, or 0 without any. Small row groups compress worse."""
        counts = [int(pyarrow.parquet.read_metadata(file).num_row_groups) for file in self.path.glob("**/*.parquet")]
        return sum(counts) / max(1, len(counts))


class ParquetFiles(Target):
    """The target of a `DirectorySink`."""

    suffix = "parquet"

    def __init__(self, server: Any) -> None:
        super().__init__(server)
        self.rows: dict[pathlib.Path, int] = {}

    def sink(self, shape: Shape) -> dict[str, str]:
        """The last file ends with the last row, so that no schedule delays it."""
        return {"connector.class": "DirectorySink", "path": str(self.path), "format.class": "ParquetFormat", "parquet.codec": self.codec,
                "flush.size": str(shape.rows // max(FILES, shape.tables)), "rotate.schedule.interval.ms": "-1"}

    def count(self) -> int:
        for file in set(self.path.glob(f"*/**/[!_]*.{self.suffix}")) - self.rows.keys():
            self.rows[file] = self.rows_in(file)
        return sum(self.rows.values())

    def rows_in(self, file: pathlib.Path) -> int:
        return int(pyarrow.parquet.read_metadata(file).num_rows)


class JsonFiles(ParquetFiles):
    """The target of a `DirectorySink` that writes JSON lines."""

    suffix = "json"

    def sink(self, shape: Shape) -> dict[str, str]:
        return super().sink(shape) | {"format.class": "JsonFormat"}

    def rows_in(self, file: pathlib.Path) -> int:
        return file.read_bytes().count(b"\n")


class ReadmeFiles(ParquetFiles):
    """The folder that the README's sink creates in the node's working directory."""

    codec = "snappy"

    def __init__(self, server: Any) -> None:
        super().__init__(server)
        self.path = WORK / NODE / "lake"


class IcebergTables(Target):
    """The target of a mirror or a history."""

    def sink(self, shape: Shape) -> dict[str, str]:
        """The commit interval is short, so that the clock does not run on while the sink is idle."""
        return {"connector.class": "IcebergSink", "iceberg.catalog.type": "hadoop", "iceberg.catalog.warehouse": str(self.path),
                "iceberg.control.commit.interval-ms": "500"}

    def count(self) -> int:
        # A history's namespace has one more level, the topic's prefix.
        hints = [hint for tables in ("*/*", "*/*/*") for hint in self.path.glob(f"{tables}/metadata/version-hint.text")]

        rows = 0
        for hint in hints:
            table = json.loads(hint.with_name(f"v{hint.read_text().strip()}.metadata.json").read_text())
            current = [snapshot for snapshot in table.get("snapshots", []) if snapshot["snapshot-id"] == table.get("current-snapshot-id")]
            rows += sum(int(snapshot["summary"]["total-records"]) for snapshot in current)
        return rows


class PostgresTable(Target):
    """The target of a mirror of one table, in another database of the source's server."""

    # Each count scans the table.
    poll_seconds = 0.5

    def __init__(self, server: Any) -> None:
        super().__init__(server)
        server.sql("DROP DATABASE IF EXISTS copy (FORCE)")
        server.sql("CREATE DATABASE copy")

    def sink(self, shape: Shape) -> dict[str, str]:
        return {"connector.class": "PostgresSink", "connection.username": "postgres",
                "connection.url": f"jdbc:postgresql://127.0.0.1:{self.server.port}/copy"}

    def count(self) -> int:
        return int(self.server.sql("SELECT count(*) FROM shop.t0", "copy", check=False) or 0)
