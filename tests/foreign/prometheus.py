"""Debian's Prometheus on a free loopback port, and a parser for a node's metrics page."""
import json
import pathlib
import re
import subprocess
from collections.abc import Iterable
from typing import Any

import requests

import levada

RULES = levada.ROOT / "deploy/prometheus/alerts.yml"
SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.MULTILINE)
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


class Page:
    """One scrape of a node."""

    def __init__(self, rest_url: str) -> None:
        response = requests.get(f"{rest_url}/metrics", timeout=30)
        response.raise_for_status()
        self.content_type, self.text = response.headers["Content-Type"], response.text
        self.samples = [(name, dict(LABEL.findall(labels)), float(value)) for name, labels, value in SAMPLE.findall(self.text)]

    def values(self, metric: str, **labels: str) -> list[float]:
        """The values of the matching series. As in PromQL, an empty value matches a missing label."""
        return [value for name, found, value in self.samples
                if name == metric and all(found.get(key, "") == wanted for key, wanted in labels.items())]


class Prometheus:
    """Scrapes `targets` every two seconds, and evaluates the shipped alert rules unchanged."""

    def __init__(self, directory: pathlib.Path, targets: Iterable[str]) -> None:
        directory.mkdir()
        config = {
            "global": {"scrape_interval": "2s", "scrape_timeout": "2s", "evaluation_interval": "1s"},
            "rule_files": [str(RULES)],
            "scrape_configs": [{"job_name": "levada", "static_configs": [{"targets": list(targets)}]}],
        }
        (directory / "prometheus.yml").write_text(json.dumps(config))
        self.address = f"127.0.0.1:{levada.free_port()}"
        command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={self.address}"]
        with (directory / "log").open("wb") as log:
            self.process = subprocess.Popen(command, cwd=directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                            preexec_fn=levada.die_with_parent)  # noqa: PLW1509 - it only makes two system calls
        levada.wait_for(self._is_ready, 60, lambda: f"Prometheus is ready\n{(directory / 'log').read_text()}")

    def _is_ready(self) -> bool:
        try:
            return requests.get(f"http://{self.address}/-/ready", timeout=10).ok
        except requests.ConnectionError:
            return False

    def query(self, expression: str) -> list[tuple[dict[str, str], float]]:
        """Labels and value of each series of an instant query."""
        body: dict[str, Any] = requests.post(f"http://{self.address}/api/v1/query", data={"query": expression}, timeout=60).json()
        assert body["status"] == "success", f"{expression}: {body}"
        return [(series["metric"], float(series["value"][1])) for series in body["data"]["result"]]

    def firing(self, alert: str) -> list[dict[str, str]]:
        """The labels of each firing instance of an alert."""
        return [labels for labels, _ in self.query(f'ALERTS{{alertname="{alert}", alertstate="firing"}}')]

    def stop(self) -> None:
        self.process.kill()
        self.process.wait(10)
