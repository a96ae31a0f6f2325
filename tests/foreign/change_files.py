"""Reads the files of `preset=changes` with the query of the guide."""
import time

import duckdb

import levada

GUIDE = (levada.ROOT / "docs/reference/change-files.md").read_text()
QUERY, KEYLESS_QUERY, LATEST_FILES = (block.split(";")[0] for block in GUIDE.split("```sql\n")[1:])


def current_rows(directory, columns, kind="parquet"):
    """The table's current rows in the order of their ids; None until the files have these columns."""
    query = QUERY.replace("lake/shop.public.orders", str(directory)).replace("parquet", kind)
    with duckdb.connect() as sql:
        try:
            return sql.execute(f"SELECT {columns} FROM ({query}) ORDER BY id").fetchall()
        except (duckdb.IOException, duckdb.BinderException):
            return None


def rows_of_latest_files(directory, columns):
    """Like `current_rows`, without the files before the last truncation."""
    query = QUERY.replace("'lake/shop.public.orders/*.parquet'", "getvariable('files')")
    with duckdb.connect() as sql:
        sql.execute(LATEST_FILES.replace("lake/shop.public.orders", str(directory)))
        return sql.execute(f"SELECT {columns} FROM ({query}) ORDER BY id").fetchall()


def download(store, bucket, directory):
    """Copies the bucket's objects into the directory, and returns that."""
    for found in store.list_objects_v2(Bucket=bucket).get("Contents", []):
        path = directory / found["Key"]
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(store.get_object(Bucket=bucket, Key=found["Key"])["Body"].read())
    return directory


def eventually(read, expected, worker):
    """Waits until `read()` returns `expected`."""
    # After three slow scans of the catalog, a CDC source pauses for up to a minute before it can notice a migration.
    end = time.monotonic() + 150
    while (found := read()) != expected and time.monotonic() < end:
        time.sleep(0.3)
    assert found == expected, worker.get("/v1/connectors").text
