"""What keeps a restore from doing silent harm: checks of sources and targets, lost changes, damage, and copied files."""
import json
import re
import shutil

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic

from fixtures import admin, connect, levada
from fixtures.broker.checkpoints import checked, cli, read, register, run, site, wait_for_values, wait_until_offloaded  # noqa: F401
from fixtures.broker.cluster import Cluster
from fixtures.broker.tiering import TOPIC as TIERED
from fixtures.changes.change_files import current_rows, download, eventually
from fixtures.changes.configs import FILES, SINK, create, database, pg, source  # noqa: F401
from fixtures.databases import postgres
from fixtures.prometheus import Page
from fixtures.stores.moto_s3 import bucket, store  # noqa: F401


@pytest.mark.parametrize("database", ["postgres", pytest.param("mariadb", marks=pytest.mark.slow)], indirect=True)
def test_why_reads_the_log_and_the_files_and_its_remedy_corrects_them(site, database, store, bucket):  # noqa: F811
    original, unchanged, restored, lake = site.node().start(), site.node(), site.node(), site.directory / "lake"

    def check(node, table, *ids):
        worker, topic, rows = connect.Connect(node.rest_url), f"shop.copy.{table}", [(n,) for n in ids]
        eventually(lambda: current_rows(lake / topic, "id"), rows, worker)
        eventually(lambda: current_rows(download(store, bucket, site.directory / "objects") / topic, "id"), rows, worker)

    database.sql("CREATE TABLE copy.t (id int PRIMARY KEY); INSERT INTO copy.t VALUES (1)")
    aiven = {"connector.class": "levada.AivenS3Sink", "aws.s3.bucket.name": bucket, "aws.s3.endpoint": store.meta.endpoint_url,
             "aws.access.key.id": "key", "aws.secret.access.key": "secret", "file.max.age.ms": "300"}
    worker = create(original, shop=source(database), lake=FILES | {"path": str(lake)}, bucket=SINK | aiven)
    check(original, "t", 1)
    for sink in ("lake", "bucket"):
        eventually(lambda sink=sink: any(it["offset"]["kafka_offset"] for it in worker.get(f"/connectors/{sink}/offsets").body["offsets"]), True, worker)
    cli(original, "connectors", "pause", "shop")
    worker.wait_for_states("shop", "PAUSED", "PAUSED")
    original.restart()  # The paused source now confirms nothing after the checkpoint.
    cli(original, "backup", "create")
    original.kill9()
    site.restore(unchanged, "--takeover")
    why = checked(unchanged.start())
    assert why.count("CRITICAL") == 1 and "3 connector(s) are stopped" in why, why

    cli(unchanged, "backup", "resume")
    cli(unchanged, "connectors", "resume", "shop")
    number = cli(unchanged, "backup", "create", "-o", "name").strip()
    database.sql("CREATE TABLE copy.later (id int PRIMARY KEY); INSERT INTO copy.later VALUES (1), (2)")
    check(unchanged, "later", 1, 2)
    unchanged.stop()
    database.sql("DELETE FROM copy.later WHERE id = 1")
    if isinstance(database, postgres.Server):
        state = "SELECT confirmed_flush_lsn FROM pg_replication_slots"
        eventually(lambda: database.sql("SELECT count(*) FROM pg_replication_slots WHERE active").strip(), "0", worker)
        database.sql("SELECT pg_replication_slot_advance('levada_changes_shop', pg_current_wal_lsn())")
    else:
        state = "SELECT @@gtid_binlog_pos"
        database.sql("RESET MASTER TO 100")
    before = database.sql(state)

    site.restore(restored, "--takeover", "--checkpoint", number)
    why = checked(restored.start())
    assert "position of source shop is gone" in why and "verify" not in why and database.sql(state) == before, why
    assert re.findall(r"sink (\w+) is ahead: it has later records of (.*)\.", why) == [("bucket", "shop.copy.later"), ("lake", "shop.copy.later")], why
    assert Page(restored.rest_url).values("levada_cluster_suspended") == [1]
    cli(restored, "backup", "resume")
    if not isinstance(database, postgres.Server):
        # The binlog has gone back, so only a user can accept the server.
        levada.wait_for(lambda: "resync shop --all" in cli(restored, "why", code=None), 120, restored.log_tail)

        # The source finds `later` only once it continues.
        assert "copy.later" in cli(restored, "resync", "shop", "--all", "--yes")
    check(restored, "later", 2)
    check(restored, "t", 1)
    assert Page(restored.rest_url).values("levada_cluster_suspended") == [0]
    admin.create_topic(restored.bootstrap, "unread", 1)
    assert json.loads(cli(restored, "topics", "describe", "unread", "-o", "json"))["partitions"][0]["end"] == 0
    # A user who has resynchronized the tables has already seen the report of the gap.
    findings = 2 if isinstance(database, postgres.Server) else 0
    levada.wait_for(lambda: cli(restored, "why").count("may lack changes") == findings, 120, lambda: cli(restored, "why"))
    for sink, finding in set(re.findall(r"connectors dismiss (\w+) (lost_history-\w+)", cli(restored, "why"))):
        cli(restored, "connectors", "dismiss", sink, finding)
    levada.wait_for(lambda: "Nothing is wrong" in cli(restored, "why"), 120, lambda: cli(restored, "why"))


