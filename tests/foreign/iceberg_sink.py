"""An Iceberg sink under test: its configuration, its input, and waiting until the table has all of it."""
import json

import confluent_kafka

import admin
import connect
import iceberg_readers
import levada

CLASS = "org.apache.iceberg.connect.IcebergSinkConnector"
UPSERT = {"iceberg.tables.upsert-mode-enabled": "true", "iceberg.tables.default-id-columns": "id"}
# The default keeps 100 snapshots too, but also all of the last minute, which are hundreds when commits follow without a pause.
LAST_100_SNAPSHOTS = {"iceberg.tables.auto-create-props.history.expire.min-snapshots-to-keep": "100",
                      "iceberg.tables.auto-create-props.history.expire.max-snapshot-age-ms": "1"}


class Sink:
    """Writes the topic `name` to the table `db.NAME`, unless `table` names another."""

    def __init__(self, node, name, warehouse, table=None, partitions=2):
        self.node, self.name, self.warehouse, self.partitions = node, name, warehouse, partitions
        self.table = table or f"db.{name.replace('-', '_').replace('.', '_')}"
        self.worker = connect.Connect(node.rest_url)
        admin.create_topic(node.bootstrap, name, partitions)

    def config(self, keys=None):
        """A key whose value is None is left out."""
        config = {"connector.class": CLASS, "topics": self.name, "tasks.max": str(self.partitions), "iceberg.tables": self.table,
                  "iceberg.tables.auto-create-enabled": "true", "iceberg.control.commit.interval-ms": "200",
                  "key.converter": connect.JSON, "key.converter.schemas.enable": "false",
                  "value.converter": connect.JSON, "value.converter.schemas.enable": "false",
                  **self.warehouse.sink_keys(), **(keys or {})}
        return {key: value for key, value in config.items() if value is not None}

    def start(self, keys=None):
        response = self.worker.create(self.name, self.config(keys))
        assert response.status == 201, response
        return self

    def failure(self, keys=None):
        """What a user is told about a configuration that can't work, at its creation or when it runs."""
        response = self.worker.create(self.name, self.config(keys))
        if response.status != 201:
            return response.body["message"]
        trace = self.worker.wait_for_failure(self.name)
        self.delete()
        return trace

    def delete(self):
        assert self.worker.delete(self.name).status == 204

    def change_offsets(self, method, body=None):
        """Stops the connector, resets (DELETE) or sets (PATCH) its offsets, and resumes it."""
        path = f"/connectors/{connect.quoted(self.name)}"
        self.worker.put(f"{path}/stop")
        self.worker.wait_for_states(self.name, "STOPPED")
        levada.wait_for(lambda: self.worker.call(method, f"{path}/offsets", body).status == 200, 60, "the offsets are changed")
        self.worker.put(f"{path}/resume")

    def produce(self, rows):
        """Each row goes to the partition of its `id`. One with nothing but an id is a tombstone."""
        producer = confluent_kafka.Producer({"bootstrap.servers": self.node.bootstrap, "linger.ms": 1})
        for row in rows:
            value = json.dumps(row) if len(row) > 1 else None
            producer.produce(self.name, value, json.dumps({"id": row["id"]}), partition=row["id"] % self.partitions)
        assert producer.flush(60) == 0

    def status(self):
        return self.worker.get(f"/connectors/{connect.quoted(self.name)}/status").text

    def wait_until_written(self):
        """The group's offsets are committed after the table's."""
        ends = {partition: end for partition, end in admin.end_offsets(self.node.bootstrap, self.name).items() if end}

        def written():
            status = self.status()
            assert '"FAILED"' not in status, f"{status}\n{self.node.log_tail(15)}"
            return ends.items() <= admin.committed(self.node.bootstrap, f"connect-{self.name}", self.name).items()

        levada.wait_for(written, 120, lambda: f"the sink has committed {ends}: {self.status()}\n{self.node.log_tail()}")

    def write(self, rows):
        self.produce(rows)
        self.wait_until_written()

    def check(self, rows, **options):
        """The readers find exactly these rows, which all have the same keys."""
        iceberg_readers.check(self.warehouse, self.table, list(rows[0]), {"true": rows}, **options)
