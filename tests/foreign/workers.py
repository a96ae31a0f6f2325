"""Workers without a broker, and Apache Kafka as their log."""
import os
import subprocess

import requests

import connect
import levada


class Worker(levada.Daemon):
    """`levada serve` on the cluster at `servers`."""

    def __init__(self, directory, servers, settings=()):
        super().__init__(directory, [f"worker.bootstrap.servers={servers}", "offset.flush.interval.ms=500", *settings])
        self.rest = connect.Connect(self.rest_url)
        self.verify = True

    def command(self):
        command = super().command()
        command[command.index("--rest-listen") + 1] = self.rest_url
        return command

    def _ready(self):
        assert self.process.poll() is None, f"the worker ended with {self.process.returncode}\n{self.log_tail()}"
        try:
            return requests.get(self.rest_url + "/health/ready", timeout=5, verify=self.verify).status_code == 200
        except OSError:
            return False


class ApacheKafka:
    """Apache Kafka's broker and Connect worker on free ports, by bench/peers/kafka.sh."""

    def __init__(self, directory):
        port, rest_port = levada.free_port(), levada.free_port()
        self.bootstrap = f"127.0.0.1:{port}"
        self.rest = connect.Connect(f"http://127.0.0.1:{rest_port}")
        self.environment = {**os.environ, "PEER_DIR": str(directory), "PEER_BROKER_PORT": str(port),
                            "PEER_CONNECT_PORT": str(rest_port), "PEER_OFFSET_FLUSH_MS": "500"}

    def run(self, *words, **variables):
        subprocess.run([levada.ROOT / "bench/peers/kafka.sh", *words], env={**self.environment, **variables}, check=True, timeout=300)


def lines_of(path):
    """The whole lines of a file that a sink may be writing."""
    return path.read_text().split("\n")[:-1] if path.exists() else []
