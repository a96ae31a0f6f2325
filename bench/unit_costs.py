"""The CPU for work that is done once for each transaction, file, table, schema or rejected row.

Each row has two sides from one run: the work and its peer, or the same work at two sizes. `--units` selects rows."""
import argparse
import dataclasses
import functools
import itertools
import json
import time
import urllib.parse
from collections.abc import Callable

import streaming
from cost_parts import Sides, cpu_of, print_sides, run_source, wait_quietly
from measure import commands_cpu_seconds, levada
from shape_parts import README_KEYS, Node, Run, new_run, node, scaled
from small_files import file_seconds, orders

FILES = 500
TABLES = 100
ROWS_OF_TABLE = 10
VERSIONS = 20
FIELDS = 50
READ_RECORDS = 100_000
IDLE_TABLES = 300
IDLE_POLLS = 4
POLL_SECONDS = 5
SINK_ROWS = 20_000
TOPIC = "bench.shop.t0"


def live_stream(size: float) -> Sides:
    """One-row transactions as they are committed, and from a backlog."""
    with new_run(size) as run:
        live = streaming.levada_live(run, run.database.server.port, runs=1)
    with new_run(size) as run:
        backlog = streaming.read_backlogs(run, ["one row"], runs=1)["one row"]

    return {"live": live["cpu_us"] / 1e6, "backlog": backlog["node_us"] / 1e6}


def small_files(source: str, size: float) -> Sides:
    """`FileSource` also sends each file exactly once, and keeps an offset for it."""
    return {name: file_seconds(name, scaled(FILES, size)) for name in (source, "file_source")}


def at_two_sizes(count: int, seconds: Callable[[int], float]) -> Sides:
    return {f"among_{among}": seconds(among) for among in (10 * count, count)}


def file_growth(size: float) -> Sides:
    return at_two_sizes(scaled(FILES, size), functools.partial(file_seconds, "csv"))


@functools.cache
def verification_seconds(tables: int) -> dict[str, float]:
    """The node's CPU for one table: when it is verified `alone`, and `with_all` others."""
    with new_run() as run:
        run.create_distinct_tables(tables, ROWS_OF_TABLE)
        run.start_source(README_KEYS)
        run.node.write_files(ROWS_OF_TABLE)
        run.node.wait_for_rows(tables * ROWS_OF_TABLE)
        run.node.wait_until_fresh("lake")

        def verify(*options: str) -> float:
            return cpu_of(lambda: run.node.command("verify", "lake", *options), run.node.cpu_seconds)

        return {"alone": verify("--table", "shop.t0"), "with_all": verify() / tables}


def verification(kind: str, size: float) -> Sides:
    return at_two_sizes(scaled(TABLES, size), lambda tables: verification_seconds(tables)[kind])


def register_versions(started: Node, subjects: list[str], versions: int) -> None:
    """Each version drops the oldest field and adds one."""
    for subject, first in itertools.product(subjects, range(versions)):
        fields = [{"name": f"field_{number}", "type": ["null", "long"], "default": None} for number in range(first, first + FIELDS)]
        schema = json.dumps({"type": "record", "name": subject, "fields": fields})
        response = started.worker.call("POST", f"/registry/subjects/{subject}/versions", {"schema": schema})
        assert response.status == 200, response