def test_a_connector_with_a_later_mask_is_not_resumed(site, pg):  # noqa: F811
    original, restored = site.node().start(), site.node()
    pg.sql("CREATE DATABASE replica")
    pg.sql("CREATE TABLE people (id int PRIMARY KEY, phone text); INSERT INTO people VALUES (1, 'secret')")
    databases, mask = f"postgres://postgres@127.0.0.1:{pg.port}", ("mirror", "edit", "shop", "--mask-column-regex", "public.people.phone", "--yes")
    cli(original, "mirror", f"{databases}/postgres", "--to", f"{databases}/replica", "--name", "shop", "--wait")
    number = cli(original, "backup", "create", "-o", "name").strip()
    cli(original, *mask)
    levada.wait_for(lambda: "****" in pg.sql("TABLE people", "replica"), 120, original.log_tail)
    cli(original, "backup", "create")
    original.kill9()

    assert "perhaps masks: shop-source" in site.restore(restored, "--takeover", "--checkpoint", number)
    assert "changed column.mask" in checked(restored.start())
    assert "levada connectors resume shop-source" in cli(restored, "backup", "resume", code=None)
    connect.Connect(restored.rest_url).wait_for_states("shop-source", "STOPPED")
    cli(restored, *mask)
    cli(restored, "connectors", "resume", "shop-source")
    cli(restored, "backup", "resume")
    pg.sql("INSERT INTO people VALUES (2, 'secret')")
    levada.wait_for(lambda: pg.sql("TABLE people", "replica").count("********") == 2, 120, lambda: cli(restored, "why"))


def test_a_damaged_chunk_is_reported_and_not_reused(site):  # noqa: F811
    node, rehearsal, value = site.node().start(), site.node(), "x" * 50_000
    admin.create_topic(node.bootstrap, "large", 1)
    cli(node, "produce", "large", f"--value={value}")
    cli(node, "backup", "create")
    chunk = max(site.objects("checkpoint-data/*"), key=lambda path: path.stat().st_size)
    chunk.write_bytes(chunk.read_bytes()[:-100] + bytes(100))
    assert "partition large-0 cannot be restored" in site.restore(rehearsal, code=1)
    cli(node, "backup", "create")
    assert "has damaged or lost an object" in cli(node, "why")
    site.restore(rehearsal)
    assert read(rehearsal.start(), "large") == [value]


@pytest.mark.slow
def test_a_running_node_that_was_taken_over_exits_for_good(site):  # noqa: F811
    node = site.node().start()
    site.start_source(node)
    cli(node, "backup", "create")
    site.restore(site.node(), "--takeover")
    assert node.process.wait(120) != 0
    shutil.rmtree(site.store)
    assert "is fenced" in run(*node.command()[1:], code=None)


