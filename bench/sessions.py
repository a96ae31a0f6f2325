"""The main job with one large table, which `snapshot.max.threads` divides: on a local connection, and on a simulated remote one."""
import argparse

from measure import figure, median
from pipeline import FILES, UNWRAP, Job, Shape, database, fill, on_levada
from relay import WINDOW_BYTES, window_relay

THREADS = (1, 4)
ROUND_TRIP_SECONDS = 0.01


def main(options: argparse.Namespace) -> None:
    shape = Shape(options.rows // FILES * FILES)
    remote = f"{WINDOW_BYTES // 1024} KiB per {ROUND_TRIP_SECONDS * 1000:.0f} ms"
    with database() as server, window_relay(server.port, ROUND_TRIP_SECONDS) as remote_port:
        fill(server, shape)
        for connection, port in (("local", server.port), (remote, remote_port)):
            for threads in THREADS:
                job = Job("defaults", source={"snapshot.max.threads": str(threads), "database.port": str(port)}, sink=UNWRAP)
                results = [on_levada(server, job, shape) for _ in range(options.runs)]
                figure("sessions", connection=connection, threads=threads, rows=shape.rows, runs=options.runs,
                       rows_per_s=round(median([result.rows_per_s for result in results])),
                       cpu_s_per_million=median([result.cpu_s_per_million for result in results]))
