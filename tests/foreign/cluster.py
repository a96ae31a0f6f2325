"""Clusters of real nodes for the suites, and clients that count on while nodes fail."""
import collections
import json
import signal
import subprocess
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

import levada
from drivers.registry import DRIVERS


class Cluster:
    """Nodes by their number."""

    def __init__(self, directory):
        self.directory = directory
        self.nodes = {}

    @classmethod
    def of_three(cls, directory):
        """The first node is started alone, the others join it."""
        cluster = cls(directory)
        cluster.add(1, [])
        for number in (2, 3):
            cluster.add(number, ["--join", cluster.nodes[1].bootstrap])
        return cluster

    @classmethod
    def of_identical(cls, directory, settings=(), options=()):
        """Three nodes that found a cluster together, not started yet. Their node ids will differ from their numbers."""
        cluster = cls(directory)
        for number in (1, 2, 3):
            cluster.nodes[number] = levada.Daemon(directory / f"node-{number}", ["group.initial.rebalance.delay.ms=0", *settings])
        for node in cluster.nodes.values():
            node.options = ["--join", cluster.bootstrap, "--initial-nodes", "3", *options]
        return cluster

    def add(self, number, options):
        node = levada.Daemon(self.directory / f"node-{number}", ["group.initial.rebalance.delay.ms=0"], options=options)
        self.nodes[number] = node
        return node.start()

    @property
    def bootstrap(self):
        return ",".join(node.bootstrap for node in self.nodes.values())

    def command(self, *words, node=None):
        """`levada cluster ...` at a node, else at the first that answers; None while none does."""
        for asked in [node] if node else self.nodes.values():
            if asked.alive():
                command = [str(asked.binary), "cluster", "--node", asked.bootstrap, "--data-dir", str(asked.data_dir), *words]
                done = subprocess.run(command, capture_output=True, text=True, timeout=60, cwd=self.directory)
                if done.returncode == 0:
                    return done.stdout
        return None

    def status(self, node=None):
        found = self.command("-o", "json", node=node)
        return found and json.loads(found)

    def states(self):
        """{number: `running`, `stopping` or `away`}"""
        return {node["id"]: node["state"] for node in (self.status() or {"nodes": []})["nodes"]}

    def wait_until_whole(self, nodes=3, voters=3):
        """Until all nodes run, as many vote as should, and no partition lacks a copy."""
        def whole():
            status = self.status()
            running = status and [node for node in status["nodes"] if node["state"] == "running"]
            return running and len(running) == nodes and sum(node["role"] != "observer" for node in running) == voters \
                and status["lacking_in_all"] == 0 and status["moving"] == 0
        levada.wait_for(whole, 90, lambda: f"the cluster is whole: {self.status()}\n{self.logs()}")

    def create(self, topic, partitions=1):
        """A topic with three copies."""
        client = AdminClient({"bootstrap.servers": self.bootstrap})
        wish = NewTopic(topic, partitions, 3, config={"min.insync.replicas": "2"})
        client.create_topics([wish], operation_timeout=30)[topic].result(60)

    def leader(self, topic, partition=0):
        metadata = AdminClient({"bootstrap.servers": self.bootstrap}).list_topics(topic, timeout=30)
        return metadata.topics[topic].partitions[partition].leader

    def logs(self):
        return "\n".join(f"--- node {number}\n{node.log_tail(15)}" for number, node in self.nodes.items())

    def end(self):
        for node in self.nodes.values():
            if node.process is not None:
                node.kill9()

    # --- faults: each is a pair of what happens to a node, and what ends it -----------------------------------------

    def kill(self, number):
        self.nodes[number].kill9()
        return self.nodes[number].start

    def terminate(self, number):
        assert self.nodes[number].stop() == 0, self.nodes[number].log_tail()
        return self.nodes[number].start

    def pause(self, number):
        """SIGSTOP until others have taken over."""
        process = self.nodes[number].process
        process.send_signal(signal.SIGSTOP)
        others = next(node for other, node in self.nodes.items() if other != number)
        def is_away():
            status = self.status(others)
            return status and {node["address"]: node["state"] for node in status["nodes"]}[self.nodes[number].bootstrap] == "away"
        levada.wait_for(is_away, 60, lambda: f"node {number} is missed\n{self.logs()}")
        return lambda: process.send_signal(signal.SIGCONT)


class Load:
    """An idempotent producer with acks=all that counts on over the partitions; remembers the longest time that one
    of them went without an acknowledgement."""

    def __init__(self, bootstrap, topic, partitions=1, pause=0.002):
        self.topic, self.partitions, self.pause = topic, partitions, pause
        self.producer = Producer({
            "bootstrap.servers": bootstrap, "acks": "all", "enable.idempotence": True, "linger.ms": 2, "socket.timeout.ms": 6_000,
            "message.timeout.ms": 120_000, "reconnect.backoff.max.ms": 500, "topic.metadata.refresh.interval.ms": 5_000,
        })
        self.acknowledged, self.failed, self.sent = 0, [], 0
        self.last, self.gap = [time.monotonic()] * partitions, 0.0
        self.running = True
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def _delivered(self, error, message):
        now, partition = time.monotonic(), message.partition()
        self.gap, self.last[partition] = max(self.gap, now - self.last[partition]), now
        if error is None:
            self.acknowledged += 1
        else:
            self.failed.append((int(message.value()), str(error)))

    def _run(self):
        while self.running:
            text, partition = str(self.sent).encode(), self.sent % self.partitions
            try:
                self.producer.produce(self.topic, text, text, partition, on_delivery=self._delivered)
                self.sent += 1
            except BufferError:
                pass
            self.producer.poll(self.pause if self.sent % 20 == 0 else 0)

    def wait_for_more(self, count, what):
        """Until so many further records are acknowledged."""
        wanted = self.acknowledged + count
        levada.wait_for(lambda: self.acknowledged >= wanted, 60, what)

    def stop(self):
        self.running = False
        self.thread.join(30)
        assert self.producer.flush(120) == 0
        assert not self.failed, self.failed[:5]

    def check(self, bootstrap):
        """Every record is there once and in order."""
        for partition in range(self.partitions):
            read, sent = read_all(bootstrap, self.topic, partition), list(range(partition, self.sent, self.partitions))
            assert read == sent, f"partition {partition}: {difference(read, sent)}"


