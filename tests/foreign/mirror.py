"""A pipeline with `preset=mirror` from PostgreSQL to any target, and the migrations that it must follow by itself.

A target subclasses `Target`. It is read without Levada, and `Mirror.differences` compares it with the source."""
import collections
import contextlib
import dataclasses
import datetime
import decimal
import json
import subprocess
import time

import pg8000.native

import connect
import levada
import postgres

SOURCE, SINK, PREFIX = "source", "sink", "shop"
# The number of random migrations.
STEPS = 30
# The role that owns the source's tables. It is not a superuser.
OWNER = "app"
TABLES = """SELECT n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
            WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND n.nspname !~ '^(pg_|information_schema$)'"""
COLUMNS = """SELECT attname, format_type(atttypid, NULL) FROM pg_attribute
             WHERE attrelid = to_regclass(:name) AND attnum > 0 AND NOT attisdropped ORDER BY attnum"""


def quoted(*names):
    return ".".join('"' + name.replace('"', '""') + '"' for name in names)


@dataclasses.dataclass
class Table:
    """The column names and the rows of a table. A value is None, text, or the Python value of its type."""

    columns: list
    rows: list


class Database:
    """A database on a `postgres.Server`, owned by a role without superuser rights."""

    default_schema = "public"

    def __init__(self, server, name, owner=OWNER):
        self.server, self.name, self.owner = server, name, owner
        if not server.sql(f"SELECT 1 FROM pg_roles WHERE rolname = '{owner}'"):
            server.sql(f"CREATE ROLE {owner} LOGIN REPLICATION")
        server.sql(f"CREATE DATABASE {name} OWNER {owner}")

    def connect(self):
        options = {"host": "127.0.0.1", "port": self.server.port, "database": self.name, "startup_params": postgres.SESSION}
        # With TLS, the driver would load all CA certificates for each connection.
        return contextlib.closing(pg8000.native.Connection(self.owner, ssl_context=False, **options))

    def sql(self, *transactions):
        """Runs each text as one transaction, and returns the rows of the last."""
        with self.connect() as connection:
            return [connection.run(text) for text in transactions][-1]

    def tables(self):
        return self.sql(TABLES)

    def read(self, schema, name):
        """A table with its values as text, and the types of its columns; (None, None) if it does not exist."""
        with self.connect() as connection:
            columns = connection.run(COLUMNS, name=quoted(schema, name))
            values = ", ".join(f"{quoted(column)}::text" for column, _ in columns)
            try:
                rows = connection.run(f"SELECT {values} FROM {quoted(schema, name)}")
            except pg8000.native.DatabaseError:
                return None, None  # It does not exist, or it has just been altered.
            return Table([column for column, _ in columns], rows), [kind for _, kind in columns]


class Target:
    """Where a sink writes."""

    # Whether types without an equivalent, such as points and arrays, have PostgreSQL's text. If not, only their nulls are compared.
    has_postgres_text = False

    def config(self):
        """The sink's class and connection keys. `Mirror` adds the preset and the topics."""
        raise NotImplementedError

    def read(self, schema, name):
        """The copy of a source table as a `Table`, or None if there is none yet."""
        raise NotImplementedError


class PostgresTarget(Target):
    has_postgres_text = True

    def __init__(self, server, name):
        self.database = Database(server, name, "writer")

    def config(self):
        url = f"jdbc:postgresql://127.0.0.1:{self.database.server.port}/{self.database.name}"
        return {"connector.class": "PostgresSink", "connection.url": url, "connection.username": self.database.owner}

    def read(self, schema, name):
        return self.database.read(schema, name)[0]


def instant(value):
    if not isinstance(value, datetime.datetime):
        value = datetime.datetime.fromisoformat(str(value))
    return value if value.tzinfo else value.replace(tzinfo=datetime.UTC)


