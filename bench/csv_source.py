"""CSV files -> topic: rows of 100 bytes by the directory source, as JSON without and with its schema and as Avro; and the same files read by DuckDB,
which writes nothing."""
import re
import time

import requests
from measure import connect, cpu_seconds, daemon, figure, fresh, median, memory_mb

FILES = 10
LIMIT = 300.0
CONVERTERS = {"JSON": {"value.converter": connect.JSON, "value.converter.schemas.enable": "false"},
              "JSON with schemas": {"value.converter": connect.JSON},
              "Avro": {"value.converter": "io.confluent.connect.avro.AvroConverter"}}


def write(directory, rows):
    """Files of rows with a number, a text, a fraction and a date."""
    for file in range(FILES):
        with open(directory / f"rows-{file}.csv", "w", encoding="utf-8") as out:
            out.write("id,name,amount,day\n")
            for number in range(file, rows, FILES):
                out.write(f"{number},\"name {number:<58}\",{number / 4:.2f},2024-02-{number % 28 + 1:02} 12:00:00\n")


SCHEMA = ('{"name": "Row", "type": "STRUCT", "isOptional": false, "fieldSchemas": {"id": {"type": "INT64"}, "name": {"type": "STRING", "isOptional": true}, '
          '"amount": {"type": "FLOAT64", "isOptional": true}, "day": {"type": "INT64", "name": "org.apache.kafka.connect.data.Timestamp", "isOptional": true}}}')


def size(home, topic):
    """Bytes of a topic."""
    page = requests.get(f"{home.rest_url}/metrics", timeout=30).text
    return sum(int(found) for found in re.findall(rf'^kafka_log_log_size{{[^}}]*topic="{topic}"[^}}]*}} (\d+)', page, re.MULTILINE))


def into_topic(home, rows, converter):
    """Seconds and CPU seconds until the source has sent all rows to the topic `rows`."""
    paths = {name: home.directory / name for name in ("in", "done", "bad")}
    for path in paths.values():
        path.mkdir()
    write(paths["in"], rows)
    config = {"connector.class": "SpoolDirCsvSource", "topic": "rows", "input.path": str(paths["in"]), "finished.path": str(paths["done"]),
              "error.path": str(paths["bad"]), "input.file.pattern": ".*csv", "csv.first.row.as.header": "true", "value.schema": SCHEMA,
              "batch.size": "5000", "key.converter": connect.JSON, **converter}
    before, start = cpu_seconds(home.pid), time.monotonic()
    answer = connect.Connect(home.rest_url).create("csv", config)
    assert answer.status == 201, answer
    while len(list(paths["done"].iterdir())) < FILES:
        if time.monotonic() - start > LIMIT:
            raise SystemExit(f"not all files are read after {LIMIT} s: {connect.Connect(home.rest_url).get('/v1/connectors')}")
        time.sleep(0.01)
    return time.monotonic() - start, cpu_seconds(home.pid) - before


def levada_run(rows, converter):
    home = daemon("csv")
    try:
        seconds, cpu = into_topic(home, rows, CONVERTERS[converter])
        figure("csv", who="Levada, into a topic", converter=converter, rows=rows, bytes_per_row=size(home, "rows") / rows, seconds=seconds, rows_per_s=int(rows / seconds),
               rows_per_cpu_s=int(rows / cpu), peak_rss_mb=memory_mb("VmHWM", home.pid))
        assert home.stop() == 0
    finally:
        if home.process:
            home.kill9()


def duckdb_run(rows, runs):
    import duckdb
    directory = fresh("csv-duckdb")
    write(directory, rows)
    times = []
    for _ in range(runs):
        with duckdb.connect() as sql:
            sql.execute("SET threads = 1")
            start = time.monotonic()
            found = sql.execute(f"SELECT count(*), sum(id), max(name), sum(amount), max(day) FROM read_csv('{directory}/*.csv')").fetchone()
            times.append(time.monotonic() - start)
            assert found[0] == rows
    figure("csv", who="DuckDB, one thread, into nothing", rows=rows, seconds=median(times), rows_per_s=int(rows / median(times)))


def main(options):
    for _ in range(options.runs):
        for converter in CONVERTERS:
            levada_run(options.lines, converter)
    duckdb_run(options.lines, options.runs)
