"""Builds java-plugins/recorder, and runs its connectors on a worker."""
import pathlib
import shutil
import subprocess
import zipfile

import confluent_kafka

import admin
import connect
import java_host
import levada

VERSIONS = ("1.9", "1.10")
# These JVMs live for seconds, so the optimizing compiler would only cost time.
SETTINGS = [*java_host.SETTINGS, "plugin.java.options=-XX:TieredStopAtLevel=1", "group.initial.rebalance.delay.ms=0", "offset.flush.interval.ms=200"]


def build(home: pathlib.Path) -> pathlib.Path:
    """A plugin path with each version of the recorder, and with the converter to which it delegates."""
    classes, plugins = home / "classes", home / "plugins"
    sources = (levada.ROOT / "tests/foreign/java-plugins/recorder").glob("*.java")
    subprocess.run(["javac", "-J-XX:TieredStopAtLevel=1", "--release", "17", "-proc:none", "-d", classes, "-cp", f"{java_host.HOST}/lib/*", *sources],
                   check=True, timeout=300)
    shutil.move(classes / "delegate", plugins / "delegate/delegate")
    with zipfile.ZipFile(next(java_host.HOST.glob("lib/jackson-databind-*.jar"))) as jackson:
        # The recorder brings its own copy of a service for which the host has providers.
        jackson.extract("com/fasterxml/jackson/databind/Module.class", classes)
    for version in VERSIONS:
        (plugins / f"recorder-{version}").mkdir()
        with zipfile.ZipFile(plugins / f"recorder-{version}/recorder.jar", "w") as jar:
            for file in classes.rglob("*.class"):
                jar.write(file, file.relative_to(classes))
            jar.writestr("recorder/version", version)
            jar.writestr("META-INF/services/java.sql.Driver", "recorder.Recorder$Driver")
    return plugins


def produce(node: levada.Daemon, topic: str, records: list[tuple[str | None, str]], partitions: int = 1) -> None:
    """Creates a topic with these keys and values."""
    admin.create_topic(node.bootstrap, topic, partitions)
    producer = confluent_kafka.Producer({"bootstrap.servers": node.bootstrap})
    for key, value in records:
        producer.produce(topic, value, key)
    assert producer.flush(60) == 0


class Recording:
    """One connector of the recorder. Its name is also that of its topic."""

    def __init__(self, worker: connect.Connect, name: str, directory: pathlib.Path) -> None:
        self.worker, self.name, self.journal = worker, name, directory / name

    def config(self, kind: str, script: str, more: dict[str, str]) -> dict[str, str]:
        return {"connector.class": f"recorder.Recorder${kind}", "topics" if kind == "Sink" else "topic": self.name, "script": script,
                "journal": str(self.journal), "key.converter": connect.STRING, "value.converter": connect.STRING, **more}

    def create(self, kind: str, script: str, more: dict[str, str]) -> None:
        response = self.worker.create(self.name, self.config(kind, script, more))
        assert response.status == 201, response.text

    def calls(self, prefix: str = "") -> list[str]:
        lines = self.journal.read_text().split("\n")[:-1] if self.journal.exists() else []
        return [line.removeprefix(prefix) for line in lines if line.startswith(prefix)]

    def wait_for(self, prefix: str, count: int = 1) -> list[str]:
        levada.wait_for(lambda: len(self.calls(prefix)) >= count, 120,
                        lambda: f"{count} of '{prefix}' in {self.calls()}: {self.worker.get(f'/connectors/{self.name}/status').text}")
        return self.calls(prefix)

    def wait_for_offsets(self, *expected: dict[str, int]) -> None:
        def offsets() -> list[dict[str, int]]:
            entries = self.worker.get(f"/connectors/{self.name}/offsets").body["offsets"]
            return sorted((entry["offset"] for entry in entries if entry["offset"]), key=str)

        levada.wait_for(lambda: offsets() == list(expected), 120, lambda: f"the offsets are {expected}: {offsets()} after {self.calls()}")

    def go(self) -> None:
        """Lets the script continue."""
        self.journal.with_name(f"{self.name}.go").touch()

    def stop(self) -> None:
        self.worker.put(f"/connectors/{self.name}/stop")
        self.wait_for("stop")
