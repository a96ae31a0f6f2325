"""The main job at ten times the rows, columns, tables and partitions: CPU per row may grow only with the columns."""
import argparse
import dataclasses

from measure import figure
from pipeline import EACH_SECOND, Job, Shape, database, fill, on_levada


def main(options: argparse.Namespace) -> None:
    rows = options.rows // 10
    shapes = [Shape(rows), Shape(10 * rows), Shape(rows, columns=80), Shape(rows, tables=10), Shape(rows, tables=100),
              Shape(rows, partitions=10), Shape(rows, partitions=100)]
    with database() as server:
        for shape in shapes:
            fill(server, shape)
            result = on_levada(server, Job("files each second", sink=EACH_SECOND), shape)
            figure("scaling", **dataclasses.asdict(shape), cpu_s_per_million=result.cpu_s_per_million, peak_rss_mb=result.peak_rss_mb)
