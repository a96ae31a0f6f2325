#!/usr/bin/env python3
"""make bench: prints speed and memory figures, and keeps them as JSON lines under target/bench/.

    make bench                                   everything, Levada and the Apache peer
    make bench ARGS='files --runs 5 --no-peer'   one section, Levada alone

Figures compare within one run on one quiet machine; across machines they say little.
Runs at the same time need different directories, which LEVADA_BENCH_DIR names."""
import argparse
import os
import platform
import sys

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
import age  # noqa: E402
import age_aims  # noqa: E402
import audit  # noqa: E402
import catalog  # noqa: E402
import checkpoints  # noqa: E402
import clients  # noqa: E402
import cold  # noqa: E402
import converters  # noqa: E402
import csv_import  # noqa: E402
import csv_source  # noqa: E402
import expressions  # noqa: E402
import external  # noqa: E402
import feature_costs  # noqa: E402
import files  # noqa: E402
import http_sink  # noqa: E402
import iceberg  # noqa: E402
import java_source  # noqa: E402
import many  # noqa: E402
import many_tables  # noqa: E402
import mysql_source  # noqa: E402
import page  # noqa: E402
import past  # noqa: E402
import pipeline  # noqa: E402
import postgres_bench  # noqa: E402
import postgres_sink  # noqa: E402
import python_source  # noqa: E402
import record_path  # noqa: E402
import rekey  # noqa: E402
import s3  # noqa: E402
import scaling  # noqa: E402
import sessions  # noqa: E402
import shapes  # noqa: E402
import source_fetch  # noqa: E402
import streaming  # noqa: E402
import streams  # noqa: E402
import subscription  # noqa: E402
import three_nodes  # noqa: E402
import tiered  # noqa: E402
import tls  # noqa: E402
import transactions  # noqa: E402
import unit_costs  # noqa: E402
import verify  # noqa: E402
import verify_costs  # noqa: E402
from measure import levada  # noqa: E402

