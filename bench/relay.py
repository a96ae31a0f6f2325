"""Relays that make a local server seem remote. They run in this process, and share the cores with what is measured."""
import contextlib
import functools
import queue
import socket
import socketserver
import threading
import time
from collections.abc import Callable, Iterator

WINDOW_BYTES = 65_536
Forward = Callable[[socket.socket, socket.socket], None]


def forward_windows(source: socket.socket, target: socket.socket, pause: float = 0) -> None:
    """Passes one window after each pause, until either side closes."""
    while source.recv(1, socket.MSG_PEEK):
        time.sleep(pause)
        target.sendall(source.recv(WINDOW_BYTES))


def forward_delayed(source: socket.socket, target: socket.socket, delay: float, received: Callable[[], None] = lambda: None) -> None:
    """Passes each byte after the delay, until either side closes."""
    pending: queue.Queue[tuple[float, bytes]] = queue.Queue(4096)

    def receive() -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(WINDOW_BYTES):
                received()
                pending.put((time.monotonic() + delay, data))
        pending.put((0, b""))

    threading.Thread(target=receive, daemon=True).start()
    for due, data in iter(pending.get, (0, b"")):
        time.sleep(max(0, due - time.monotonic()))
        target.sendall(data)


@contextlib.contextmanager
def relay(port: int, responses: Forward, requests: Forward = forward_windows) -> Iterator[int]:
    """Yields the relay's port. Requests pass at once, so the responses take the whole round trip."""
    def run(forward: Forward, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            forward(source, target)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection(("127.0.0.1", port)) as upstream:
                threading.Thread(target=run, args=(requests, self.request, upstream), daemon=True).start()
                run(responses, upstream, self.request)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def window_relay(port: int, round_trip: float) -> contextlib.AbstractContextManager[int]:
    """A TCP connection whose window limits it: each round trip carries one window."""
    return relay(port, functools.partial(forward_windows, pause=round_trip))


def delaying_relay(port: int, round_trip: float) -> contextlib.AbstractContextManager[int]:
    """A connection with latency and without a limit on its rate."""
    return relay(port, functools.partial(forward_delayed, delay=round_trip))
