"""Gives each test an empty moto server of its own, as a fork of one process, because moto takes seconds to load.

As a program, it prints its port and runs until its standard input closes. Each connection to that port receives a line with the port of
a new server, which ends with the connection."""
import contextlib
import functools
import gc
import logging
import os
import select
import signal
import socket
import subprocess
import sys
import threading
import traceback

# A signature that moto requires and does not check.
UNCHECKED = {"Authorization": "AWS4-HMAC-SHA256 Credential=key/20200101/us-east-1/s3/aws4_request,SignedHeaders=host,Signature=0"}


@contextlib.contextmanager
def server():
    """Yields the port of a new server."""
    port = os.environ.get("LEVADA_TEST_MOTO_FORKS") or _own_parent()[1]
    with socket.create_connection(("127.0.0.1", int(port))) as lease, lease.makefile() as lines:
        yield int(lines.readline())

        # A test may expect that the server is unreachable after the block.
        lease.shutdown(socket.SHUT_WR)
        lines.read()


@functools.cache
def _own_parent():
    process = subprocess.Popen([sys.executable, __file__], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    return process, int(process.stdout.readline())


def _load():
    """Moto's application, after the requests that make it import the rest of its code."""
    from moto.server import DomainDispatcherApplication, create_backend_app
    from werkzeug.test import Client

    application = DomainDispatcherApplication(create_backend_app)
    client = Client(application)
    for request in ("PUT /first", "PUT /first/key", "GET /first/key", "GET /first?list-type=2", "DELETE /first/key", "DELETE /first"):
        method, path = request.split()
        response = client.open(path, "http://127.0.0.1", method=method, headers=UNCHECKED)
        assert response.status_code < 300, f"{request}: {response.text}"
    return application


def _serve(application, lease):
    from moto.moto_api._internal import mock_random
    from werkzeug.serving import make_server

    # All forks would otherwise generate the same identifiers.
    mock_random.seed()
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    http = make_server("127.0.0.1", 0, application, threaded=True)
    threading.Thread(target=http.serve_forever, daemon=True).start()

    with contextlib.suppress(ConnectionError):
        lease.sendall(b"%d\n" % http.port)
        lease.recv(1)


def main():
    listener = socket.create_server(("127.0.0.1", 0))
    print(listener.getsockname()[1], flush=True)

    application = _load()
    # A garbage collection in a fork would copy every page that it visits.
    gc.freeze()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)

    while sys.stdin not in select.select([sys.stdin, listener], [], [])[0]:
        with listener.accept()[0] as lease:
            if os.fork() == 0:
                try:
                    listener.close()
                    _serve(application, lease)
                except OSError:
                    traceback.print_exc()
                finally:
                    os._exit(0)


if __name__ == "__main__":
    main()
