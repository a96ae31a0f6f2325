"""Compares the Parquet files of a table's changes with the table, using the manual's query."""
import pathlib

import duckdb

GUIDE = pathlib.Path(__file__).resolve().parents[1] / "docs/reference/change-files.md"
QUERY = GUIDE.read_text(encoding="utf-8").split("```sql\n")[1].split(";")[0]


def equal_rows(directory: str) -> int | None:
    """The number of current rows in a topic's directory, if every value equals that in table.csv."""
    if not any(pathlib.Path(directory).glob("*.parquet")):
        return None

    with duckdb.connect() as sql:
        sql.execute(f"CREATE TABLE found AS {QUERY.replace('lake/shop.public.orders', directory)}")
        with pathlib.Path("table.csv").open() as table:
            if table.readline().strip().split(",") != sql.table("found").columns:
                return None

        sql.execute("CREATE TABLE expected AS FROM found LIMIT 0")
        sql.execute("COPY expected FROM 'table.csv' (HEADER, AUTO_DETECT false, ALLOW_QUOTED_NULLS false)")
        differences = sql.sql("(FROM found EXCEPT ALL FROM expected) UNION ALL (FROM expected EXCEPT ALL FROM found)")
        return None if len(differences) else len(sql.table("found"))
