"""JsonConverter beside the converters with a registry: the rows of the csv section into a topic, and from the topic into files of JSON lines.
Source and sink stay the same, so the differences come from the converters."""
import time

import csv_source
import requests
from measure import connect, cpu_seconds, daemon, figure

CONVERTERS = {**csv_source.CONVERTERS,
              "JSON Schema": {"value.converter": "io.confluent.connect.json.JsonSchemaConverter"},
              "Protobuf": {"value.converter": "io.confluent.connect.protobuf.ProtobufConverter"}}


def from_topic(home, rows, converter):
    """Seconds and CPU seconds until a sink has written all rows into one file."""
    out, worker = home.directory / "out", connect.Connect(home.rest_url)
    out.mkdir()
    config = {"connector.class": "DirectorySink", "topics": "rows", "path": str(out), "format.class": "JsonFormat", "flush.size": str(rows),
              "key.converter": connect.STRING, **converter}
    before, start = cpu_seconds(home.pid), time.monotonic()
    answer = worker.create("out", config)
    assert answer.status == 201, answer
    while not (files := list(out.rglob("*.json"))):
        if time.monotonic() - start > csv_source.LIMIT:
            raise SystemExit(f"the sink has no file after {csv_source.LIMIT} s: {worker.get('/v1/connectors')}")
        time.sleep(0.01)
    spent = time.monotonic() - start, cpu_seconds(home.pid) - before
    with open(files[0], "rb") as lines:
        assert sum(1 for _ in lines) == rows
    return spent


def value_bytes(home):
    """The mean size of the newest values. A whole record also has the source's key and headers."""
    records = requests.get(f"{home.rest_url}/v1/topics/rows/records", timeout=30).json()["records"]
    return sum(record["value"]["bytes"] for record in records) / len(records)


def run(rows, name):
    home = daemon("converters", "group.initial.rebalance.delay.ms=0", "num.partitions=1")
    try:
        for direction, step in (("write", csv_source.into_topic), ("read", from_topic)):
            seconds, cpu = step(home, rows, CONVERTERS[name])
            figure("converters", who="Levada", converter=name, direction=direction, records=rows, bytes_per_value=value_bytes(home),
                   records_per_s=int(rows / seconds), records_per_cpu_s=int(rows / max(cpu, 0.01)))
        assert home.stop() == 0
    finally:
        if home.process:
            home.kill9()


def main(options):
    for _ in range(options.runs):
        for name in CONVERTERS:
            run(options.lines, name)