def schema_versions(size: float) -> Sides:
    """The same number of Avro schemas in one subject, and in ten."""
    few = scaled(VERSIONS, size)

    def version_seconds(versions: int) -> float:
        subjects = [f"subject_{number}" for number in range(10 * few // versions)]
        with node(levada.BINARY) as started:
            # The cost of the registry's first use is no version's.
            register_versions(started, ["first"], 1)
            return cpu_of(lambda: register_versions(started, subjects, versions), started.cpu_seconds) / (10 * few)

    return at_two_sizes(few, version_seconds)


def write_json(started: Node, records: int) -> None:
    started.configure("json", {"connector.class": "DirectorySink", "topics": TOPIC, "path": "json", "path.create": "true",
                               "format.class": "JsonFormat", "flush.size": str(records), "native.types": "true",
                               "behavior.on.null.values": "ignore", "report.null.values.to.dlq": "false",
                               "key.converter": "levada.AutoConverter", "value.converter": "levada.AutoConverter"})
    started.wait(lambda: list(started.daemon.directory.glob("json/**/*.json")), "the sink has written its file")


def consume_readable(started: Node, records: int) -> None:
    assert started.command("consume", TOPIC, "--values-as", "readable").count("item name") == records


def filter_records(started: Node) -> None:
    """Requests the pages of the web UI's search, with a filter that no record matches."""
    query = {"decode": "true", "filter": "value.after.quantity < 0"}
    while True:
        response = started.worker.get(f"/v1/topics/{TOPIC}/records?{urllib.parse.urlencode(query)}")
        assert response.status == 200, response
        assert not response.body["records"], response

        if not response.body["looked_at"]["left"]:
            return
        query["cursor"] = response.body["older"]


@functools.cache
def reader_seconds(records: int) -> dict[str, float]:
    """The CPU of each reader for a change event in Avro."""
    with new_run() as run:
        started = run.node
        run.create_distinct_tables(1, records)
        run_source(started, "shop", run.database.source(), records)
        started.wait_for_reads()

        seconds = {"json_sink": cpu_of(lambda: write_json(started, records), started.cpu_seconds),
                   "consume": cpu_of(lambda: consume_readable(started, records), started.cpu_seconds, commands_cpu_seconds),
                   "filter": cpu_of(lambda: filter_records(started), started.cpu_seconds)}
        return {reader: total / records for reader, total in seconds.items()}


def reading(reader: str, size: float) -> Sides:
    seconds = reader_seconds(scaled(READ_RECORDS, size))
    return {name: seconds[name] for name in (reader, "json_sink")}


def jdbc_url(run: Run) -> str:
    return f"jdbc:postgresql://127.0.0.1:{run.database.server.port}/postgres"


def idle_queries(size: float) -> Sides:
    """The query source's poll of an unchanged table, and one SELECT by psql. Both sides include the server."""
    with new_run(size) as run:
        tables = run.scaled(IDLE_TABLES)
        run.create_distinct_tables(tables, ROWS_OF_TABLE)

        # With many rounds, the start of the session and its cold caches hardly count.
        selects = [f"SELECT * FROM shop.t{table} WHERE id > {ROWS_OF_TABLE} ORDER BY id" for table in range(tables)] * 50
        select = cpu_of(lambda: run.database.run(selects), commands_cpu_seconds, run.database.cpu_seconds)

        source = {"connector.class": "io.confluent.connect.jdbc.JdbcSourceConnector", "connection.url": jdbc_url(run),
                  "connection.user": "postgres", "schema.pattern": "shop", "mode": "incrementing", "incrementing.column.name": "id",
                  "topic.prefix": "bench-", "poll.interval.ms": str(POLL_SECONDS * 1000)}
        run_source(run.node, "tables", source, tables * ROWS_OF_TABLE)
        time.sleep(POLL_SECONDS)

        polls = cpu_of(lambda: time.sleep(IDLE_POLLS * POLL_SECONDS), run.node.cpu_seconds, run.database.cpu_seconds)
        return {"poll": polls / (IDLE_POLLS * tables), "select": select / len(selects)}


def sink_row_seconds(rows: int, constraint: str) -> float:
    """The CPU of the PostgreSQL sink and its server, which has this constraint on the rows."""
    with new_run() as run:
        server = run.database.server
        server.sql(f"""CREATE TABLE orders (id bigint PRIMARY KEY CHECK ({constraint}), customer text, country text, quantity bigint,
                                            amount numeric, paid bool, ordered timestamptz, reference text)""")
        accepted = server.sql(f"SELECT count(*) FROM generate_series(0, {rows - 1}) id WHERE {constraint}")
        run.node.command("topics", "create", "orders", "--partitions", "1")
        run.node.command("produce", "orders", stdin="".join(f"{json.dumps(order)}\n" for order in orders(0, rows).to_pylist()))

        def write() -> None:
            run.node.configure("orders", {
                "connector.class": "PostgresSink", "preset": "table", "topics": "orders", "connection.url": jdbc_url(run),
                "connection.username": "postgres", "insert.mode": "upsert", "primary.key.mode": "record_value", "primary.key.fields": "id",
                "errors.tolerance": "all", "errors.deadletterqueue.topic.name": "rejected", "errors.deadletterqueue.context.headers.enable": "true"})
            wait_quietly(run.node, lambda: server.sql("SELECT count(*) FROM orders") == accepted, f"the table has {accepted} rows")

        return cpu_of(write, run.node.cpu_seconds, run.database.cpu_seconds) / rows


def rejected_rows(size: float) -> Sides:
    rows = scaled(SINK_ROWS, size)
    return {"every_tenth_rejected": sink_row_seconds(rows, "id % 10 <> 5"), "none_rejected": sink_row_seconds(rows, "true")}


@dataclasses.dataclass(frozen=True)
class Row:
    unit: str
    # The ratio that the row should not exceed.
    aim: float
    measure: Callable[[float], Sides]


ROWS = {
    "live-stream": Row("change", 5, live_stream),
    "small-files": Row("file", 3, functools.partial(small_files, "csv")),
    **{f"small-files-{source}": Row("file", 3, functools.partial(small_files, source)) for source in ("s3", "parquet", "spooldir")},
    "file-growth": Row("file", 1.2, file_growth),
    "verify-growth": Row("table", 1.2, functools.partial(verification, "with_all")),
    "verify-one": Row("table", 1.5, functools.partial(verification, "alone")),
    "schema-versions": Row("version", 1.2, schema_versions),
    "readable": Row("record", 3, functools.partial(reading, "consume")),
    "record-filter": Row("record", 2, functools.partial(reading, "filter")),
    "idle-queries": Row("table", 4, idle_queries),
    "rejected-rows": Row("row", 6, rejected_rows),
}


def main(options: argparse.Namespace) -> None:
    for name in options.units:
        row = ROWS[name]
        print_sides("unit-costs", {"row": name, "unit": row.unit}, row.measure(options.unit_size), aim=row.aim)