@pytest.mark.parametrize("recovers", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_backup_that_is_used_twice_without_a_store_reuses_no_id(site, daemons, recovers):  # noqa: F811
    node, backup, output = daemons(["group.initial.rebalance.delay.ms=0"]), site.directory / "backup", site.directory / "output"
    admin.create_topic(node.bootstrap, "lines", 1)
    site.append(1)
    create(node, source=connect.file_source(site.input, "lines"), sink=connect.file_sink(output, "lines"))
    register(node, "Kept")

    def use(name):
        """The offset of a new line, and the id of a new schema."""
        site.append(1)
        wait_for_values(node, "lines", site.lines)
        levada.wait_for(lambda: output.exists() and site.lines[-1] in output.read_text(), 120, node.log_tail)
        return json.loads(cli(node, "topics", "describe", "lines", "-o", "json"))["partitions"][0]["end"], register(node, name)

    node.stop()
    shutil.copytree(node.data_dir, backup)
    node.data_dir.rename(site.directory / "renamed").rename(node.data_dir)
    assert "suspended" not in cli(node.start(), "why")
    used = use("Lost")
    for name in ("First", "Second"):
        node.kill9()
        node.data_dir.rename(site.directory / name)
        last_run = json.loads((backup / "log/last-run").read_text())
        (backup / "log/last-run").write_text(json.dumps(last_run | {"time_ms": last_run["time_ms"] - 60_000}))  # A minute passes.
        shutil.copytree(backup, node.data_dir)
        if recovers:
            run("cluster", "recover", "--yes", "--data-dir", node.data_dir)
        why = cli(node.start(), "why")
        assert "retention is suspended" in why and ("from a copy of its files" in why) != recovers, why
        before, used = used, use(name)
        assert used[0] > before[0] + 500_000 and used[1] > before[1] + 500
    cli(node, "backup", "resume")
    node.stop()
    shutil.copytree(node.data_dir.rename(site.directory / "moved"), node.data_dir)
    assert "from a copy of its files" in cli(node.start(), "why")
    assert use("Moved") > used


@pytest.mark.slow
def test_a_replica_from_a_backup_does_not_revive_a_deleted_key(tmp_path):
    cluster = Cluster.of_three(tmp_path)
    try:
        cluster.wait_until_whole()
        config = {"cleanup.policy": "compact", "delete.retention.ms": "1", "segment.ms": "100", "min.cleanable.dirty.ratio": "0",
                  "file.delete.delay.ms": "0"}
        admin.client(cluster.bootstrap).create_topics([NewTopic("keys", 1, replica_assignment=[[1, 2, 3]], config=config)])["keys"].result(60)
        producer, node = Producer({"bootstrap.servers": cluster.bootstrap}), cluster.nodes[3]

        def write(key, value):
            producer.produce("keys", key=key, value=value)
            return producer.flush(60) == 0

        def keys():
            return {record.key() for record in admin.read_all(cluster.bootstrap, "keys")}

        def has(node, key):
            try:
                return any(key in path.read_bytes() for path in node.data_dir.glob("log/keys-0/*.log"))
            except FileNotFoundError:
                return has(node, key)

        assert write("kept", "1") and write("deleted", "1")
        node.stop()
        shutil.copytree(node.data_dir, tmp_path / "backup")
        node.start()
        assert write("deleted", None)
        # The leader's records are read, because a compaction renames its files.
        levada.wait_for(lambda: write("filler", "1") and b"deleted" not in keys(), 180, cluster.logs)
        node.stop()
        shutil.rmtree(node.data_dir)
        (tmp_path / "backup").rename(node.data_dir)
        assert has(node, b"deleted")
        node.start()
        levada.wait_for(lambda: has(node, b"filler"), 120, cluster.logs)
        assert has(node, b"kept") and not has(node, b"deleted")
        log = node.log_path.read_text()
        assert "may have missed tombstones" in log and "the leader lacks" not in log
        cluster.wait_until_whole()
    finally:
        cluster.end()


@pytest.mark.slow
def test_a_topic_that_begins_after_the_gap_is_replicated_tiered_and_restored(site):  # noqa: F811
    original, restored, cluster, output = site.node().start(), site.node(), Cluster(site.directory), site.directory / "output"
    assert connect.Connect(original.rest_url).create("sink", connect.file_sink(output, "later")).status == 201
    cli(original, "backup", "create")
    original.kill9()
    site.restore(restored, "--takeover")
    cluster.nodes = {1: restored.start(), 2: site.node("--join", restored.bootstrap).start()}
    cli(restored, "backup", "resume")
    admin.client(cluster.bootstrap).create_topics([NewTopic("later", 1, 2, config=TIERED)])["later"].result(60)
    cli(restored, "produce", "later", "--value=first")
    wait_until_offloaded(restored, "later")
    levada.wait_for(lambda: all(any(node.data_dir.glob("log/later-0/*1000000001.log")) for node in cluster.nodes.values()), 120, cluster.logs)
    levada.wait_for(lambda: output.exists() and "first" in output.read_text(), 120, cluster.logs)
    levada.wait_for(lambda: "Nothing is wrong" in cli(restored, "why"), 120, lambda: cli(restored, "why"))
    cli(restored, "backup", "create")
    site.restore(rehearsal := site.node())
    assert read(rehearsal.start(), "later") == ["first"]
