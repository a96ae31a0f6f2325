"""What `preset=changes` costs while it runs, in commits, bytes, pages, round trips and memory."""
import contextlib
import json
import pathlib
import re
import threading
import time

import pyarrow.parquet
import pytest

from fixtures import levada, prometheus
from fixtures.broker.topics import committed_records
from fixtures.changes.announcements import events, is_event
from fixtures.changes.change_files import current_rows, eventually
from fixtures.changes.configs import FILES, create, database, pg, source  # noqa: F401
from fixtures.databases.round_trips import recorded

# ruff: noqa: F811
LAKE = FILES | {"path": "lake"}


def wait_for_ids(daemon, worker, table, ids):
    eventually(lambda: current_rows(daemon.directory / f"lake/shop.{table}", "id"), [(key,) for key in ids], worker)


def test_a_trickle_shares_its_commits(daemons, database):
    database.sql("CREATE TABLE copy.orders (id int PRIMARY KEY); INSERT INTO copy.orders VALUES (0)")
    daemon = daemons()
    worker = create(daemon, shop=source(database, **{"commit.interval.ms": "1000"}), lake=LAKE)
    wait_for_ids(daemon, worker, "copy.orders", [0])

    began = time.monotonic()
    for key in range(1, 31):
        database.sql(f"INSERT INTO copy.orders VALUES ({key})")
    wait_for_ids(daemon, worker, "copy.orders", range(31))

    # A slow machine may have more commits, but no more than one in each interval. The announcement may have its own.
    records, end_offset = committed_records(daemon, "shop.copy.orders")
    assert list(map(is_event, records)) == [False] + [True] * 31
    assert end_offset - len(records) <= time.monotonic() - began + 3


def test_the_lists_of_tables_are_stored_only_when_they_change(daemons, pg):
    def stored():
        """The last stored value of the position, and that of its base."""
        values = {tuple(map(str, json.loads(record.key()))): record.value() for record in committed_records(daemon, "connect-offsets")[0]}
        return [values.get((owner, str({"server": "shop"}))) for owner in ("shop", "shop\0base")]

    def insert_until_delta():
        """Returns that delta. The next offset is whole again if the read of a table has ended meanwhile."""
        def next_delta():
            keys.append(len(keys))
            pg.sql(f"INSERT INTO t0 VALUES ({keys[-1]})")
            wait_for_ids(daemon, worker, "public.t0", keys)
            offset = stored()[0]
            return offset if b"levada_base" in offset else None

        return levada.wait_for(next_delta, 90, "the position is stored as a delta")

    def stop():
        worker.put("/connectors/shop/stop")
        worker.wait_for_states("shop", "STOPPED")

    pg.sql("".join(f"CREATE TABLE t{table} (id int PRIMARY KEY);" for table in range(30)))
    daemon, keys = daemons(), []
    worker = create(daemon, shop=source(pg), lake=LAKE)
    delta = insert_until_delta()

    position = worker.get("/connectors/shop/offsets").body["offsets"][0]["offset"]
    assert len(position["levada_loaded"]["members"]) == 30
    assert len(delta) < 300

    # The lists show the next task that this table has not been read.
    daemon.kill9()
    pg.sql("CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (7)")
    daemon.start()
    wait_for_ids(daemon, worker, "public.late", [7])
    insert_until_delta()

    stop()
    offsets = worker.get("/connectors/shop/offsets").body
    assert json.loads(stored()[0]) == offsets["offsets"][0]["offset"], "Kafka Connect can resume"

    assert worker.call("DELETE", "/connectors/shop/offsets").status == 200
    assert stored() == [None, None]
    assert worker.call("PATCH", "/connectors/shop/offsets", offsets).status == 200
    worker.put("/connectors/shop/resume")
    insert_until_delta()
    assert len(events(daemon.bootstrap, "shop.public.t0")) == len(keys)


def test_a_given_publication_is_read_by_pages_and_a_part_opens_in_one_round_trip(daemons, pg):
    def visits_per_page():
        # A session reports its statistics when it ends.
        others = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
        levada.wait_for(lambda: pg.sql(others) == "0", 60, "the sessions have ended")
        return float(pg.sql("SELECT (heap_blks_hit + heap_blks_read) * 8192.0 / pg_relation_size(relid) FROM pg_statio_user_tables"))

    rows = 3000
    pg.sql(f"""CREATE TABLE orders (id int, token uuid PRIMARY KEY, note text) WITH (autovacuum_enabled = false);
               INSERT INTO orders SELECT g, gen_random_uuid(), repeat('x', 700) FROM generate_series(1, {rows}) g;
               CREATE PUBLICATION given FOR ALL TABLES""")
    pg.sql("VACUUM ANALYZE orders")
    before = visits_per_page()

    with recorded(pg.port) as relay:
        keys = {"publication.name": "given", "publication.autocreate.mode": "disabled", "database.port": str(relay.server_address[1])}
        daemon = daemons()
        worker = create(daemon, shop=source(pg, **keys), lake=LAKE)
        wait_for_ids(daemon, worker, "public.orders", range(1, rows + 1))
        worker.put("/connectors/shop/stop")
        assert visits_per_page() - before < 3

    openings = [request for _, request in relay.requests if b"LOCK TABLE" in request]
    assert len(openings) > 1
    assert all(b"has_table_privilege" in request and b"current_snapshot" in request for request in openings)