SECTIONS = {"pipeline": pipeline, "scaling": scaling, "sessions": sessions, "records": record_path,
            "files": files, "cold": cold, "converters": converters, "clients": clients, "postgres": postgres_bench, "sink": postgres_sink,
            "s3": s3, "iceberg": iceberg, "http": http_sink, "csv": csv_source, "import": csv_import, "expressions": expressions,
            "java": java_source, "python": python_source, "tls": tls, "cluster": three_nodes, "streams": streams,
            "external": external, "transactions": transactions, "many": many, "verify": verify, "fetch": source_fetch,
            "mysql": mysql_source, "tables": many_tables, "tiered": tiered, "checkpoints": checkpoints, "mirror": subscription,
            "rekey": rekey, "shapes": shapes, "verify-costs": verify_costs, "audit": audit, "age": age, "catalog": catalog,
            "past": past, "page": page, "streaming": streaming, "unit-costs": unit_costs, "feature-costs": feature_costs}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sections", nargs="*", default=list(SECTIONS), metavar="|".join(SECTIONS))
    parser.add_argument("--runs", type=int, default=3, help="repetitions of each Levada measurement")
    parser.add_argument("--lines", type=int, default=files.LINES)
    parser.add_argument("--records", type=int, default=1_000_000, help="1 KiB records of the clients, tls and fetch sections")
    parser.add_argument("--copied", type=int, default=300_000, help="1 KiB records of the cluster section, and five times as many of 100 bytes")
    parser.add_argument("--tiered", type=int, default=500_000, help="1 KiB records of each topic of the tiered and checkpoints sections")
    parser.add_argument("--rows", type=int, default=1_000_000, help="rows of the PostgreSQL and MySQL snapshots, and of the age section")
    parser.add_argument("--events", type=int, default=300_000, help="changes of their catch-up")
    parser.add_argument("--upserts", type=int, default=200_000, help="rows that PostgreSQL's sink writes")
    parser.add_argument("--tables", type=int, default=1000, help="small tables of the tables, mirror and verify-costs sections")
    parser.add_argument("--scale", type=int, default=22, help="pgbench's scale in the mirror section, with 100,000 rows each; 0 skips that part")
    parser.add_argument("--large", action="store_true", help="also copy ten times these rows, for the node's memory")
    parser.add_argument("--rekeyed", type=int, default=1_000_000, help="rows of the table whose key the rekey section changes")
    parser.add_argument("--backlog", type=int, default=100_000, help="pgbench transactions of its catch-up")
    parser.add_argument("--objects", type=int, default=400_000, help="1 KiB records of the S3 and HTTP sinks")
    parser.add_argument("--clouds", nargs="+", choices=list(s3.SERVERS), default=list(s3.SERVERS), help="stores of the s3 section")
    parser.add_argument("--s3-baseline", metavar="BINARY", help="another levada, whose S3 sink the s3 section also runs")
    parser.add_argument("--keys", type=int, default=10_000_000, help="rows of the Iceberg table that is upserted")
    parser.add_argument("--commits", type=int, default=1000, help="commits before the Iceberg section's scan")
    parser.add_argument("--jobs", nargs="+", choices=pipeline.PARTS, default=pipeline.PARTS, help="rows of the pipeline section")
    parser.add_argument("--history-commits", type=int, default=2000, help="commits before the pipeline section's query; 0 skips its lake")
    parser.add_argument("--lake-tables", type=int, default=100, help="tables whose requests the pipeline section counts")
    parser.add_argument("--table-partitions", type=int, default=1000, help="partitions of the Iceberg commit to a slow store")
    parser.add_argument("--lines-of-words", type=int, default=1_000_000, help="lines of the streams section")
    parser.add_argument("--transactions", type=int, default=1000, help="transactions of 100 records in each run of the transactions section")
    parser.add_argument("--verified", type=lambda text: [int(rows) for rows in text.split(",")], default=[1_000_000, 10_000_000],
                        help="rows of the tables that the verify section compares, comma-separated")
    parser.add_argument("--audit-size", type=float, default=1, help="factor for the numbers of tables, rows and seconds of the audit section")
    parser.add_argument("--costs", nargs="+", choices=list(verify_costs.PARTS), default=list(verify_costs.PARTS), help="rows of verify-costs")
    parser.add_argument("--shapes", nargs="+", choices=list(shapes.SHAPES), default=list(shapes.SHAPES), help="rows of the shapes section")
    parser.add_argument("--shape-size", type=float, default=1.0, help="factor for its numbers of tables, rows and seconds")
    parser.add_argument("--shape-databases", nargs="+", choices=shapes.DATABASES, default=shapes.DATABASES, help="its databases")
    parser.add_argument("--age-parts", nargs="+", choices=age.PARTS, default=["aims"], help="parts of the age section")
    parser.add_argument("--age-targets", nargs="+", choices=age.TARGETS, default=age.TARGETS, help="its targets")
    parser.add_argument("--ages", nargs="+", type=int, default=[300, 3000], help="commits after which it measures the targets")
    parser.add_argument("--age-aims", nargs="+", choices=list(age_aims.AIMS), default=list(age_aims.AIMS), help="rows of its aims")
    parser.add_argument("--age-size", type=float, default=1.0, help="factor for their numbers of tables, rows and small commits")
    parser.add_argument("--catalog-tables", type=int, default=10_000, help="tables of the catalog section")
    parser.add_argument("--page-tables", type=int, default=10_000, help="tables of the page section")
    parser.add_argument("--streaming-parts", nargs="+", choices=list(streaming.PARTS), default=list(streaming.PARTS), help="rows of streaming")
    parser.add_argument("--streaming-size", type=float, default=1.0, help="factor for its numbers of changes")
    parser.add_argument("--units", nargs="+", choices=list(unit_costs.ROWS), default=list(unit_costs.ROWS), help="rows of unit-costs")
    parser.add_argument("--unit-size", type=float, default=1.0, help="factor for its numbers of changes, files, tables, versions and rows")
    parser.add_argument("--features", nargs="+", choices=feature_costs.ROWS, default=feature_costs.ROWS, help="rows of feature-costs")
    parser.add_argument("--feature-inputs", nargs="+", choices=list(feature_costs.INPUTS), default=list(feature_costs.INPUTS), help="its inputs")
    parser.add_argument("--feature-size", type=float, default=1.0, help="factor for their numbers of tables, changes and rows")
    parser.add_argument("--no-peer", dest="peer", action="store_false", help="leave out the peers, and the last release in the shapes and age sections")
    options = parser.parse_args()
    profile = levada.BINARY.parent.name
    print(f"{os.cpu_count()} cores, {platform.platform()}, Cargo profile {profile}; MB and GB are 1e6 and 1e9 bytes", flush=True)
    for name in options.sections:
        SECTIONS[name].main(options)


if __name__ == "__main__":
    main()
