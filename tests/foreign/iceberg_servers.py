"""Servers for the Iceberg suites, all on loopback: the reference REST catalog, two S3 stores, and a proxy that injects faults."""
import contextlib
import dataclasses
import http.client
import http.server
import json
import socket
import ssl
import subprocess
import threading
import urllib.parse

import boto3
import botocore.auth
import botocore.awsrequest
import botocore.config
import botocore.credentials
import botocore.exceptions

import levada
import moto_forks
from iceberg_readers import JAVA, S3_KEY, S3_REGION, S3_SECRET, Warehouse, classpath

BUCKET = "lake"


@contextlib.contextmanager
def _process(command, log_path):
    with open(log_path, "wb") as log:
        process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *map(str, command)], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        yield
    finally:
        process.kill()
        process.wait(10)


def _wait_for_port(port, log_path):
    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0
    levada.wait_for(listens, 120, lambda: f"port {port} is open: {log_path.read_text(errors='replace')[-2000:]}")


@contextlib.contextmanager
def listening(command, port, log_path):
    """Runs a server for the duration of the block, which begins once its port is open."""
    with _process(command, log_path):
        _wait_for_port(port, log_path)
        yield


def s3_client(url, key=S3_KEY, secret=S3_SECRET):
    config = botocore.config.Config(retries={"max_attempts": 0}, request_checksum_calculation="when_required")
    return boto3.client("s3", endpoint_url=url, region_name=S3_REGION, aws_access_key_id=key, aws_secret_access_key=secret, config=config)


def create_bucket(url, *credentials):
    client = s3_client(url, *credentials)

    def writable():
        with contextlib.suppress(botocore.exceptions.ClientError):
            client.create_bucket(Bucket=BUCKET)
        with contextlib.suppress(botocore.exceptions.ClientError):
            return client.put_object(Bucket=BUCKET, Key="ready", Body=b"x")

    levada.wait_for(writable, 120, f"{url} accepts an object")
    return url


@contextlib.contextmanager
def moto(_directory):
    """Yields the address of moto, which serves S3 and Glue. Unlike the other stores, it needs no files."""
    with moto_forks.server() as port:
        yield create_bucket(f"http://127.0.0.1:{port}")


@contextlib.contextmanager
def servers(directory):
    """Yields two warehouses of the REST catalog: one in a local directory, and one on moto."""
    local, remote = (levada.free_port() for _ in range(2))
    locations = f"file://{directory}/warehouse", f"s3://{BUCKET}/rest"
    catalog = [*JAVA, "-cp", classpath("catalog"), "Catalog", local, locations[0], remote, locations[1]]
    with _process(catalog, directory / "catalog.log"), moto(directory) as url:
        _wait_for_port(remote, directory / "catalog.log")
        yield Warehouse(locations[0], f"http://127.0.0.1:{local}"), Warehouse(locations[1], f"http://127.0.0.1:{remote}", url)


@contextlib.contextmanager
def seaweedfs(directory):
    """Yields the address of a store that checks signatures and payload hashes."""
    identity = {"name": "test", "credentials": [{"accessKey": S3_KEY, "secretKey": S3_SECRET}], "actions": ["Admin"]}
    (directory / "identities.json").write_text(json.dumps({"identities": [identity]}))
    ports = {f"{part}.port{kind}": levada.free_port() for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")}
    command = [levada.TOOLS / "seaweedfs/bin/weed", "server", f"-dir={directory}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
               "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=100", "-filer", "-s3", "-s3.port.iceberg=0",
               f"-filer.localSocket={directory}/f.sock", f"-s3.localSocket={directory}/s.sock", f"-s3.config={directory}/identities.json",
               *(f"-{name}={port}" for name, port in ports.items())]
    with _process(command, directory / "log"):
        _wait_for_port(ports["s3.port"], directory / "log")
        yield create_bucket(f"http://127.0.0.1:{ports['s3.port']}")


@contextlib.contextmanager
def minio(directory):
    """Yields the address of a store that enforces policies."""
    port = levada.free_port()
    settings = ["MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_ROOT_USER=administrator", "MINIO_ROOT_PASSWORD=administrator"]
    command = ["env", *settings, levada.TOOLS / "minio/bin/minio", "server", "--quiet", "--address", f"127.0.0.1:{port}",
               "--certs-dir", directory / "certificates", directory / "objects"]
    with listening(command, port, directory / "minio.log"):
        yield f"http://127.0.0.1:{port}"


@dataclasses.dataclass
class Response:
    status: int
    body: bytes = b""
    headers: dict = dataclasses.field(default_factory=dict)

    @classmethod
    def of(cls, status, document):
        return cls(status, json.dumps(document).encode(), {"content-type": "application/json"})

    @classmethod
    def error(cls, status, kind, message):
        return cls.of(status, {"error": {"code": status, "type": kind, "message": message}})


@dataclasses.dataclass
class Request:
    """Header names are in lower case."""

    method: str
    path: str
    headers: dict
    body: bytes
    upstream: str

    @property
    def is_commit(self):
        return self.method == "POST" and b'"add-snapshot"' in self.body

    def forward(self):
        with contextlib.closing(http.client.HTTPConnection(urllib.parse.urlsplit(self.upstream).netloc, timeout=60)) as connection:
            connection.request(self.method, self.path, self.body or None, self.headers)
            response = connection.getresponse()
            return Response(response.status, response.read(), {name.lower(): value for name, value in response.getheaders()})

    def access_key(self):
        return self.headers.get("authorization", "").partition("Credential=")[2].partition("/")[0]

    def is_signed_with(self, secret, service, region):
        """Whether botocore computes the same signature from the signed headers and the body that arrived."""
        authorization = self.headers.get("authorization", "")
        names = authorization.partition("SignedHeaders=")[2].partition(",")[0].split(";")
        if not {"host", "x-amz-date", "x-amz-content-sha256"} <= set(names):
            return False
        request = botocore.awsrequest.AWSRequest(self.method, f"http://{self.headers['host']}{self.path}",
                                                 {name: self.headers[name] for name in names}, self.body)
        request.context["timestamp"] = self.headers["x-amz-date"]
        kind = botocore.auth.S3SigV4Auth if service == "s3" else botocore.auth.SigV4Auth
        signer = kind(botocore.credentials.Credentials(self.access_key(), secret), service, region)
        signature = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
        return authorization.endswith(f"Signature={signature}") and self.headers["x-amz-content-sha256"] == signer.payload(request)


@contextlib.contextmanager
def proxy(upstream, handle, certificate=None):
    """Yields the address of a server that responds with `handle(request)`, or closes the connection if that is None."""
    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def serve(self):
            headers = {name.lower(): value for name, value in self.headers.items()}
            body = self.rfile.read(int(headers.get("content-length", 0)))
            response = handle(Request(self.command, self.path, headers, body, upstream))
            self.close_connection = response is None
            if response is None:
                return
            self.send_response_only(response.status)
            length = {} if self.command == "HEAD" else {"content-length": len(response.body)}
            for name, value in {**response.headers, **length}.items():
                if name not in ("connection", "transfer-encoding"):
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.body)

        do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = serve

    class Server(http.server.ThreadingHTTPServer):
        request_queue_size = 128  # for concurrent uploads

    with Server(("127.0.0.1", 0), Handler) as server:
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"{'https' if certificate else 'http'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