def test_an_idle_source_reads_no_column_of_other_tables(daemons, pg):
    def checks():
        return sum(request.count(b"hashtext(xmin") > 0 for _, request in relay.requests)

    def columns_read():
        return int(pg.sql("SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_sys_tables WHERE relname = 'pg_attribute'"))

    def read_during_checks():
        before, first = columns_read(), checks()
        levada.wait_for(lambda: checks() >= first + 4, 120, "the catalog is checked")
        return columns_read() - before

    columns = ", ".join(f"c{column} int" for column in range(500))
    pg.sql(f"CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1); CREATE TABLE other ({columns})")
    pg.sql("".join(f"CREATE TABLE other{table} (LIKE other);" for table in range(40)))

    with recorded(pg.port) as relay:
        keys = {"table.include.list": "public.orders", "database.port": str(relay.server_address[1])}
        daemon = daemons()
        worker = create(daemon, shop=source(pg, **keys), lake=LAKE)
        wait_for_ids(daemon, worker, "public.orders", [1])

        # The start reads all tables, and so may a scan that follows it.
        levada.wait_for(lambda: read_during_checks() < 40 * 500, 150, "checks that read less than the other tables' columns")


def insert_while_stopped(pg, worker, tables):
    """One transaction with a row for each table, which the source finds whole when it resumes."""
    def are_read():
        offsets = worker.get("/connectors/shop/offsets").text
        return '"lsn"' in offsets and 'loads"' not in offsets

    levada.wait_for(are_read, 300, "the tables are read")
    worker.put("/connectors/shop/stop")
    worker.wait_for_states("shop", "STOPPED")
    pg.sql("".join(f"INSERT INTO {table} VALUES (0);" for table in tables))
    worker.put("/connectors/shop/resume")


def test_the_topics_and_schemas_of_a_batch_are_created_together_and_a_rejection_names_its_topic(daemons, pg):
    def requests():
        return sum(prometheus.Page(daemon.rest_url).values("kafka_network_requestmetrics_requests_total", request="CreateTopics"))

    tables = [f"t{number}" for number in range(20)]
    pg.sql("".join(f"CREATE TABLE {table} (id int PRIMARY KEY);" for table in [*tables, "first", "bad", "last"]))
    bad = {"topic.creation.groups": "bad", "topic.creation.bad.include": ".*bad", "topic.creation.bad.retention.ms": "long"}
    defaults = {"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1"}

    # With the preset, each table has had its topic since its first read.
    plain = source(pg, **bad, **defaults, **{"key.converter": "AvroConverter", "value.converter": "AvroConverter"})
    del plain["preset"]
    daemon = daemons()
    worker = create(daemon, shop=plain)

    insert_while_stopped(pg, worker, tables)
    levada.wait_for(lambda: len(worker.get("/connectors/shop/topics").body["shop"]["topics"]) >= len(tables), 60, "all topics")

    # One by one, each table would need a request and two changes of the registry. The worker's topics need requests too.
    assert requests() < len(tables)
    assert sum(b'"proposed"' in record.value() for record in committed_records(daemon, "_schemas")[0]) < len(tables)

    insert_while_stopped(pg, worker, ["first", "bad", "last"])
    assert "could not create topic shop.public.bad" in worker.wait_for_failure("shop")


@contextlib.contextmanager
def sampled_memory(pid):
    """Samples of a process's anonymous memory in MB. The kernel's peak would include the mapped code of the build."""
    def sample():
        while not ended.wait(0.02):
            status = pathlib.Path(f"/proc/{pid}/status").read_text()
            samples.append(int(re.search(r"RssAnon:\s+(\d+)", status)[1]) * 1024 / 1e6)

    samples, ended = [], threading.Event()
    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        yield samples
    finally:
        ended.set()
        sampler.join()


@pytest.mark.slow
def test_large_rows_of_many_tables_take_bounded_memory(daemons, pg):
    def written_rows():
        return sum(pyarrow.parquet.read_metadata(file).num_rows for file in daemon.directory.glob("lake/shop.*/*.parquet"))

    tables, rows = 10, 1800
    body = "(SELECT string_agg(md5(g || '.' || part), '') FROM generate_series(1, 250) part)"
    pg.sql(f"CREATE TABLE t0 (id int PRIMARY KEY, body text); INSERT INTO t0 SELECT g, {body} FROM generate_series(1, {rows}) g")
    for table in range(1, tables):
        pg.sql(f"CREATE TABLE t{table} (LIKE t0 INCLUDING ALL); INSERT INTO t{table} SELECT * FROM t0")

    # All files are closed at once, by the last row of each.
    daemon = daemons()
    with sampled_memory(daemon.pid) as megabytes:
        worker = create(daemon, shop=source(pg))
        assert worker.create("lake", LAKE | {"flush.size": str(rows + 1), "rotate.schedule.interval.ms": "-1"}).status == 201
        insert_while_stopped(pg, worker, [f"t{table}" for table in range(tables)])
        levada.wait_for(lambda: written_rows() == tables * (rows + 1), 300, "all files are written")

    # The mapped code of a release build adds 70 MB.
    print(f"{max(megabytes):.0f} MB without mapped code")
    assert max(megabytes) < 230
