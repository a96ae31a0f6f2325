"""Checks that a deployed node uploads a topic to its object store, and serves it from there."""
import json

import levada

TOPIC = {"remote.storage.enable": "true", "remote.upload.interval.ms": "200", "local.retention.ms": "0", "retention.ms": "-1"}


def check_offloading(container, url):
    """Uses the CLI in a container of containers.py, whose node has its REST API at `url`."""
    def cli(*words):
        return container.execute("levada", *words, "--url", url)

    def is_offloaded():
        described = cli("topics", "describe", "archive", "-o", "json")
        return described.returncode == 0 and json.loads(described.stdout)["partitions"][0].get("local_start") == 1

    options = [f"--config={key}={value}" for key, value in TOPIC.items()]
    levada.wait_for(lambda: cli("topics", "create", "archive", "--partitions=1", *options).returncode == 0, 60, container.log_tail)
    written = cli("produce", "archive", "--value=kept")
    assert written.returncode == 0, written.stderr
    levada.wait_for(is_offloaded, 180, container.log_tail)
    read = cli("consume", "archive", "--count", "1")
    assert "kept" in read.stdout, read.stderr
