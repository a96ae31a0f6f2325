"""Migrations that send no row events: their reports in `levada why`, and `levada resync`. psql is the independent reader."""
import json

import pytest
from confluent_kafka import Consumer, TopicPartition

from fixtures import admin, levada
from fixtures.databases import postgres
from fixtures.databases.copies import Pipeline

FAST = {"status.update.interval.ms": "1000", "publication.autocreate.mode": "filtered", "value.converter.replace.null.with.default": "false"}
SINK = {"value.converter.replace.null.with.default": "false", "consumer.override.metadata.max.age.ms": "1000"}


@pytest.fixture(scope="module")
def server():
    with postgres.temporary_server(fsync="off") as server:
        yield server


@pytest.fixture
def pipe(server, daemons, unique):
    return Pipeline(server, daemons(), unique("db").replace("-", "_").lower())


def create(pipe, *names):
    pipe.source("".join(f"""CREATE TABLE {name} (id int PRIMARY KEY, a text, n int);
                            INSERT INTO {name} SELECT g, 'x' || g, g FROM generate_series(1, 5) g;""" for name in names))


def wait_for_copies(pipe, *names):
    query = " UNION ALL ".join(f"SELECT count(*) FROM {name}" for name in names)
    levada.wait_for(lambda: pipe.server.sql(query, f"{pipe.name}_copy", check=False) == pipe.source(query), 60, "the snapshot is copied")


def reports(pipe):
    return {report["table"].removeprefix("public."): report for report in pipe.rest.get("/v1/connectors/source/table-changes").body}


def outdated(pipe):
    return {table for table, report in reports(pipe).items() if report["outdated_sinks"]}


def health(pipe, name="source"):
    return pipe.rest.get(f"/v1/connectors/{name}/health").body


def compared(pipe):
    """The tables that were compared automatically."""
    events = pipe.rest.get("/v1/connectors/source/events").body["events"]
    return {name for event in events if event["kind"] == "verification" for name in event["text"].split(": ")[1].split(", ")}


def problems(pipe, name, kind):
    found = [problem["diagnostic"] for problem in health(pipe, name)["problems"]]
    return [problem for problem in found if problem["kind"]["name"] == kind]


def stopped(pipe):
    return {problem["topic"].removeprefix("shop.public.") for problem in problems(pipe, "sink", "table_stopped")}


def commit_as_application(pipe, table):
    reader = Consumer({"bootstrap.servers": pipe.node.bootstrap, "group.id": "billing"})
    reader.commit(offsets=[TopicPartition(f"shop.public.{table}", 0, 1)], asynchronous=False)
    reader.close()


def expire_first_record(pipe, table):
    topic = f"shop.public.{table}"
    levada.wait_for(lambda: admin.committed(pipe.node.bootstrap, "connect-sink", topic).get(0, 0) > 0, 60, "the sink commits")

    client = admin.client(pipe.node.bootstrap)
    for deletion in client.delete_records([TopicPartition(topic, 0, 1)]).values():
        deletion.result()


