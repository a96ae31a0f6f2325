"""Reads Iceberg tables with PyIceberg, DuckDB and Iceberg's Java library.

    python iceberg_readers.py WAREHOUSE NAMESPACE.TABLE [FILTER]    prints what each finds in a Hadoop catalog

A filter is `true`, `COLUMN is null`, or a column, an operator and a literal with spaces between them."""
import dataclasses
import functools
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import urllib.parse
import uuid

import pyarrow
import pyarrow.parquet
from pyiceberg.catalog.glue import GlueCatalog
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.table import StaticTable

import levada

JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-Xmx512m"]
S3_KEY, S3_SECRET, S3_REGION = "key", "secret", "us-east-1"
DUCKDB, OLDEST_DUCKDB = "duckdb", "duckdb-1.5"


def classpath(tool):
    directory = levada.TOOLS / f"iceberg-{tool}"
    assert (directory / "classes").exists(), f"{directory} is missing: run scripts/setup-test-tools.sh"
    return f"{directory}/classes:{directory}/libs/*"


@dataclasses.dataclass(frozen=True)
class Warehouse:
    """A REST catalog at `uri`, Glue at `glue`, or else a Hadoop catalog at `location`. `s3` is the address of the store, if files are there."""

    location: str
    uri: str | None = None
    s3: str | None = None
    glue: str | None = None

    def storage_properties(self):
        keys = {"s3.access-key-id": S3_KEY, "s3.secret-access-key": S3_SECRET, "client.region": S3_REGION}
        return {"s3.endpoint": self.s3, "s3.path-style-access": "true", **keys} if self.s3 else {}

    def glue_properties(self):
        return {"glue.endpoint": self.glue, "glue.access-key-id": S3_KEY, "glue.secret-access-key": S3_SECRET}

    def sink_keys(self):
        own = {"type": "rest", "uri": self.uri} if self.uri else {"type": "hadoop", "warehouse": self.location}
        if self.glue:
            own = {"catalog-impl": "org.apache.iceberg.aws.glue.GlueCatalog", "warehouse": self.location, **self.glue_properties()}
        return {f"iceberg.catalog.{key}": value for key, value in {**own, **self.storage_properties()}.items()}

    def directory(self, table):
        return f"{self.location}/{table.replace('.', '/')}"

    def catalog(self):
        catalog = RestCatalog("test", uri=self.uri, **self.storage_properties())
        # PyIceberg decodes the separator that this server announces, %2E, and the server then does not recognize it.
        catalog._namespace_separator = "\x1f"
        return catalog

    @functools.cached_property
    def glue_catalog(self):
        """Cached, because each new client parses boto3's service descriptions."""
        return GlueCatalog("test", **self.glue_properties(), **self.storage_properties())

    def load(self, table):
        """The table as PyIceberg has it."""
        if self.glue:
            return self.glue_catalog.load_table(table)
        if self.uri:
            return self.catalog().load_table(table)
        return StaticTable.from_metadata(self.directory(table), self.storage_properties())


def with_pyiceberg(warehouse, table, filters):
    loaded = warehouse.load(table)
    return [loaded.scan(row_filter=each).to_arrow() for each in filters]


@functools.cache
def duckdb_process(name):
    packages = levada.TOOLS / f"{name}-iceberg"
    assert packages.exists(), f"{packages} is missing: run scripts/setup-test-tools.sh {'test' if name == DUCKDB else name}"

    environment = {**os.environ, "PYTHONPATH": str(packages)}
    script = pathlib.Path(__file__).with_name("iceberg") / "duckdb_reader.py"
    return subprocess.Popen([sys.executable, script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment)


def duckdb_query(warehouse, table, query, reader=DUCKDB):
    """Runs `query`, in which `{table}` stands for the table."""
    statements, source = [], f"iceberg_scan('{warehouse.directory(table)}')"
    if warehouse.s3:
        statements.append(f"CREATE OR REPLACE SECRET (TYPE s3, KEY_ID '{S3_KEY}', SECRET '{S3_SECRET}', REGION '{S3_REGION}', "
                          f"ENDPOINT '{urllib.parse.urlsplit(warehouse.s3).netloc}', URL_STYLE 'path', USE_SSL false)")
    if warehouse.uri:
        # After a concurrent commit DuckDB would open an earlier metadata file, which this catalog has only in memory.
        statements.append("SET SESSION iceberg_use_metadata_log = false")
        statements.append("DETACH DATABASE IF EXISTS lake")
        statements.append(f"ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{warehouse.uri}', AUTHORIZATION_TYPE 'none', "
                          "ACCESS_DELEGATION_MODE 'none')")
        source = f"lake.{table}"
    process = duckdb_process(reader)
    process.stdin.write(json.dumps([*statements, query.replace("{table}", source)]).encode() + b"\n")
    process.stdin.flush()
    try:
        result = pyarrow.ipc.open_stream(process.stdout).read_all()
    except BaseException:
        # The next test would get this query's result.
        process.kill()
        duckdb_process.cache_clear()
        raise
    assert b"error" not in (result.schema.metadata or {}), result.schema.metadata[b"error"].decode()
    return result


def with_duckdb(warehouse, table, filters):
    return [duckdb_query(warehouse, table, f"SELECT * FROM {{table}} WHERE {each}") for each in filters]


def java_engine(warehouse, table, *arguments):
    """Runs iceberg/engine/Engine.java on a local Hadoop catalog."""
    done = subprocess.run([*JAVA, "-cp", classpath("engine"), "Engine", warehouse.location, table, *arguments],
                          capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr[-3000:]


def with_java(warehouse, table, filters):
    with tempfile.TemporaryDirectory() as directory:
        files = [pathlib.Path(directory, f"{number}.parquet") for number in range(len(filters))]
        java_engine(warehouse, table, "read", *(str(each) for pair in zip(files, filters, strict=True) for each in pair))
        # The writer creates no file without a row.
        return [pyarrow.parquet.read_table(file) if file.exists() else pyarrow.table({}) for file in files]


def plain(rows, columns):
    """Dictionaries as tuples, in order of the first column. Readers differ in their type for a UUID."""
    def value(each):
        return str(each) if isinstance(each, uuid.UUID) else each
    return sorted((tuple(value(row[column]) for column in columns) for row in rows), key=lambda row: row[0])


def check(warehouse, table, columns, expected, readers=(with_pyiceberg, with_duckdb)):
    """Each reader finds exactly the rows that `expected` has for each filter."""
    for reader in readers:
        for (condition, wanted), found in zip(expected.items(), reader(warehouse, table, list(expected)), strict=True):
            wanted, found = plain(wanted, columns), plain(found.to_pylist(), columns)
            difference = next(((one, other) for one, other in zip(found, wanted, strict=False) if one != other), None)
            same = found == wanted
            assert same, f"{reader.__name__}, {condition}: {len(found)} rows for {len(wanted)}; found, expected: {difference!r:.2000}"


if __name__ == "__main__":
    for read in (with_pyiceberg, with_duckdb, with_java):
        (rows,) = read(Warehouse(os.path.abspath(sys.argv[1])), sys.argv[2], sys.argv[3:] or ["true"])
        print(f"{read.__name__}: {rows.num_rows} rows", *rows.slice(0, 10).to_pylist(), sep="\n  ")