MEANINGS = {
    **dict.fromkeys(["smallint", "integer", "bigint", "numeric"], lambda value: decimal.Decimal(str(value))),
    **dict.fromkeys(["timestamp with time zone", "timestamp without time zone", "date"], instant),
    **dict.fromkeys(["text", "character varying", "uuid", "mood"], str),
    "double precision": float,
    "boolean": lambda value: str(value).lower() in ("true", "t", "1"),
}


def meaning(value, kind, has_postgres_text):
    """A value of the source type `kind`, in a form that is equal in all databases."""
    if value is None:
        return None
    try:
        return MEANINGS.get(kind, str if has_postgres_text else lambda _: "a value")(value)
    except (ValueError, ArithmeticError):
        return f"{value!r}, which is not of the type {kind}"


class Mirror:
    """A source database, a target, and the connectors `source` and `sink` on `node`."""

    # The values that a rule of the source changes, and what it makes of each.
    masks = None

    def __init__(self, server, node, name, target):
        self.source, self.node, self.target = Database(server, name), node, target
        self.rest = connect.Connect(node.rest_url)

    def source_config(self):
        return {"connector.class": "PostgresSource", "preset": "mirror", "topic.prefix": PREFIX, "database.hostname": "127.0.0.1",
                "database.port": str(self.source.server.port), "database.user": OWNER, "database.dbname": self.source.name,
                "slot.name": self.source.name, "status.update.interval.ms": "500"}

    def sink_config(self):
        return {"preset": "mirror", "topics.regex": rf"{PREFIX}\..*", **self.target.config()}

    def create(self, name, config):
        response = self.rest.put(f"/connectors/{name}/config", config)
        assert response.status in (200, 201), response
        self.rest.wait_for_states(name, "RUNNING", "RUNNING")

    def start(self, source=None, sink=None):
        """Creates both connectors, with further keys for each."""
        self.create(SOURCE, {**self.source_config(), **(source or {})})
        self.create(SINK, {**self.sink_config(), **(sink or {})})

    @contextlib.contextmanager
    def stopped(self, name):
        """Stops a connector, which then has a backlog."""
        self.rest.put(f"/connectors/{name}/stop")
        self.rest.wait_for_states(name, "STOPPED")
        yield
        self.rest.put(f"/connectors/{name}/resume")

    def crash(self):
        self.node.kill9()
        self.node.start()

    def health(self, name):
        return self.rest.get(f"/v1/connectors/{name}/health").body

    def reports(self):
        """The source's reports of changed tables, by qualified name."""
        return {report["table"]: report for report in self.rest.get(f"/v1/connectors/{SOURCE}/table-changes").body}

    def cli(self, *words):
        return subprocess.run([levada.BINARY, *words, "--url", self.node.rest_url], capture_output=True, text=True, timeout=300, check=False)

    def difference(self, schema, name):
        """How a table's copy differs, or None."""
        (table, kinds), copy = self.source.read(schema, name), self.target.read(schema, name)
        if table is None or copy is None:
            return "the table is missing"
        if sorted(copy.columns) != sorted(table.columns):
            return f"the columns are {copy.columns} instead of {table.columns}"

        if self.masks:
            table.rows = [[self.masks.get(value, value) for value in row] for row in table.rows]

        def rows(of):
            places = [(of.columns.index(column), kind) for column, kind in zip(table.columns, kinds, strict=True)]
            return collections.Counter(tuple(meaning(row[at], kind, self.target.has_postgres_text) for at, kind in places) for row in of.rows)

        missing, extra = list(rows(table) - rows(copy)), list(rows(copy) - rows(table))
        if missing or extra:
            return f"{table.columns}: {len(missing)} missing, such as {missing[:2]}; {len(extra)} extra, such as {extra[:2]}"
        return None

    def differences(self, names=None):
        """The differences of the tables with these names, or of all tables of the source."""
        tables = [(schema, name) for schema, name in self.source.tables() if names is None or name in names]
        return {name: found for schema, name in tables if (found := self.difference(schema, name))}

    def describe(self, found):
        lines = [*(f"{name}: {text}" for name, text in found.items()), *(str(self.health(name)) for name in (SOURCE, SINK))]
        return "\n".join([*lines, self.node.log_tail()])

    def wait_until_equal(self, names=None, timeout=180):
        end, found = time.monotonic() + timeout, self.differences(names)
        while found:
            has_failed = any(self.health(name).get("health") == "FAILED" for name in (SOURCE, SINK))
            assert time.monotonic() < end and not has_failed, self.describe(found)
            time.sleep(0.5)
            # Only the last pass reads all tables again.
            found = self.differences(found) or self.differences(names)

    def wait_until_settled(self, timeout=120):
        """Until both connectors are HEALTHY, and no table waits for a comparison or a resynchronization."""
        def is_settled():
            is_open = any(report["causes"] for report in self.reports().values())
            return not is_open and all(self.health(name)["health"] == "HEALTHY" for name in (SOURCE, SINK))

        levada.wait_for(is_settled, timeout, lambda: self.describe(self.reports()))

    def verify(self, code=0, *flags):
        """The tables of a `levada verify` that must end with `code`, by their names."""
        done = self.cli("verify", SINK, "-o", "json", "--timeout", "200s", *flags)
        tables = {table["table"]: table for table in json.loads(done.stdout or "{}").get("tables", [])}
        unequal = [table for table in tables.values() if table["verdict"] != "equal"]
        assert done.returncode == code, f"{unequal or done.stdout}\n{done.stderr}"
        return tables