def resync(pipe, code, *words):
    done = pipe.cli("resync", "source", *words)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_migrations_are_followed_or_reported_across_a_crash_until_they_are_resynchronized(pipe):
    def is_equal(table):
        query = f"SELECT {(followed | migrations)[table][1]} FROM {table} ORDER BY id"
        return pipe.server.sql(query, f"{pipe.name}_copy", check=False) == pipe.source(query)

    followed = {
        "stamped": ("ALTER TABLE stamped ADD at timestamptz NOT NULL DEFAULT now(); INSERT INTO stamped VALUES (9)", "id, at"),
        "retitled": ("ALTER TABLE retitled RENAME a TO b", "id, b"),
        "converted": ("ALTER TABLE converted ALTER n TYPE int USING n * 100", "id, n"),
        "trimmed": ("UPDATE trimmed SET n = 0; TRUNCATE trimmed; INSERT INTO trimmed VALUES (9)", "id"),
        "truncated": ("TRUNCATE truncated; INSERT INTO truncated VALUES (9)", "id")}
    migrations = {
        "renamed": ("ALTER TABLE renamed RENAME a TO b", "id, b"),
        "scaled": ("ALTER TABLE scaled ALTER n TYPE int USING n * 100", "id, n"),
        "expired": ("TRUNCATE expired; INSERT INTO expired VALUES (9)", "id"),
        "emptied": ("TRUNCATE emptied; INSERT INTO emptied VALUES (9)", "id"),
        "swapped": ("CREATE TABLE x (LIKE swapped INCLUDING ALL); INSERT INTO x VALUES (7); DROP TABLE swapped; ALTER TABLE x RENAME TO swapped", "id")}
    create(pipe, *followed, *migrations)
    pipe.capture(**FAST)
    pipe.copy(**SINK)
    wait_for_copies(pipe, *followed, *migrations)
    for table in ("emptied", "renamed", "scaled"):
        commit_as_application(pipe, table)
    expire_first_record(pipe, "trimmed")
    expire_first_record(pipe, "expired")
    pipe.rest.put("/connectors/source/stop")
    pipe.rest.wait_for_states("source", "STOPPED")
    assert "is STOPPED" in resync(pipe, 1, "renamed")
    pipe.source(";".join(sql for sql, _ in (followed | migrations).values()))
    pipe.rest.put("/connectors/source/resume")
    levada.wait_for(lambda: all(map(is_equal, followed)), 90, lambda: f"the copies follow: {reports(pipe)}")
    levada.wait_for(lambda: set(reports(pipe)) == set(migrations), 90, lambda: f"their reports end: {reports(pipe)}")
    levada.wait_for(lambda: outdated(pipe) == set(migrations), 90, lambda: f"all are reported: {reports(pipe)}")
    assert pipe.target("SELECT id FROM expired ORDER BY id").split() == ["1", "9"], "only a row without a record stays"
    levada.wait_for(lambda: stopped(pipe) == {"renamed", "scaled"}, 60, lambda: f"the wrong copies stop: {health(pipe, 'sink')}")
    pipe.node.kill9()
    pipe.source("INSERT INTO scaled VALUES (9, 'x', 900); INSERT INTO converted VALUES (9, 'x', 900)")
    pipe.node.start()
    levada.wait_for(lambda: is_equal("converted"), 60, "the other tables flow")
    levada.wait_for(lambda: outdated(pipe) == set(migrations) and health(pipe)["health"] == "DEGRADED", 60, lambda: f"they last: {health(pipe)}")
    why = pipe.cli("why", "--all").stdout
    assert "column a was renamed to b; the copy in sink sink is out of date" in why
    assert "`levada resync source public.renamed`" in why
    assert "consumer group billing would receive the rows too" in why
    levada.wait_for(lambda: any("its copy of public.renamed is out of date" in cause for cause in health(pipe, "sink")["causes"]),
                    60, lambda: health(pipe, "sink"))
    levada.wait_for(lambda: health(pipe, "sink")["health"] == "DEGRADED", 60, "the sink reports its copies")
    assert stopped(pipe) == {"renamed", "scaled"}
    assert pipe.target("SELECT count(*) FROM scaled") == "5"
    assert "captures no table nothing" in resync(pipe, 2, "nothing")
    assert "1 extra" not in resync(pipe, 0, "renamed")
    assert "5 extra; it would delete 5 of 6 rows" in resync(pipe, 4, "emptied", "--max-deletes", "2")
    assert outdated(pipe) == set(migrations) - {"renamed"}
    resync(pipe, 0)
    assert all(map(is_equal, migrations))
    assert (reports(pipe), health(pipe)["health"], health(pipe, "sink")["health"]) == ({}, "HEALTHY", "HEALTHY")
    assert "levada_table" not in pipe.rest.get("/connectors/source/offsets").body["offsets"][0]["partition"]


@pytest.mark.slow
def test_a_sink_on_another_worker_reports_its_outdated_copy(server, cluster, unique):
    cluster.wait_until_whole()
    pipe = Pipeline(server, cluster.nodes[1], unique("db").replace("-", "_").lower())
    create(pipe, "renamed")
    pipe.capture(**FAST)
    pipe.copy(**SINK)
    wait_for_copies(pipe, "renamed")
    assert len({pipe.rest.get(f"/connectors/{name}/status").body["tasks"][0]["worker_id"] for name in ("source", "sink")}) == 2
    commit_as_application(pipe, "renamed")
    pipe.source("ALTER TABLE renamed RENAME a TO b")
    levada.wait_for(lambda: stopped(pipe) == {"renamed"}, 90, "the sink stops its copy")
    assert "`levada resync source public.renamed`" in health(pipe, "sink")["causes"][0]
    resync(pipe, 0)
    levada.wait_for(lambda: health(pipe, "sink")["health"] == "HEALTHY", 60, "the report ends")


