"""DuckDB with its Iceberg extension, in a process of its own because its version differs from the suites'.

Each input line is a JSON list of statements. The last one's result is written as an Arrow stream."""
import json
import pathlib
import sys

import duckdb
import pyarrow

PACKAGES = pathlib.Path(duckdb.__file__).parents[1]


def run(statements):
    with duckdb.connect(config={"autoinstall_known_extensions": "false", "threads": "2"}) as database:
        for name in ("avro", "httpfs", "iceberg"):
            (file,) = PACKAGES.glob(f"duckdb_extension_{name}/extensions/*/{name}.duckdb_extension")
            database.load_extension(str(file))
        for statement in statements:
            database.execute(statement)
        return database.to_arrow_table()


for line in sys.stdin:
    try:
        table = run(json.loads(line))
    except duckdb.Error as error:
        table = pyarrow.table({}, metadata={"error": str(error)})
    with pyarrow.ipc.new_stream(sys.stdout.buffer, table.schema) as stream:
        stream.write_table(table)
    sys.stdout.buffer.flush()
