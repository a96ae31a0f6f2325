"""What the tests of Java plugins share: a plugin path, the node's JVMs, and reading topics."""
import pathlib
import uuid

import confluent_kafka

import levada

HOST = levada.ROOT / "target/java-host"
SETTINGS = [f"plugin.java.host={HOST}", "restart.backoff.initial.ms=200", "plugin.call.timeout.ms=120000"]
LOCATIONS = {"file": levada.TOOLS / "kafka/plugins/file", "debezium-jdbc": levada.TOOLS / "debezium/jdbc"}


def plugin_path(directory, *names):
    """Creates `directory` with a link to each named plugin."""
    directory.mkdir()
    for name in names:
        (directory / name).symlink_to(LOCATIONS.get(name, levada.TOOLS / "java-plugins" / name).resolve(strict=True))
    return directory


def jvms(daemon):
    """The process ids of the node's Java hosts."""
    return [pid for pid in daemon.children() if "levada-java-host.jar" in _command(pid)]


def is_running(pid):
    """False for a zombie too: nobody may reap the child of a killed node."""
    return bool(_command(pid))


def _command(pid):
    try:
        return pathlib.Path(f"/proc/{pid}/cmdline").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return ""


def committed_records(daemon, topic):
    """What a reader of committed records sees in partition 0 now."""
    consumer = confluent_kafka.Consumer({"bootstrap.servers": daemon.bootstrap, "group.id": str(uuid.uuid4()), "fetch.wait.max.ms": 10,
                                         "isolation.level": "read_committed", "enable.partition.eof": True, "enable.auto.commit": False})
    try:
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, confluent_kafka.OFFSET_BEGINNING)])
        records = []
        while (record := consumer.poll(30)) is not None and record.error() is None:
            records.append(record)
        return records
    finally:
        consumer.close()