ROWS = "INSERT INTO {t} SELECT g, 'x' || g, g FROM generate_series(1, 8) g"
KEYED = "CREATE TABLE {t} (id int PRIMARY KEY, a text, n int); " + ROWS
KEYLESS = "CREATE TABLE {t} (id int, a text, n int); " + ROWS + "; " + ROWS
PARTITIONED = """CREATE TABLE {t} (id int PRIMARY KEY, a text, n int) PARTITION BY RANGE (id);
                 CREATE TABLE {t}_low PARTITION OF {t} FOR VALUES FROM (0) TO (5);
                 CREATE TABLE {t}_high PARTITION OF {t} FOR VALUES FROM (5) TO (100); """ + ROWS
REBUILT = "CREATE TABLE {t}_new (id int PRIMARY KEY, n bigint, z text); INSERT INTO {t}_new SELECT id, -n, a FROM {t} WHERE id > 3"
WRITES = "INSERT INTO {t} (id) VALUES (50); UPDATE {t} SET id = 51 WHERE id = 7; DELETE FROM {t} WHERE id = 8"


@dataclasses.dataclass
class Migration:
    """One migration on a table of its own. `{t}` stands for the table's name, and each step is one transaction."""

    table: str
    steps: list
    setup: str = KEYED
    # The writes that follow. Without any, the change is found only in the catalog.
    writes: str = WRITES


