"""An application that produces and consumes while its cluster restarts: steady_client.py CONFIG-AS-JSON DIRECTORY.

Creates DIRECTORY/N whenever it has consumed another 100 records. Once DIRECTORY/stop exists, it exits with 0 if it has consumed each
record once and in order, and neither client has reported an error for a record or a fatal one."""
import json
import pathlib
import subprocess
import sys
import time

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

import levada

TOPIC, PARTITIONS = "steady", 3


class SteadyClient:
    """Runs this file as a process, with the names of a containers.Network."""

    def __init__(self, network, config):
        self.network, self.directory = network, network.directory / "client"
        self.directory.mkdir()
        with open(self.directory / "log", "wb") as log:
            self.process = subprocess.Popen(network.inside(sys.executable, __file__, json.dumps(config), self.directory),
                                            env=network.environment(), stdout=log, stderr=log)

    def _logs(self):
        return f"{(self.directory / 'log').read_text()[-3000:]}\n{self.network.logs()}"

    def _progress(self):
        assert self.process.poll() is None, self._logs()
        return len(list(self.directory.iterdir()))

    def wait_for_progress(self):
        before = self._progress()
        levada.wait_for(lambda: self._progress() > before + 1, 90, lambda: f"the client consumes\n{self._logs()}")

    def finish(self):
        (self.directory / "stop").touch()
        assert self.process.wait(120) == 0, self._logs()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait(10)


def main(config, directory):
    errors, expected = [], list(range(PARTITIONS))
    # librdkafka reports each lost connection here too, and handles those itself.
    config |= {"error_cb": lambda error: error.fatal() and errors.append(error), "reconnect.backoff.max.ms": 200}
    admin = AdminClient(config)
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3)])[TOPIC].result(60)
    producer = Producer(config | {"enable.idempotence": True, "message.timeout.ms": 120_000})
    consumer = Consumer(config | {"group.id": TOPIC, "auto.offset.reset": "earliest", "fetch.error.backoff.ms": 50})
    consumer.subscribe([TOPIC])
    sent = received = 0
    deadline = None
    while deadline is None or received < sent:
        if deadline is None and (directory / "stop").exists():
            deadline = time.monotonic() + 90
        assert deadline is None or time.monotonic() < deadline, f"received {received} of {sent}"
        for _ in range(10 if deadline is None else 0):
            producer.produce(TOPIC, str(sent), partition=sent % PARTITIONS, on_delivery=lambda error, _: error and errors.append(error))
            sent += 1
        producer.poll(0)
        for message in consumer.consume(1000, 0.02):
            assert message.error() is None, message.error()
            assert int(message.value()) == expected[message.partition()], (message.value(), expected)
            expected[message.partition()] += PARTITIONS
            received += 1
            if received % 100 == 0:
                (directory / str(received)).touch()
        assert not errors, errors
    assert producer.flush(60) == 0 and not errors, errors
    consumer.close()


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), pathlib.Path(sys.argv[2]))
