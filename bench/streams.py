"""Word count with a topic between, and a join with a table, by one thread with stores on disk: levada-streams on Levada, and Kafka Streams on
Apache Kafka. Records are lines of four words; each gives one joined record and four counts."""
import os
import random
import subprocess

from confluent_kafka import Producer

from measure import Peer, cpu_seconds, daemon, figure, fresh, levada, memory_mb

import admin

USERS = 10_000
TOPICS = ["st-users", "st-lines", "st-joined", "st-counts"]
PEER = levada.TOOLS / "kafka-streams"


def generate(bootstrap, lines):
    """The same records for everybody."""
    for topic in TOPICS:
        admin.create_topic(bootstrap, topic, 4)
    source = random.Random(7)
    words = [f"word{i}" for i in range(5000)]
    picked = [words[min(4999, int(abs(source.gauss(0, 1)) * 1200))] for _ in range(100_003)]
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 20, "batch.size": 131072, "partitioner": "murmur2_random",
                         "queue.buffering.max.messages": 1_000_000})
    for user in range(USERS):
        producer.produce("st-users", f'{{"name":"User Number {user}","tier":{user % 5}}}', f"user-{user}")
    for line in range(lines):
        text = " ".join(picked[(4 * line + i) % len(picked)] for i in range(4))
        while True:
            try:
                producer.produce("st-lines", text, f"user-{source.randrange(USERS)}")
                break
            except BufferError:
                producer.poll(0.1)
        if line % 1000 == 0:
            producer.poll(0)
    assert producer.flush(120) == 0


def run(who, command, bootstrap, brokers, guarantee, lines, *more):
    settings = [f"state.dir={fresh('streams-state')}", f"processing.guarantee={guarantee}", *more]
    before = cpu_seconds(*brokers)
    with open(fresh("streams-log") / "application.log", "wb") as log:
        process = subprocess.Popen([*command, str(lines), bootstrap, *settings], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                   stderr=log, preexec_fn=levada.die_with_parent)
        answer = process.stdout.readline()
        if not answer:
            raise SystemExit(f"{who} ended: {log.name}")
        seconds, millions = float(answer), lines / 1e6
        figure("streams", who=who, guarantee=guarantee, records=lines, records_per_s=round(lines / seconds),
               cpu_s_per_million=cpu_seconds(process.pid) / millions, peak_memory_mb=memory_mb("VmHWM", process.pid),
               broker_cpu_s_per_million=(cpu_seconds(*brokers) - before) / millions)
        process.stdin.close()
        process.wait(120)


def main(options):
    guarantees = ["at_least_once", "exactly_once_v2"]
    for number in range(options.runs):
        for guarantee in guarantees:
            home = daemon(f"streams-{number}")
            try:
                generate(home.bootstrap, options.lines_of_words)
                run("levada-streams", [os.environ.get("STREAMS_BENCH", str(levada.BINARY.with_name("streams-bench")))], home.bootstrap, [home.pid], guarantee, options.lines_of_words)
            finally:
                home.stop()
        for enabled in ("true", "false"):
            home = daemon(f"streams-{number}")
            try:
                generate(home.bootstrap, options.lines_of_words)
                command = ["env", "WINDOWS=1", os.environ.get("STREAMS_BENCH", str(levada.BINARY.with_name("streams-bench")))]
                run(f"levada-streams, windows, watermark.enabled={enabled}", command, home.bootstrap, [home.pid], "exactly_once_v2",
                    options.lines_of_words, f"watermark.enabled={enabled}")
            finally:
                home.stop()
    if not options.peer:
        return
    java = ["java", "-Xmx1g", "-cp", f"{PEER}/classes:{PEER}/libs/*", "StreamsBench"]
    for guarantee in guarantees:
        peer = Peer("broker")
        try:
            generate(peer.bootstrap, options.lines_of_words)
            run("Kafka Streams", java, peer.bootstrap, peer.pids(), guarantee, options.lines_of_words)
        finally:
            peer.stop()