def difference(read, sent):
    missing, repeated = sorted(set(sent) - set(read)), [value for value, count in collections.Counter(read).items() if count > 1]
    return f"read {len(read)} of {len(sent)}; {len(missing)} missing, such as {missing[:5]}; {len(repeated)} repeated, such as {repeated[:5]}"


def end_offset(bootstrap, topic, index):
    """librdkafka goes on asking the node that led when it first looked, also when that one is dead: each try is a new client's."""
    until = time.time() + 60
    while True:
        consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "ends"})
        try:
            return consumer.get_watermark_offsets(TopicPartition(topic, index), timeout=5)[1]
        except KafkaException:
            if time.time() > until:
                raise
            time.sleep(0.2)
        finally:
            consumer.close()


def read_all(bootstrap, topic, index=0):
    """The values of a partition."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": f"check-{time.time()}", "enable.auto.commit": False})
    try:
        end = end_offset(bootstrap, topic, index)
        consumer.assign([TopicPartition(topic, index, 0)])
        values, position, until = [], 0, time.time() + 120
        while position < end:
            assert time.time() < until, f"nothing more at {position} of {end}"
            # It waits for so many or for so long.
            for message in consumer.consume(10_000, timeout=0.5):
                assert message.error() is None, message.error()
                values.append(int(message.value()))
                position = message.offset() + 1
        return values
    finally:
        consumer.close()


class Group:
    """A consumer group of two members of one client library, each writing down what it reads before it commits."""

    def __init__(self, client, bootstrap, topic, directory):
        self.driver, self.bootstrap, self.topic = DRIVERS[client], bootstrap, topic
        self.name = f"group-{client}"
        self.paths = [directory / f"{self.name}-{number}" for number in (1, 2)]
        for path in self.paths:
            path.touch()
        self.members = [self.driver.start("group", bootstrap=bootstrap, topic=topic, group=self.name, out=path) for path in self.paths]

        # Clients have much to say about a lost node, and stop when nobody reads it.
        self.talk = [collections.deque(maxlen=20) for _ in self.members]
        for member, talk in zip(self.members, self.talk):
            for stream in (member.stdout, member.stderr):
                threading.Thread(target=lambda talk=talk, stream=stream: talk.extend(stream), daemon=True).start()

    def coordinator(self):
        """The node that leads the group's partition of __consumer_offsets."""
        client = AdminClient({"bootstrap.servers": self.bootstrap})
        return client.describe_consumer_groups([self.name])[self.name].result(60).coordinator.id

    def rows(self):
        """(partition, offset) of each record read, member by member."""
        for path in self.paths:
            for row in path.read_bytes().split(b"\n")[:-1]:
                partition, offset = row.split(b"\t")[:2]
                yield int(partition), int(offset)

    def committed(self):
        """{partition: offset}. Asked as a consumer: librdkafka's admin client crashes when it hears that the coordinator is another one."""
        consumer = Consumer({"bootstrap.servers": self.bootstrap, "group.id": self.name, "log_level": 0})
        try:
            partitions = consumer.list_topics(self.topic, timeout=30).topics[self.topic].partitions
            asked = consumer.committed([TopicPartition(self.topic, index) for index in partitions], timeout=60)
            return {found.partition: found.offset for found in asked if found.offset >= 0}
        finally:
            consumer.close()

    def mark(self):
        """What is committed, and what has been read."""
        return self.committed(), collections.Counter(self.rows())

    def check_since(self, mark):
        """Nothing that was committed has been read again."""
        committed, read = mark
        again = collections.Counter(self.rows()) - read
        back = sorted((partition, offset) for partition, offset in again if (partition, offset) in read and offset < committed.get(partition, 0))
        assert not back, f"{self.name} had committed {committed} and read again {back[:5]} and {len(back)} in all"

    def wait_for_all(self, count):
        """Until every one of so many records has been read."""
        def has_all():
            ended = ["".join(talk) for member, talk in zip(self.members, self.talk) if member.poll() is not None]
            assert not ended, f"a member of {self.name} has ended: {ended}"
            return len(set(self.rows())) >= count
        levada.wait_for(has_all, 90, lambda: f"{self.name} has read {len(set(self.rows()))} of {count}")

    def leave(self):
        for member, talk in zip(self.members, self.talk):
            member.stdin.close()
            assert member.wait(60) == 0, "".join(talk)