MIGRATIONS = [
    Migration("add_constant", ["ALTER TABLE {t} ADD c int NOT NULL DEFAULT 7"]),
    Migration("add_now", ["ALTER TABLE {t} ADD c timestamptz NOT NULL DEFAULT now()"]),
    Migration("add_volatile", ["ALTER TABLE {t} ADD c text DEFAULT md5(random()::text)"], writes=""),
    Migration("add_nullable", ["ALTER TABLE {t} ADD c text"], writes=""),
    Migration("null_with_default", ["ALTER TABLE {t} ALTER a SET DEFAULT 'd'", "UPDATE {t} SET a = NULL WHERE id = 1"]),
    Migration("rename_column", ["ALTER TABLE {t} RENAME a TO b"]),
    Migration("rename_idle", ["ALTER TABLE {t} RENAME a TO b"], writes=""),
    Migration("rename_key", ["ALTER TABLE {t} RENAME id TO k"], writes="UPDATE {t} SET n = 0 WHERE k = 1; DELETE FROM {t} WHERE k = 2"),
    Migration("rename_odd", ['ALTER TABLE {t} RENAME a TO "1st name"']),
    Migration("drop_column", ["ALTER TABLE {t} DROP a"]),
    Migration("drop_and_add", ["ALTER TABLE {t} DROP a", "ALTER TABLE {t} ADD a text"]),
    Migration("swap_columns", ["UPDATE {t} SET n = 0 WHERE id = 1",
                               "ALTER TABLE {t} RENAME a TO x; ALTER TABLE {t} RENAME b TO a; ALTER TABLE {t} RENAME x TO b"],
              KEYED + "; ALTER TABLE {t} ADD b text; UPDATE {t} SET b = 'b' || id"),
    Migration("widen_type", ["ALTER TABLE {t} ALTER n TYPE bigint", "UPDATE {t} SET n = 5000000000 WHERE id = 1"]),
    Migration("type_using", ["ALTER TABLE {t} ALTER n TYPE numeric(10, 2) USING n / 4.0"]),
    Migration("same_type_using", ["ALTER TABLE {t} ALTER n TYPE int USING n * 100"], writes=""),
    Migration("text_to_int", ["ALTER TABLE {t} ALTER a TYPE int USING length(a) + id"]),
    Migration("key_type", ["ALTER TABLE {t} ALTER id TYPE bigint USING id + 1"]),
    Migration("set_not_null", ["ALTER TABLE {t} ALTER a SET NOT NULL"], writes="INSERT INTO {t} VALUES (50, 'new')"),
    Migration("drop_not_null", ["ALTER TABLE {t} ALTER a DROP NOT NULL"], KEYED + "; ALTER TABLE {t} ALTER a SET NOT NULL"),
    Migration("rename_enum_value", ["ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'"],
              "CREATE TYPE mood AS ENUM ('sad', 'glad'); " + KEYED + "; ALTER TABLE {t} ADD m mood; UPDATE {t} SET m = 'sad' WHERE id < 4"),
    Migration("add_key", ["ALTER TABLE {t} ADD PRIMARY KEY (id)"], "CREATE TABLE {t} (id int, a text, n int); " + ROWS),
    Migration("change_key", ["ALTER TABLE {t} DROP CONSTRAINT {t}_pkey, ADD PRIMARY KEY (id, n)"],
              writes="INSERT INTO {t} VALUES (1, 'twin', 2); DELETE FROM {t} WHERE id = 8"),
    # PostgreSQL rejects updates and deletes until the source has set the replica identity.
    Migration("drop_key", ["ALTER TABLE {t} DROP CONSTRAINT {t}_pkey"], writes="INSERT INTO {t} VALUES (1, 'twin', 2), (1, 'twin', 2)"),
    Migration("deferrable_key", ["UPDATE {t} SET id = id + 1"], "CREATE TABLE {t} (id int PRIMARY KEY DEFERRABLE, a text, n int); " + ROWS),
    Migration("no_key", ["DELETE FROM {t} WHERE ctid = (SELECT min(ctid) FROM {t} WHERE id = 1)"], KEYLESS),
    Migration("no_key_default", ["ALTER TABLE {t} ADD c int DEFAULT 7"], KEYLESS),
    Migration("truncated", ["TRUNCATE {t}"], writes=""),
    Migration("truncated_and_filled", ["TRUNCATE {t}"]),
    Migration("new_table", [KEYED], setup=""),
    Migration("new_empty_table", ["CREATE TABLE {t} (id int PRIMARY KEY, a text)"], setup="", writes=""),
    Migration("attach_partition", [("CREATE TABLE {t}_far (LIKE {t}); INSERT INTO {t}_far VALUES (200, 'far', 1);"
                                    "ALTER TABLE {t} ATTACH PARTITION {t}_far FOR VALUES FROM (100) TO (300)")], PARTITIONED),
    Migration("detach_partition", ["ALTER TABLE {t} DETACH PARTITION {t}_low"], PARTITIONED),
    Migration("drop_partition", ["DROP TABLE {t}_low"], PARTITIONED),
    Migration("swap_table", [REBUILT + "; DROP TABLE {t}; ALTER TABLE {t}_new RENAME TO {t}"]),
    Migration("swap_and_keep", [REBUILT + "; ALTER TABLE {t} RENAME TO {t}_old; ALTER TABLE {t}_new RENAME TO {t}"]),
    Migration("rename_table", ["ALTER TABLE {t} RENAME TO renamed_table"], writes=WRITES.format(t="renamed_table")),
    Migration("drop_table", ["DROP TABLE {t}"], writes=""),
    Migration("generated_column", ["UPDATE {t} SET n = 20 WHERE id = 1"], KEYED + "; ALTER TABLE {t} ADD g int GENERATED ALWAYS AS (n * 2) STORED"),
    Migration("unusual_types", ["UPDATE {t} SET c = (1, 'b c'), p = '(1.5,2)', b = '(1,1),(0,0)', m = '{{{{1,2}},{{3,4}}}}' WHERE id < 3"],
              "CREATE TYPE pair AS (x int, y text); " + KEYED + "; ALTER TABLE {t} ADD c pair, ADD p point, ADD b box, ADD m int[][]"),
]