@pytest.mark.slow
def test_only_a_wrong_copy_stops_and_each_remedy_resumes_it(pipe):
    tables = ("repaired", "dismissed", "followed", "widened")
    create(pipe, *tables)
    pipe.capture(**FAST)
    pipe.copy(**SINK)
    wait_for_copies(pipe, *tables)
    for table in tables:
        commit_as_application(pipe, table)

    pipe.target("ALTER TABLE followed RENAME a TO b")
    pipe.source("""ALTER TABLE repaired RENAME a TO b; ALTER TABLE dismissed ALTER n TYPE bigint USING n * 100;
                   ALTER TABLE followed RENAME a TO b; ALTER TABLE widened ALTER n TYPE bigint""")
    wrong = {"repaired", "dismissed"}
    levada.wait_for(lambda: stopped(pipe) == wrong == set(reports(pipe)), 120, lambda: f"{reports(pipe)} {health(pipe, 'sink')}")

    pipe.source("".join(f"INSERT INTO {table} VALUES (9);" for table in tables))
    wait_for_copies(pipe, "followed", "widened")
    assert [pipe.target(f"SELECT count(*) FROM {table}") for table in wrong] == ["5", "5"]

    resync(pipe, 0, "dismissed", "--dismiss")
    wait_for_copies(pipe, "dismissed")

    done = pipe.cli("repair", "source", "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
    assert pipe.target("SELECT id, b FROM repaired ORDER BY id") == pipe.source("SELECT id, b FROM repaired ORDER BY id")
    assert not stopped(pipe)


@pytest.mark.slow
def test_a_starved_group_is_reported_until_it_reads_the_new_topic_or_is_deleted(pipe):
    def starved():
        return sorted(problem["message"].split()[-1] for problem in problems(pipe, "source", "starved_consumer"))

    create(pipe, "a", "b")
    pipe.capture(**FAST)
    pipe.copy(**SINK)
    wait_for_copies(pipe, "a", "b")
    commit_as_application(pipe, "a")
    commit_as_application(pipe, "b")

    pipe.source("ALTER TABLE a RENAME TO c; ALTER TABLE b RENAME TO d; INSERT INTO c VALUES (9); INSERT INTO d VALUES (9)")
    levada.wait_for(lambda: starved() == ["shop.public.c", "shop.public.d"], 90, lambda: health(pipe))

    commit_as_application(pipe, "c")
    levada.wait_for(lambda: starved() == ["shop.public.d"], 60, lambda: health(pipe))

    assert pipe.cli("groups", "delete", "billing").returncode == 0
    levada.wait_for(lambda: not starved(), 60, lambda: health(pipe))


def test_maintenance_is_never_reported_and_only_a_rewrite_is_read(pipe):
    create(pipe, "indexed", "vacuumed", "marker")
    pipe.capture(**FAST)
    pipe.copy(**SINK)
    wait_for_copies(pipe, "indexed", "vacuumed", "marker")
    pipe.source("CREATE INDEX ON indexed (a); ANALYZE; GRANT SELECT ON indexed TO PUBLIC; ALTER TABLE indexed ADD c int; UPDATE indexed SET c = 1")
    pipe.source("VACUUM FULL vacuumed")
    levada.wait_for(lambda: compared(pipe), 60, "the rewritten table is compared")
    # Comparisons run in turn, so this one ends after the other.
    pipe.target("UPDATE marker SET n = -n")
    pipe.source("VACUUM FULL marker")

    def is_marker_reported():
        assert set(reports(pipe)) <= {"marker"}
        return outdated(pipe)

    levada.wait_for(is_marker_reported, 90, "a copy that differs after a rewrite is reported, and not stopped")
    assert compared(pipe) == {"public.vacuumed", "public.marker"}
    pipe.verify(0, "--repair")
    levada.wait_for(lambda: health(pipe)["health"] == "HEALTHY" and not reports(pipe), 60, "an equal verification closes the report")


def test_without_a_keyed_sink_changes_are_findings_and_other_consumers_are_named(pipe):
    create(pipe, "renamed", "dropped")
    pipe.source("CREATE TABLE keyless (v int); ALTER TABLE keyless REPLICA IDENTITY FULL; INSERT INTO keyless VALUES (1)")
    pipe.capture(**FAST)
    pipe.copy("log", **SINK, **{"insert.mode": "insert", "primary.key.mode": "none", "delete.enabled": "false"})
    wait_for_copies(pipe, "renamed", "dropped", "keyless")
    commit_as_application(pipe, "renamed")
    pipe.source("ALTER TABLE renamed RENAME a TO b; DROP TABLE dropped")
    levada.wait_for(lambda: set(reports(pipe)) == {"renamed", "dropped"}, 60, lambda: f"both are reported: {reports(pipe)}")
    assert health(pipe)["health"] == "HEALTHY" and not compared(pipe)
    assert "`levada resync source public.dropped --dismiss`" in pipe.cli("why", "--all").stdout
    plan = json.loads(resync(pipe, 0, "--dry-run", "-o", "json"))
    assert (plan["consumer_groups"], [(table["table"], table["other_sinks"]) for table in plan["tables"]]) == (["billing"], [("public.renamed", ["log"])])
    assert "sink log receives them too, and cannot be repaired" in resync(pipe, 0, "public.renamed")
    levada.wait_for(lambda: pipe.target("SELECT count(*) FROM renamed") == "10", 60, "the rows arrive again")
    assert "would be duplicated" in resync(pipe, 2, "keyless")
    resync(pipe, 0, "dropped", "--dismiss")
    pipe.node.restart()
    pipe.rest.wait_for_states("source", "RUNNING", "RUNNING")
    pipe.source("ALTER TABLE keyless RENAME v TO w")
    levada.wait_for(lambda: "keyless" in reports(pipe), 60, "a later change is reported")
    assert set(reports(pipe)) == {"keyless"}, "closed reports stay closed"

    pipe.source("ALTER TABLE renamed RENAME TO moved; INSERT INTO moved VALUES (9)")
    [starved] = levada.wait_for(lambda: problems(pipe, "source", "starved_consumer"), 60, lambda: health(pipe))
    assert "group billing reads topic shop.public.renamed" in starved["message"]
    assert "writes topic shop.public.moved" in pipe.cli("why").stdout


def test_an_oversized_row_is_located_and_the_snapshot_that_it_interrupts_is_reported(server, daemons, unique):
    pipe = Pipeline(server, daemons(["exactly.once.source.support=disabled"]), unique("db").replace("-", "_").lower())
    pipe.source("""CREATE TABLE keyed (id text PRIMARY KEY, a text); INSERT INTO keyed VALUES ('one');
                   CREATE TABLE log (a text); INSERT INTO log VALUES ('first'), (repeat('private', 200000))""")
    pipe.rest.put("/connectors/source/config", {**pipe.source_config(), **FAST})
    trace = pipe.rest.wait_for_failure("source")
    assert "from the snapshot of table public.log" in trace and "private" not in trace, trace

    pipe.source("TRUNCATE log; INSERT INTO log VALUES ('first')")
    pipe.rest.call("POST", "/connectors/source/restart?includeTasks=true")
    levada.wait_for(lambda: "log" in reports(pipe), 60, lambda: f"the table is reported: {health(pipe)}")
    assert set(reports(pipe)) == {"log"}
    assert any("sent twice" in finding and "public.log --dismiss" in finding for finding in health(pipe)["findings"])

    pipe.source("INSERT INTO keyed VALUES ('private', repeat('private', 200000))")
    trace = pipe.rest.wait_for_failure("source")
    assert "from table public.keyed at lsn=" in trace and "private" not in trace, trace


def test_a_copy_gets_the_early_rows_of_a_new_table_and_a_signal_survives_a_crash(pipe):
    create(pipe, "old")
    pipe.capture(**FAST)
    pipe.copy(**SINK)
    wait_for_copies(pipe, "old")

    create(pipe, "late")
    pipe.source("INSERT INTO late VALUES (6)")
    wait_for_copies(pipe, "late")

    pipe.target("DELETE FROM old")
    assert pipe.rest.call("POST", "/v1/connectors/source/snapshot", {"data-collections": ["public.old"]}).status == 202
    pipe.node.kill9()
    pipe.node.start()
    wait_for_copies(pipe, "old")
    assert "signal" not in str(health(pipe)["findings"])


def test_the_settings_of_a_rejection_resynchronize_a_table_without_a_key(pipe):
    create(pipe, "keyed")
    pipe.source("CREATE TABLE bag (v int); INSERT INTO bag VALUES (1), (1)")
    pipe.capture(**FAST)
    log = SINK | {"insert.mode": "insert", "primary.key.mode": "none", "delete.enabled": "false"}
    pipe.copy(**log)
    wait_for_copies(pipe, "bag")
    assert "would be duplicated" in resync(pipe, 1, "--all", "--yes")

    pipe.copy(**log, **{"truncate.enabled": "true"})
    pipe.capture(**FAST, **{"snapshot.new.tables": "reload", "skipped.operations": "none"})
    pipe.target("INSERT INTO bag VALUES (7)")
    resync(pipe, 0, "bag", "--yes")
    levada.wait_for(lambda: pipe.target("SELECT string_agg(v::text, ' ') FROM bag") == "1 1", 60, "the rows are replaced")
