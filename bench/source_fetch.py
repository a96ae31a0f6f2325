"""Consume with librdkafka what a source wrote: JSON with schemas; MB/s of values, broker CPU seconds per GB, and bytes of log per record.

By default the broker decompresses each batch, and cannot use sendfile. The other rows send the stored batches, compressed or not.
Each row reads from the segment files, after a restart."""
import argparse
import json
import pathlib
import random

from clients import admin, drive
from measure import (
    AT_LEAST_ONCE,
    connect,
    cpu_seconds,
    daemon,
    figure,
    fresh,
    levada,
    memory_mb,
)

TOPIC = "bench"
COLUMNS = [f"column_{number}" for number in range(16)]
# The keys of the source, and the configuration of the topic.
CASES: dict[str, tuple[dict[str, str], dict[str, str]]] = {
    "decompressed (default)": ({}, {}),
    "fetch.decompression.enable=false": ({}, {"fetch.decompression.enable": "false"}),
    "compression.type=none": ({"producer.override.compression.type": "none"}, {}),
}


def make_input(path: pathlib.Path, records: int) -> int:
    """Writes lines such as JsonConverter does, a repeated schema and random values, and returns the bytes of one."""
    numbers = random.Random(1)
    schema = json.dumps({"type": "struct", "fields": [{"type": "int32", "optional": True, "field": name} for name in COLUMNS]})
    with path.open("w") as out:
        for _ in range(records):
            payload = json.dumps({name: numbers.randrange(100_000, 1_000_000) for name in COLUMNS})
            out.write(f'{{"schema": {schema}, "payload": {payload}}}\n')
    return path.stat().st_size // records - 1


def measure(case: str, path: pathlib.Path, size: int, options: argparse.Namespace) -> None:
    source, topic = CASES[case]
    home = daemon("source-fetch", AT_LEAST_ONCE)
    try:
        admin.create_topic(home.bootstrap, TOPIC, 1, **topic)
        worker = connect.Connect(home.rest_url)
        assert worker.create("in", connect.levada_source(path, TOPIC, **source)).status == 201
        levada.wait_for(lambda: admin.end_offsets(home.bootstrap, TOPIC)[0] >= options.records, 600, "the source has written")
        worker.delete("in")
        home.restart()
        log_bytes = sum(segment.stat().st_size for segment in home.data_dir.glob(f"log/{TOPIC}-0/*.log"))
        for _ in range(options.runs):
            before = cpu_seconds(home.pid)
            result = drive("consume", home.bootstrap, TOPIC, 1, options.records, size, [])
            gigabytes = result["bytes"] / 1e9
            figure("fetch", who="Levada", served=case, records=options.records, mb_per_s=1000 * gigabytes / result["seconds"],
                   broker_cpu_s_per_gb=(cpu_seconds(home.pid) - before) / gigabytes, client_cpu_s_per_gb=result["client_cpu_s"] / gigabytes,
                   log_bytes_per_record=log_bytes // options.records, peak_rss_mb=memory_mb("VmHWM", home.pid))
    finally:
        home.stop()


def main(options: argparse.Namespace) -> None:
    path = fresh("source-fetch-input") / "lines.json"
    size = make_input(path, options.records)
    for case in CASES:
        measure(case, path, size, options)
