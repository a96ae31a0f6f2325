"""Iceberg as the target of a mirror, read with PyIceberg."""
import contextlib
import pathlib
from collections.abc import Iterator

from pyiceberg.exceptions import NoSuchTableError

import mirror
from iceberg_readers import Warehouse
from iceberg_sink import CLASS


class IcebergTarget(mirror.Target):
    """The tables of a warehouse. With a `prefix`, several mirrors can share one."""

    def __init__(self, warehouse: Warehouse, prefix: str = "") -> None:
        self.warehouse, self.prefix = warehouse, prefix

    def config(self) -> dict[str, str]:
        naming = {"iceberg.tables.name-template": self.prefix + "${source.schema}.${source.table}"} if self.prefix else {}
        return {"connector.class": CLASS, "iceberg.control.commit.interval-ms": "500", **naming, **self.warehouse.sink_keys()}

    def read(self, schema: str, name: str) -> mirror.Table | None:
        try:
            rows = self.warehouse.load(f"{self.prefix}{schema}.{name}").scan().to_arrow()
        except (FileNotFoundError, NoSuchTableError):
            return None
        return mirror.Table(rows.column_names, [list(row.values()) for row in rows.to_pylist()])


@contextlib.contextmanager
def iceberg_target(_server: object, name: str, directory: pathlib.Path) -> Iterator[IcebergTarget]:
    """A Hadoop catalog below `directory`."""
    yield IcebergTarget(Warehouse(str(directory / f"{name}_warehouse")))
