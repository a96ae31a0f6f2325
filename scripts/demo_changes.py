"""demo_changes.py URL: waits until the current rows in the directory `files`, and in the bucket at URL, equal those of table.csv."""
import pathlib
import sys
import time

import duckdb

import demo_s3

GUIDE = pathlib.Path(__file__).parents[1] / "docs/guides/database-to-files.md"
QUERY = GUIDE.read_text().split("```sql\n")[1].split(";")[0]
TOPIC = "shop.public.packages"
DEADLINE_SECONDS = 300


def equal_rows(directory: str) -> int | None:
    """The number of current rows in the files, if every value equals the table's."""
    if not any(pathlib.Path(directory, TOPIC).glob("*.parquet")):
        return None
    with duckdb.connect() as sql:
        sql.execute(f"CREATE TABLE found AS {QUERY.replace('lake/shop.public.orders', f'{directory}/{TOPIC}')}")
        with pathlib.Path("table.csv").open() as table:
            if table.readline().strip().split(",") != sql.table("found").columns:
                return None
        sql.execute("CREATE TABLE expected AS FROM found LIMIT 0")
        sql.execute("COPY expected FROM 'table.csv' (HEADER, AUTO_DETECT false, ALLOW_QUOTED_NULLS false)")
        differences = sql.sql("(FROM found EXCEPT ALL FROM expected) UNION ALL (FROM expected EXCEPT ALL FROM found)")
        return None if len(differences) else len(sql.table("found"))


def main(url: str) -> None:
    store, end = demo_s3.client(url), time.monotonic() + DEADLINE_SECONDS
    for name, directory in (("the directory", "files"), ("the bucket", "lake")):
        while (rows := equal_rows(directory)) is None:
            if time.monotonic() > end:
                raise SystemExit(f"the rows in {name} differ from the table after {DEADLINE_SECONDS} s")
            time.sleep(1)
            demo_s3.fetch(store)
        print(f"DuckDB finds {rows} current rows in {name}, and each value equals the database's")


if __name__ == "__main__":
    main(sys.argv[1])
