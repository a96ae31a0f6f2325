"""The main job at ten times the rows, columns, tables and partitions: CPU per row may grow only with the columns."""
import argparse

from pipeline import Shape, run, servers


def main(options: argparse.Namespace) -> None:
    rows = options.rows // 10
    shapes = [Shape(rows), Shape(10 * rows), Shape(rows, columns=80), Shape(rows, tables=10), Shape(rows, tables=100),
              Shape(rows, partitions=10), Shape(rows, partitions=100)]
    with servers() as (server, store):
        for shape in shapes:
            run(server, store, shape)