def prepare(mirror, migrations=MIGRATIONS):
    """Creates the tables as they are before their migrations."""
    mirror.source.sql(*(one.setup.format(t=one.table) for one in migrations if one.setup))


def migrate(mirror, migrations=MIGRATIONS):
    mirror.source.sql(*(step.format(t=one.table) for one in migrations for step in [*one.steps, one.writes] if step))


def follow_all(mirror, migrations=MIGRATIONS, backlog=None, source=None, sink=None):
    """Runs the migrations through one pipeline, while the connector `backlog` is stopped if one is named."""
    prepare(mirror, migrations)
    mirror.start(source, sink)
    mirror.wait_until_equal()
    with mirror.stopped(backlog) if backlog else contextlib.nullcontext():
        migrate(mirror, migrations)
    mirror.wait_until_equal()
    names, schema = {one.table for one in migrations}, mirror.source.default_schema
    if "rename_table" in names:
        assert mirror.target.read(schema, "rename_table") is None
    if "drop_table" in names:
        assert len(mirror.target.read(schema, "drop_table").rows) == 8
        levada.wait_for(lambda: f"{schema}.drop_table" in mirror.reports(), 60, "the dropped table is reported")
    mirror.wait_until_settled()
    mirror.verify()


def follow_lost_offsets(pipe):
    """Deletes a row while an at-least-once source has no offsets, as after a crash before its first commit."""
    # The reload may lack 1 % of the rows.
    pipe.source.sql("CREATE TABLE items (id int PRIMARY KEY)", "INSERT INTO items VALUES " + ", ".join(f"({key})" for key in range(200)))
    pipe.start(source={"exactly.once.support": "requested"})
    pipe.wait_until_equal()
    with pipe.stopped(SOURCE):
        assert pipe.rest.call("DELETE", f"/connectors/{SOURCE}/offsets").status == 200
        pipe.source.sql("DELETE FROM items WHERE id = 2")
    pipe.wait_until_equal()


def disturb(pipe, dice, apply_migration):
    """Calls `apply_migration` with each step's number. Each connector is stopped for a time, and the node is killed twice."""
    stops = dict(zip(dice.sample(range(STEPS - 6), 2), (SOURCE, SINK), strict=True))
    crashes = dice.sample(range(STEPS), 2)
    for step in range(STEPS):
        for at, verb in [(step, "stop"), (step - 6, "resume")]:
            if at in stops:
                print(verb, stops[at])
                assert pipe.rest.put(f"/connectors/{stops[at]}/{verb}").status < 300
        print(apply_migration(step))
        time.sleep(dice.choice([0, 0, 0.1, 0.8]))
        if step in crashes:
            print("kill -9")
            pipe.crash()
