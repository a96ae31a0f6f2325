"""`preset=mirror` from PostgreSQL to PostgreSQL: migrations with no manual command, and the limits of automation."""
import json
import pathlib
import re

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

import connect
import levada
import mirror
import postgres
from mirror import KEYED, SINK, SOURCE

# 1 % of these rows is three.
LARGE = "CREATE TABLE {t} (id int PRIMARY KEY, a text, n int); INSERT INTO {t} SELECT g, 'x' || g, g FROM generate_series(1, 300) g"


@pytest.fixture(scope="module")
def server():
    with postgres.temporary_server(fsync="off", max_replication_slots=30, max_wal_senders=30) as server:
        yield server


@pytest.fixture
def mirrors(server, daemons, unique):
    """A factory of pipelines, each on a node with the default interval between offset commits."""
    def make(*settings):
        name = unique("db").replace("-", "_")
        node = daemons(["offset.flush.interval.ms=60000", *settings])
        return mirror.Mirror(server, node, name, mirror.PostgresTarget(server, f"{name}_copy"))

    return make


def started(pipe, setup, *tables):
    pipe.source.sql(*(setup.format(t=table) for table in tables))
    pipe.start()
    pipe.wait_until_equal()
    pipe.wait_until_settled()
    return pipe


def wait_for_cause(pipe, name, *texts):
    def is_named():
        health = pipe.health(name)
        return health["health"] == "DEGRADED" and any(all(text in cause for text in texts) for cause in health["causes"])

    levada.wait_for(is_named, 90, lambda: f"{name} names {texts}\n{pipe.describe({})}")


def run(pipe, code, *words):
    done = pipe.cli(*words)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def copied(pipe, table):
    return pipe.target.database.sql(f"SELECT count(*) FROM {table}")[0][0]


@pytest.mark.parametrize("backlog", [None, pytest.param(SOURCE, marks=pytest.mark.long), pytest.param(SINK, marks=pytest.mark.long)])
def test_every_migration_is_followed(mirrors, backlog):
    pipe = mirrors()
    mirror.follow_all(pipe, backlog=backlog)
    levada.wait_for(lambda: pipe.rest.get(f"/v1/connectors/{SINK}/health").body["lag"] == 0, 60, lambda: f"nothing waits: {pipe.health(SINK)}")
    levels = {subject: pipe.rest.get(f"/registry/config/shop.public.{subject}-value") for subject in ("text_to_int", "truncated")}
    assert (levels["text_to_int"].body, levels["truncated"].status) == ({"compatibilityLevel": "NONE"}, 404)
    assert pipe.rest.get("/registry/config").body["compatibilityLevel"] == "BACKWARD"


@pytest.mark.long
@pytest.mark.parametrize("converter", [None, "JsonSchemaConverter"])
def test_other_converters_carry_the_descriptions(mirrors, converter):
    """Without a registry, the preset uses JSON with schemas."""
    pipe = mirrors(*([] if converter else ["schema.registry.enable=false"]))
    keys = {"key.converter": converter, "value.converter": converter} if converter else {}
    mirror.follow_all(pipe, source=keys, sink=keys)


def test_maintenance_and_renames_read_no_rows(mirrors, server):
    pipe = mirrors()
    server.sql(f"ALTER DATABASE {pipe.source.name} SET log_statement = 'all'")
    started(pipe, KEYED, "maintained", "columns", "named", "marker")
    # The changes of a table keep their reviews when it is renamed.
    pipe.source.sql("ALTER TABLE named ADD c int DEFAULT 7")
    pipe.wait_until_equal()
    pipe.wait_until_settled()
    log = pathlib.Path(server.home, "log")
    start = log.stat().st_size
    pipe.source.sql("CREATE INDEX ON maintained (a)", "ANALYZE maintained", "GRANT SELECT ON maintained TO PUBLIC",
                    "ALTER TABLE columns RENAME a TO b", "ALTER TABLE named RENAME TO renamed", "ALTER TABLE marker ALTER n TYPE int USING -n")

    def is_marker_corrected():
        assert set(pipe.reports()) <= {"public.marker"}
        return pipe.target.database.sql("SELECT max(n) FROM marker") == [[-1]] and not pipe.reports()

    levada.wait_for(is_marker_corrected, 90, lambda: pipe.describe(pipe.reports()))
    assert set(re.findall(r'FROM (?:ONLY )?"public"\."(\w+)"', log.read_bytes()[start:].decode())) == {"marker"}
    pipe.wait_until_equal()


def test_a_lost_slot_is_repaired_within_the_limit_of_deletes(mirrors, server):
    pipe = started(mirrors(), LARGE, "few", "many")
    with pipe.stopped(SOURCE):
        levada.wait_for(lambda: server.sql(f"SELECT 1, pg_drop_replication_slot('{pipe.source.name}')", check=False), 60, "the slot is dropped")
        pipe.source.sql("DELETE FROM few WHERE id < 4; UPDATE few SET n = 0; DELETE FROM many WHERE id > 100; UPDATE many SET n = 0")
    pipe.wait_until_equal({"few"})
    expected = ("missing from the stream", "--max-deletes 200", "`levada resync source public.many`")
    wait_for_cause(pipe, SOURCE, *expected)
    pipe.crash()
    wait_for_cause(pipe, SOURCE, *expected)
    assert copied(pipe, "many") == 300
    run(pipe, 0, "resync", SOURCE, "many", "--max-deletes", "200")
    assert not pipe.differences()
    pipe.wait_until_settled()


