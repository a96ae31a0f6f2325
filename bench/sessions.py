"""The main job with one large table, which `snapshot.max.threads` divides: on a local connection, and on a simulated remote one.

A relay simulates a TCP connection whose window limits it: each round trip carries one window. The relay runs in this process, and
shares the cores with the node and the database."""
import argparse
import contextlib
import socket
import socketserver
import threading
import time
from collections.abc import Iterator

from measure import figure, median
from pipeline import FILES, Job, Shape, database, fill, on_levada

THREADS = (1, 4)
WINDOW_BYTES = 65_536
ROUND_TRIP_SECONDS = 0.01


def forward(source: socket.socket, target: socket.socket, pause: float) -> None:
    """Passes one window after each pause, until either side closes."""
    with contextlib.suppress(OSError):
        while source.recv(1, socket.MSG_PEEK):
            time.sleep(pause)
            target.sendall(source.recv(WINDOW_BYTES))
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def relay(port: int) -> Iterator[int]:
    """Yields a port on which the server at `port` seems remote."""
    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection(("127.0.0.1", port)) as upstream:
                for side in (self.request, upstream):
                    side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=forward, args=(self.request, upstream, 0), daemon=True).start()
                forward(upstream, self.request, ROUND_TRIP_SECONDS)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def main(options: argparse.Namespace) -> None:
    shape = Shape(options.rows // FILES * FILES)
    remote = f"{WINDOW_BYTES // 1024} KiB per {ROUND_TRIP_SECONDS * 1000:.0f} ms"
    with database() as server, relay(server.port) as remote_port:
        fill(server, shape)
        for connection, port in (("local", server.port), (remote, remote_port)):
            for threads in THREADS:
                job = Job("defaults", source={"snapshot.max.threads": str(threads), "database.port": str(port)})
                results = [on_levada(server, job, shape) for _ in range(options.runs)]
                figure("sessions", connection=connection, threads=threads, rows=shape.rows, runs=options.runs,
                       rows_per_s=round(median([result.rows_per_s for result in results])),
                       cpu_s_per_million=median([result.cpu_s_per_million for result in results]))
