"""CSV files -> topic as JSON, with a CEL filter and a computed field beside the same pipeline without them.

The filter keeps every row, so that both pipelines write the same number of records."""
import argparse
from statistics import median

import csv_source
from measure import AT_LEAST_ONCE, daemon, figure

PLAIN = "no transforms"
PIPELINES: dict[str, dict[str, str]] = {
    PLAIN: {},
    "filter and computed field": {
        "transforms": "keep,net",
        "transforms.keep.type": "CelFilter", "transforms.keep.condition": "value.amount >= 0",
        "transforms.net.type": "CelSet", "transforms.net.fields.net": "value.amount - value.id",
    },
}


def run(rows: int, transforms: dict[str, str]) -> tuple[float, float]:
    """Seconds and CPU seconds until all rows are in the topic."""
    home = daemon("expressions", AT_LEAST_ONCE, "offset.flush.interval.ms=500")
    try:
        seconds, cpu = csv_source.into_topic(home, rows, csv_source.CONVERTERS["JSON"] | transforms)
        assert home.stop() == 0
        return seconds, cpu
    finally:
        if home.process:
            home.kill9()


def main(options: argparse.Namespace) -> None:
    rows = options.lines
    # The pipelines alternate, so that a slow phase of the machine affects both.
    runs = [{name: run(rows, transforms) for name, transforms in PIPELINES.items()} for _ in range(options.runs)]
    seconds = {name: median([times[name][0] for times in runs]) for name in PIPELINES}
    for name in PIPELINES:
        cpu = median([times[name][1] for times in runs])
        figure("expressions", pipeline=name, rows=rows, seconds=seconds[name],
               rows_per_s=int(rows / seconds[name]), rows_per_cpu_s=int(rows / cpu), share_of_plain=seconds[PLAIN] / seconds[name])