def test_the_copy_of_a_dropped_table_is_overwritten_only_after_a_confirmation(mirrors):
    pipe = started(mirrors(), KEYED, "reborn", "other")
    pipe.source.sql("DROP TABLE reborn")
    levada.wait_for(lambda: "public.reborn" in pipe.reports(), 60, "the drop is reported")
    assert set(pipe.verify()) == {"public.other"}
    pipe.source.sql("CREATE TABLE reborn (k text PRIMARY KEY); INSERT INTO reborn VALUES ('new')")
    wait_for_cause(pipe, SOURCE, "is held", "`levada resync source public.reborn`")
    assert "holds table public.reborn" in run(pipe, 2, "resync", SOURCE, "reborn", "--dismiss")
    pipe.source.sql("INSERT INTO reborn VALUES ('newer')", "ALTER TABLE other ADD c int DEFAULT 7")
    pipe.wait_until_equal({"other"})
    assert copied(pipe, "reborn") == 8
    run(pipe, 0, "resync", SOURCE, "reborn")
    assert not pipe.differences()
    pipe.wait_until_settled()


@pytest.mark.long
def test_another_server_changes_nothing_until_a_confirmation(mirrors):
    pipe = started(mirrors(), LARGE, "items")
    with postgres.temporary_server(fsync="off") as other:
        pipe.source = mirror.Database(other, pipe.source.name)
        pipe.source.sql(LARGE.format(t="items"), "UPDATE items SET n = 0; DELETE FROM items WHERE id = 1")
        pipe.create(SOURCE, pipe.source_config())
        wait_for_cause(pipe, SOURCE, "is held", "`levada resync source public.items`")
        pipe.source.sql("UPDATE items SET n = -1")
        pipe.crash()
        wait_for_cause(pipe, SOURCE, "is held")
        assert pipe.target.database.sql("SELECT count(*), min(n) FROM items") == [[300, 1]]
        run(pipe, 0, "resync", SOURCE)
        assert not pipe.differences()
        pipe.wait_until_settled()


def test_a_view_stops_only_its_table_and_a_reload_keeps_the_table(mirrors):
    pipe = started(mirrors(), KEYED, "viewed", "rekeyed", "other")
    target = pipe.target.database
    target.sql("CREATE VIEW blocker AS SELECT a FROM viewed; CREATE VIEW kept AS SELECT a FROM rekeyed",
               "CREATE INDEX own ON rekeyed (a); GRANT SELECT ON rekeyed TO PUBLIC")
    objects = "SELECT oid, relacl::text, 'own'::regclass::text, (SELECT count(*) FROM kept) FROM pg_class WHERE relname = 'rekeyed'"
    before = target.sql(objects)
    pipe.source.sql("ALTER TABLE viewed DROP a; INSERT INTO viewed VALUES (9)")
    wait_for_cause(pipe, SINK, "viewed", "blocker")
    pipe.source.sql("ALTER TABLE rekeyed DROP CONSTRAINT rekeyed_pkey, ADD PRIMARY KEY (n); UPDATE rekeyed SET id = 0",
                    "ALTER TABLE other ALTER n TYPE int USING -n")

    def are_others_equal():
        assert copied(pipe, "rekeyed") == 8
        return not pipe.differences({"rekeyed", "other"}) and not pipe.reports()

    levada.wait_for(are_others_equal, 90, lambda: pipe.describe(pipe.differences()))
    assert target.sql(objects) == before
    target.sql("DROP VIEW blocker")
    pipe.wait_until_equal()
    pipe.wait_until_settled()


@pytest.mark.long
def test_rows_that_a_policy_hides_are_never_deleted(mirrors):
    pipe = started(mirrors(), mirror.PARTITIONED, "guarded")
    pipe.source.sql("""ALTER TABLE guarded ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY few ON guarded USING (id = 5);
                       DROP TABLE guarded_low""")
    wait_for_cause(pipe, SOURCE, "public.guarded", "levada resync")
    assert copied(pipe, "guarded") == 8


def test_the_effective_values_are_shown_and_broken_guarantees_are_rejected(mirrors):
    pipe = mirrors("exactly.once.source.support=disabled", "schema.registry.enable=false", "connector.client.config.override.policy=None")
    relaxed = {**pipe.source_config(), "exactly.once.support": "requested"}
    for config, text in [(pipe.source_config(), "exactly.once.source.support=enabled"),
                         ({**relaxed, "plugin.placement": "process"}, "plugin.placement=static"),
                         ({**relaxed, "topic.creation.default.partitions": "2"}, "one partition"),
                         ({**pipe.sink_config(), "value.converter.schemas.enable": "false"}, "parameters of schemas"),
                         (connect.file_sink("out", "t", preset="mirror"), "remove the key")]:
        response = pipe.rest.put("/connectors/rejected/config", config)
        assert response.status == 400 and text in response.text, response
    admin = AdminClient({"bootstrap.servers": pipe.node.bootstrap})
    admin.create_topics([NewTopic("shop.public.spread", 2)])["shop.public.spread"].result()
    pipe.source.sql(KEYED.format(t="spread"))
    pipe.rest.put(f"/connectors/{SOURCE}/config", relaxed)
    assert "topic shop.public.spread has 2 partitions" in pipe.rest.wait_for_failure(SOURCE)
    described = json.loads(run(pipe, 0, "connectors", "describe", SOURCE, "-o", "json"))
    assert described["config"] == {**relaxed, "name": SOURCE}
    assert described["preset_defaults"]["value.converter"] == connect.JSON and "exactly.once.support" not in described["preset_defaults"]
    shown = run(pipe, 0, "connectors", "describe", SOURCE)
    assert re.search(r"PRESET KEY.*value.converter.replace.null.with.default +false", shown, re.DOTALL)
    assert "exactly.once.support=requested overrides preset=mirror" in shown
