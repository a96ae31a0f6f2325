"""Proxies on loopback that make a real server behave like a cloud's: they end TLS, and admit a connection only with a valid token."""
import contextlib
import re
import select
import socket
import socketserver
import ssl
import struct
import threading

SASL_AUTHENTICATE = 36
MYSQL_SSL = 0x08


def _read(peer, count):
    data = b""
    while len(data) < count:
        if not (more := peer.recv(count - len(data))):
            raise ConnectionResetError
        data += more
    return data


def _relay(client, server, receive=lambda client: client.recv(1 << 16)):
    while True:
        for ready in [client] if client.pending() else select.select([client, server], [], [])[0]:
            data = receive(client) if ready is client else server.recv(1 << 16)
            if not data:
                return
            (server if ready is client else client).sendall(data)


class Gate(socketserver.ThreadingTCPServer):
    """`accepts(token)` decides. `tokens` has all that have arrived."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, upstream_port, certificate, accepts):
        super().__init__(("127.0.0.1", 0), None)
        self.port = self.server_address[1]
        self.upstream_port = upstream_port
        self.accepts = accepts
        self.tokens = []
        self.upstreams = []
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(certificate)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def server_close(self):
        self.shutdown()
        self.cut()
        super().server_close()

    def cut(self):
        while self.upstreams:
            with contextlib.suppress(OSError):
                self.upstreams.pop().shutdown(socket.SHUT_RDWR)

    def admits(self, token):
        self.tokens.append(token.decode())
        return self.accepts(token.decode())

    def finish_request(self, request, _address):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.upstream_port)) as server:
            for peer in (request, server):
                peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.upstreams.append(server)
            self.serve(request, server)


class PostgresGate(Gate):
    """Its rejection repeats the token, which the node must not show."""

    def serve(self, plain, server):
        _read(plain, 8)
        plain.sendall(b"S")
        with self.tls.wrap_socket(plain, server_side=True) as client:
            length = _read(client, 4)
            startup = length + _read(client, int.from_bytes(length) - 4)
            client.sendall(b"R" + struct.pack(">II", 8, 3))
            token = _read(client, int.from_bytes(_read(client, 5)[1:]) - 4)[:-1]

            if self.admits(token):
                server.sendall(startup)
                _relay(client, server)
            else:
                fields = b"SFATAL\0C28000\0MPAM authentication failed for " + token + b"\0\0"
                client.sendall(b"E" + struct.pack(">I", len(fields) + 4) + fields)


class MariaDbGate(Gate):
    """It asks for the token with the cleartext plugin. The server must have `--skip-ssl`, and root without a password."""

    def serve(self, plain, server):
        def read(peer):
            return bytearray(_read(peer, int.from_bytes(_read(peer, 4)[:3], "little")))

        def write(peer, sequence, payload):
            peer.sendall(len(payload).to_bytes(3, "little") + bytes([sequence]) + payload)

        greeting = read(server)
        greeting[greeting.index(0) + 15] |= MYSQL_SSL
        write(plain, 0, greeting)
        read(plain)
        with self.tls.wrap_socket(plain, server_side=True) as client:
            response = read(client)
            write(client, 3, b"\xfemysql_clear_password\0")
            token = read(client)[:-1]
            if not self.admits(token):
                write(client, 5, b"\xff" + struct.pack("<H", 1045) + b"#28000Access denied for " + token)
                return

            response[1] &= ~MYSQL_SSL
            proof = response.index(0, 32) + 1
            response[proof:proof + 1 + response[proof]] = b"\0"
            write(server, 1, response)
            write(client, 5, read(server))
            _relay(client, server)


class KafkaGate(Gate):
    """It replaces a valid token with `substitute`, which the broker accepts. As under EKS Pod Identity, each reauthentication fails."""

    substitute = b""
    reauthentications = 0

    def serve(self, plain, server):
        is_authenticated = False

        def receive(client):
            nonlocal is_authenticated
            request = _read(client, int.from_bytes(_read(client, 4)))
            key, version, _, id_length = struct.unpack_from(">hhih", request)
            token = key == SASL_AUTHENTICATE and re.search(rb"auth=Bearer ([^\x01]+)", request)

            if token and is_authenticated:
                self.reauthentications += 1
            elif token and self.admits(token[1]):
                is_authenticated = True
                message = b"n,,\x01auth=Bearer " + self.substitute + b"\x01\x01"
                high, low = divmod(len(message) + 1, 128)
                body = bytes([0, low | 128, high]) + message + b"\0" if version >= 2 else struct.pack(">I", len(message)) + message
                request = request[:10 + id_length] + body
            return struct.pack(">I", len(request)) + request

        with self.tls.wrap_socket(plain, server_side=True) as client:
            _relay(client, server, receive)
