"""No row that a row filter rejects leaves its source, and every other row arrives (invariant 16).

`LEVADA_TEST_SEED` is the first seed, and `LEVADA_TEST_SEEDS` their number.
"""
import contextlib
import json
import random
import re
import sqlite3
import subprocess
import uuid

import duckdb
import pytest

from fixtures import connect, levada
from fixtures.changes.change_files import eventually
from fixtures.changes.configs import database, pg, source  # noqa: F401
from fixtures.changes.pipeline import cli
from fixtures.changes.view_oracle import Lake
from fixtures.databases import postgres
from fixtures.seeds import SEEDS
from fixtures.worker.health import expect_health, problems, run_remedy

SLOW = pytest.mark.slow
SECRET = "s3cr3t"
RULE = {"row.filter.open.tables": "copy[.]bills", "row.filter.open.keep": "tenant <> 42"}
BILLS = "CREATE TABLE copy.bills (id int PRIMARY KEY, tenant int, note text, amount int)"
postgres_first = pytest.mark.parametrize("database", ["postgres", pytest.param("mariadb", marks=SLOW)], indirect=True)


def is_postgres(server):
    return isinstance(server, postgres.Server)


def run(node, *words):
    done = cli(node, *words)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def events(node, *topics):
    """The values of the records so far, without tombstones."""
    done = cli(node, "consume", *topics, "--values-as", "readable", "--format", "%v\\n")
    values = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]
    return [value.get("payload", value) for value in values]


def rename(server, table, old, new):
    server.sql(f"ALTER TABLE copy.{table} RENAME COLUMN {old} TO {new}")


# Values that collations, padding and quoting treat differently.
WORDS = ["eu", "EU", "Eu ", "eu  ", " eu", "é", "É", "e", "", " ", "ß", "ss", "it's", "a\\b", "%", "k", "\u212a", "İ", "i"]
UUIDS = [str(uuid.UUID(int=0xABCDEF << shift)) for shift in (0, 40, 100)]
LABELS = ["eu", "us", "it's"]
COMMON_TYPES = {"smallint": [-32768, -1, 0, 1, 32767], "bigint": [-2**63, -1, 0, 42, 2**63 - 1], "boolean": [True, False],
                "text": WORDS, "char(6)": WORDS, "varchar(6)": WORDS}
POSTGRES_TYPES = COMMON_TYPES | {"uuid": UUIDS, "copy.region": LABELS, "copy.code": WORDS, "citext": WORDS}
MYSQL_TYPES = COMMON_TYPES | {
    "bigint unsigned": [0, 1, 2**63, 2**64 - 1], "mediumint": [-2**23, -1, 0, 2**23 - 1], "tinyint unsigned": [0, 128, 255],
    "enum('eu', 'us', 'it''s')": LABELS, "varchar(6) COLLATE utf8mb4_bin": WORDS, "varchar(6) CHARACTER SET utf16": WORDS,
    "varchar(6) CHARACTER SET latin1": WORDS[:-4],
}


def literal(value):
    return "'" + value.replace("'", "''") + "'" if isinstance(value, str) else str(value)


class RandomTerm:
    """A term on a column of one type, and what the manual says that it keeps."""

    def __init__(self, dice, server, column, kind, values):
        self.column = column
        self.kind = kind
        self.values = values
        self.is_negated = dice.random() < 0.6
        self.is_caseless = self.is_negated and values[0] == "eu" and values is not LABELS and (
            kind == "citext" or not (is_postgres(server) or "_bin" in kind))

        candidates = [value for value in values if not self.is_caseless or value.isascii()]
        self.listed = dice.sample(candidates, min(dice.choice([0, 1, 1, 2, 3]), len(candidates) - 1))
        self.keeps_null = dice.random() < 0.3 if self.listed else not self.is_negated

    def text(self):
        if not self.listed:
            return f"{self.column} IS {'NOT ' * self.is_negated}NULL"
        listed = [value.upper() if self.kind == "uuid" else value for value in self.listed]
        term = f"{self.column} {'NOT ' * self.is_negated}IN ({', '.join(map(literal, listed))})"
        return f"({term} OR {self.column} IS NULL)" if self.keeps_null else term

    def keeps(self, value):
        def compared(text):
            if self.is_caseless:
                return text.rstrip(" ").encode().lower()
            return text.rstrip(" ") if self.kind == "char(6)" else text

        if value is None:
            return self.keeps_null
        return (compared(value) in map(compared, self.listed)) != self.is_negated


@pytest.mark.parametrize("seed", SEEDS)
def test_random_values_get_the_same_verdict_from_sql_and_from_the_stream(daemons, database, seed):  # noqa: F811
    def cell(value):
        if value is None:
            return "NULL"
        if isinstance(value, str) and not is_postgres(database):
            return f"_utf8mb4 X'{value.encode().hex()}'"
        return literal(value)

    def insert(first):
        def row(number, values):
            return f"({first + number}, {', '.join(map(cell, values))})"

        for table, (_, rows) in tables.items():
            database.sql(f"INSERT INTO copy.{table} VALUES {', '.join(row(*numbered) for numbered in enumerate(rows))}")

    def sent():
        found = {table: set() for table in tables}
        for event in events(node, *(f"shop.copy.{table}" for table in tables)):
            found[event["source"]["table"]].add((event["op"], (event["after"] or event["before"])["id"]))
        return found

    def expected(*phases):
        def kept(terms, rows):
            return [number for number, row in enumerate(rows) if all(term.keeps(value) for term, value in zip(terms, row, strict=True))]

        return {table: {(op, first + number) for op, first in phases for number in kept(*tables[table])} for table in tables}

    dice = random.Random(seed)
    types = POSTGRES_TYPES if is_postgres(database) else MYSQL_TYPES
    if is_postgres(database):
        database.sql("CREATE EXTENSION citext; CREATE TYPE copy.region AS ENUM ('eu', 'us', 'it''s'); CREATE DOMAIN copy.code AS varchar(6)")
    elif "MariaDB" in database.sql("SELECT version()"):
        types = types | {"uuid": UUIDS}

    # The first row of each table passes, so that each has a topic.
    tables, keys = {}, {}
    for number, first in enumerate(types):
        terms = [RandomTerm(dice, database, column, kind, types[kind]) for column, kind in [("a", first), ("b", dice.choice(list(types)))]]
        if not all(any(map(term.keeps, [None, *term.values])) for term in terms):
            continue
        passing = [next(filter(term.keeps, [*term.values, None])) for term in terms]
        rows = [passing, *([value, passing[1]] for value in [None, *terms[0].values]), *([passing[0], value] for value in [None, *terms[1].values])]

        charset = "" if is_postgres(database) else "CHARACTER SET utf8mb4"
        database.sql(f"CREATE TABLE copy.t{number} (id int PRIMARY KEY, a {terms[0].kind}, b {terms[1].kind}) {charset}")
        tables[f"t{number}"] = (terms, rows)
        keys |= {f"row.filter.f{number}.tables": f"copy.t{number}", f"row.filter.f{number}.keep": " AND ".join(term.text() for term in terms)}

    insert(0)
    node = daemons()
    worker = connect.Connect(node.rest_url)
    response = worker.create("shop", source(database, **keys, **{"column.exclude.list": ".*[.]b", "value.converter": "JsonConverter"}))
    assert response.status == 201, response
    eventually(sent, expected(("r", 0)), worker)

    insert(1000)
    for table in tables:
        database.sql(f"DELETE FROM copy.{table} WHERE id >= 1000")
    eventually(sent, expected(("r", 0), ("c", 1000), ("d", 1000)), worker)


class Shop:
    """A filtered table that feeds files and a mirror. Only rejected rows have the secret, also in their earlier versions."""

    def __init__(self, node, server):
        self.server = server
        self.table = "bills"
        self.column = "tenant"
        self.rows = {}
        server.sql(BILLS)
        if is_postgres(server):
            server.sql("ALTER TABLE copy.bills ADD body text; ALTER TABLE copy.bills ALTER body SET STORAGE EXTERNAL")
        else:
            server.sql("ALTER TABLE copy.bills ADD body text")
        for number in range(1, 9):
            self.insert(number, [1, 42, None, 2][number % 4])

        keys = {} if is_postgres(server) else {"include.query": "true"}
        self.lake = Lake(node, server, **RULE, **keys)
        url = f"postgres://postgres@127.0.0.1:{server.port}/postgres" if is_postgres(server) else f"mysql://root@127.0.0.1:{server.port}/copy"
        run(node, "mirror", url, "--to", f"sqlite:{node.directory}/copy.db", "--name", "copy", "--wait", "--keep-rows", *RULE.values())

    def note(self, tenant):
        return "open" if tenant not in (42, None) else SECRET

    def insert(self, number, tenant):
        self.server.sql(f"INSERT INTO copy.{self.table} (id, {self.column}, note, amount, body) "
                        f"VALUES ({number}, {tenant or 'NULL'}, '{self.note(tenant)}', 0, repeat('x', 4000))")
        self.rows[number] = tenant

    def change_rows(self, dice):
        for _ in range(8):
            number = dice.randrange(1, 14)
            tenant = dice.choice([1, 2, 42, None])
            if number not in self.rows:
                self.insert(number, tenant)
            elif dice.random() < 0.2:
                self.server.sql(f"DELETE FROM copy.{self.table} WHERE id = {number}")
                del self.rows[number]
            else:
                self.server.sql(f"UPDATE copy.{self.table} SET {self.column} = {tenant or 'NULL'}, note = '{self.note(tenant)}', "
                                f"amount = amount + 1 WHERE id = {number}")
                self.rows[number] = tenant

    def migrate(self, dice, step):
        kind = dice.choice(["column", "table", "add", "type"]) if step else "column"
        if kind == "column":
            rename(self.server, self.table, self.column, f"owner{step}")
            self.column = f"owner{step}"
        elif kind == "table":
            self.server.sql(f"ALTER TABLE copy.{self.table} RENAME TO {'' if is_postgres(self.server) else 'copy.'}invoices{step}")
            self.table = f"invoices{step}"
        elif kind == "add":
            self.server.sql(f"ALTER TABLE copy.{self.table} ADD extra{step} int{'' if is_postgres(self.server) else ' FIRST'}")
        else:
            self.server.sql(f"ALTER TABLE copy.{self.table} {f'ALTER {self.column} TYPE' if is_postgres(self.server) else f'MODIFY {self.column}'} bigint")

    def check(self):
        def mirrored():
            with contextlib.closing(sqlite3.connect(self.lake.node.directory / "copy.db")) as target, contextlib.suppress(sqlite3.OperationalError):
                names = [name for (name,) in target.execute("SELECT name FROM sqlite_master") if name.endswith(self.table)]
                return names and target.execute(query.format(names[0])).fetchall()

        query = f"SELECT id, {self.column}, length(body) FROM {{}} ORDER BY id"
        kept = [(number, tenant, 4000) for number, tenant in sorted(self.rows.items()) if tenant not in (42, None)]
        self.lake.wait()
        with self.lake.reader() as sql:
            assert sql.sql(query.format(self.table)).fetchall() == kept
        eventually(mirrored, kept, self.lake.rest)


def leaks(lake, *reports):
    """The places in the topics, the files, the log and the reports that have the secret."""
    def everything():
        for path in lake.node.directory.rglob("*"):
            with contextlib.suppress(FileNotFoundError, IsADirectoryError):
                yield path, path.read_bytes()
        for path in lake.node.directory.rglob("*.parquet"):
            with contextlib.suppress(duckdb.IOException):
                yield path, duckdb.read_parquet(str(path)).to_arrow_table().to_string(preview_cols=1000).encode()

        # Batches may be compressed.
        topics = [topic for name in names for topic in lake.rest.get(f"/connectors/{name}/topics").body[name]["topics"]]
        yield "topics", lake.run("consume", *set(topics), "--keys-as", "readable", "--values-as", "readable", "--format", "%k %v %h\\n").encode()
        yield "reports", " ".join([lake.why(), *reports]).encode()
        for name in names:
            for route in (f"/connectors/{name}/offsets", f"/connectors/{name}/status", f"/v1/connectors/{name}/health"):
                yield route, lake.rest.get(route).text.encode()

    names = lake.rest.get("/connectors").body
    found = [(name, re.search(SECRET.encode(), data)) for name, data in everything()]
    return [(name, hit.string[max(hit.start() - 200, 0):hit.end() + 50]) for name, hit in found if hit]


@postgres_first
@pytest.mark.parametrize("rounds", [1, pytest.param(4, marks=SLOW)])
@pytest.mark.parametrize("seed", SEEDS)
def test_no_rejected_row_is_found_after_crossings_migrations_a_backlog_and_kills(daemons, database, seed, rounds):  # noqa: F811
    dice = random.Random(seed)
    node = daemons()
    shop = Shop(node, database)
    shop.change_rows(dice)
    shop.check()

    for step in range(rounds):
        shop.change_rows(dice)
        node.kill9()
        shop.change_rows(dice)
        shop.migrate(dice, step)
        shop.change_rows(dice)
        node.start()
        shop.change_rows(dice)
        shop.check()

    reports = [run(node, "verify", sink, "--show-values") for sink in ("lake", "copy-sink")]
    assert leaks(shop.lake, *reports) == []


def ids(lake, table="bills"):
    lake.wait()
    with lake.reader() as sql:
        return [number for (number,) in sql.sql(f"SELECT id FROM {table} ORDER BY id").fetchall()]


def bills(daemons, server, *statements, **keys):
    for statement in (BILLS, *statements, f"INSERT INTO copy.bills VALUES (1, 1, 'open', 0), (2, 42, '{SECRET}', 0), (3, 3, 'open', 0)"):
        server.sql(statement)
    lake = Lake(daemons(), server, **RULE | keys)
    assert ids(lake) == [1, 3]
    return lake


def stop_of(lake, table, words):
    def find():
        return [one for one in problems(lake.rest, "shop", "table_stopped") if f"{table} is stopped" in str(one) and words in str(one)]

    levada.wait_for(find, 90, lake.why)
    return find()[0]


def resumed(lake, expected, table="bills"):
    eventually(lambda: problems(lake.rest, "shop", "table_stopped"), [], lake.rest)
    eventually(lambda: ids(lake, table), expected, lake.rest)
    expect_health(lake.rest, "shop", "HEALTHY")


def configure(lake, keys):
    return lake.rest.call("PATCH", "/connectors/shop/config", keys)


@pytest.mark.parametrize("database", ["postgres", "mariadb"], indirect=True)
def test_a_save_is_rejected_if_its_filter_would_hide_nothing_or_stop_a_table(daemons, database):  # noqa: F811
    database.sql(BILLS)
    database.sql("CREATE TABLE copy.other (id int PRIMARY KEY, price decimal(5, 2), twice int GENERATED ALWAYS AS (id * 2) STORED)")
    worker = connect.Connect(daemons().rest_url)
    tables, keep = RULE

    for keys, words in [
        (RULE | {tables: "copy.bils"}, "the nearest name is copy.bills"),
        (RULE | {keep: "tennant <> 42"}, "it has no column tennant"),
        (RULE | {keep: "tenant <> '42'"}, "cannot have the value '42'"),
        (RULE | {keep: "tenant <> 99999999999"}, "cannot have the value 99999999999"),
        (RULE | {keep: "tenant > 42"}, "expected an operator"),
        ({tables: "copy.other", keep: "price = 1"}, "is not an integer"),
        ({tables: "copy.other", keep: "twice = 2"}, "is generated"),
        ({tables: "copy.bills"}, "needs its condition"),
        ({"row.filters.open.tables": "copy.bills", "row.filters.open.keep": "tenant <> 42"}, "hides nothing"),
    ]:
        response = worker.create("shop", source(database, **keys))
        assert response.status == 400 and words in response.text, (keys, response)

    future = RULE | {tables: "copy.later", "masking.future.list": "copy.later"}
    assert worker.create("shop", source(database, **future), initial_state="STOPPED").status == 201


@pytest.mark.parametrize("database", [pytest.param("postgres", marks=SLOW), "mariadb"], indirect=True)
def test_a_table_stops_until_the_column_that_took_its_filters_name_is_confirmed(daemons, database):  # noqa: F811
    lake = bills(daemons, database)

    database.sql("ALTER TABLE copy.bills DROP tenant")
    stop_of(lake, "bills", "it has no column tenant")
    database.sql("ALTER TABLE copy.bills ADD tenant int DEFAULT 0")
    database.sql(f"INSERT INTO copy.bills (id, note) VALUES (4, '{SECRET}'), (5, 'open')")
    stop = stop_of(lake, "bills", "is not the one that row filter open has tested")

    database.sql("UPDATE copy.bills SET tenant = 42 WHERE id IN (2, 4)")
    run_remedy(lake.node, stop, 0)
    resumed(lake, [1, 3, 5])
    database.sql("INSERT INTO copy.bills (id, note) VALUES (6, 'open')")
    assert ids(lake) == [1, 3, 5, 6]
    assert leaks(lake) == []


@SLOW
def test_a_table_stops_while_an_enum_lacks_the_label_of_its_filter(daemons, database):  # noqa: F811
    def relabel(old, new):
        if is_postgres(database):
            database.sql(f"ALTER TYPE copy.kind RENAME VALUE '{old}' TO '{new}'")
        else:
            database.sql(f"DELETE FROM copy.bills WHERE kind = '{old}'")
            database.sql(f"ALTER TABLE copy.bills MODIFY kind enum('open', '{new}')")

    kind = "enum('open', 'private')"
    if is_postgres(database):
        database.sql(f"CREATE TYPE copy.kind AS {kind}")
    database.sql(f"CREATE TABLE copy.bills (id int PRIMARY KEY, kind {'copy.kind' if is_postgres(database) else kind}, note text)")
    database.sql(f"INSERT INTO copy.bills VALUES (1, 'open', ''), (2, 'private', '{SECRET}')")
    lake = Lake(daemons(), database, **RULE | {"row.filter.open.keep": "kind <> 'private'"})
    assert ids(lake) == [1]

    relabel("private", "internal")
    database.sql(f"INSERT INTO copy.bills VALUES (3, 'internal', '{SECRET}'), (4, 'open', '')")
    stop_of(lake, "bills", "has no enum label 'private'")

    assert configure(lake, {"row.filter.open.keep": "kind <> 'internal'"}).status == 200
    resumed(lake, [1, 4])
    assert leaks(lake) == []


@SLOW
def test_an_unfiltered_copy_is_left_out_until_a_filter_covers_it(daemons, database):  # noqa: F811
    lake = bills(daemons, database)

    database.sql(BILLS.replace("bills", "bills_backup"))
    database.sql("INSERT INTO copy.bills_backup SELECT * FROM copy.bills")
    stop_of(lake, "bills_backup", "add it to row.filter.open.tables")

    assert configure(lake, {"row.filter.open.tables": "copy[.]bills.*"}).status == 200
    resumed(lake, [1, 3], "bills_backup")
    assert leaks(lake) == []


def test_previews_and_saves_know_the_former_names_of_a_filtered_table(daemons, pg):  # noqa: F811
    pg.sql("CREATE SCHEMA copy")
    lake = bills(daemons, pg)
    pg.sql("ALTER TABLE copy.bills RENAME tenant TO owner; ALTER TABLE copy.bills RENAME TO invoices")

    config = lake.rest.get("/connectors/shop/config").body
    preview = lake.rest.call("POST", "/v1/preview", {"name": "shop", "config": config}).text
    assert "shop.copy.invoices" in preview, preview
    assert SECRET not in preview

    response = configure(lake, {"row.filter.open.keep": "tenant NOT IN (3, 42)"})
    assert response.status == 200, response


@SLOW
def test_a_table_stops_until_its_owner_restores_the_identity(daemons, pg):  # noqa: F811
    pg.sql("CREATE SCHEMA copy")
    lake = bills(daemons, pg, "CREATE UNIQUE INDEX by_id ON copy.bills (id)")
    assert pg.sql("SELECT relreplident FROM pg_class WHERE relname = 'bills'") == "f"

    pg.sql("ALTER TABLE copy.bills REPLICA IDENTITY USING INDEX by_id")
    pg.sql(f"UPDATE copy.bills SET tenant = 42, note = '{SECRET}' WHERE id = 1; DELETE FROM copy.bills WHERE id = 2")
    stop = stop_of(lake, "bills", "its replica identity lacks tenant")

    pg.sql(stop["diagnostic"]["remedies"][0]["action"]["sql"])
    resumed(lake, [3])
    assert leaks(lake) == []


@SLOW
def test_a_change_of_a_partition_without_old_values_is_repaired(daemons, pg):  # noqa: F811
    pg.sql(f"""CREATE SCHEMA copy; {BILLS} PARTITION BY RANGE (id); CREATE TABLE copy.low PARTITION OF copy.bills FOR VALUES FROM (0) TO (10);
               INSERT INTO copy.bills VALUES (1, NULL, 'open', 0)""")
    keys = {"row.filter.open.keep": "(tenant <> 42 OR tenant IS NULL)", "publish.via.partition.root": "true"}
    lake = Lake(daemons(), pg, **RULE | keys)
    assert ids(lake) == [1]

    # The server sends the old rows of this partition as whole ones, with a null for the tenant.
    pg.sql(f"""CREATE TABLE copy.high PARTITION OF copy.bills FOR VALUES FROM (10) TO (100000);
               INSERT INTO copy.bills VALUES (73313, 42, '{SECRET}', 0), (12, 1, 'open', 0), (13, 1, 'open', 0);
               DELETE FROM copy.bills WHERE id IN (73313, 12)""")
    eventually(lambda: ids(lake), [1, 13], lake.rest)
    assert "73313" not in lake.run("consume", "shop.copy.bills", "--keys-as", "readable", "--format", "%k\\n")
    assert pg.sql("SELECT relreplident FROM pg_class WHERE relname = 'high'") == "f"

    # The server has not announced the raised partition again, which must not drop the changes of the other one.
    pg.sql("UPDATE copy.bills SET amount = 5 WHERE id = 1")
    lake.wait()
    assert [event["after"]["amount"] for event in events(lake.node, "shop.copy.bills") if event["op"] == "u"] == [5]


@SLOW
@pytest.mark.parametrize("version", [18, 19])
def test_an_identity_is_raised_only_under_the_trigger_that_keeps_updates_working(daemons, tmp_path, version):
    with postgres.temporary_server(programs=postgres.programs_of(version)) as server:
        server.sql(f"CREATE SCHEMA copy; {BILLS}; INSERT INTO copy.bills VALUES (1, 1, 'open', 0), (2, 42, '{SECRET}', 0)")
        node = daemons()
        response = connect.Connect(node.rest_url).create("shop", source(server, **RULE))
        assert response.status == 400 and "levada prepare --event-trigger" in response.text, response

        (tmp_path / "shop.json").write_text(json.dumps({"name": "shop", "config": source(server, **RULE)}))
        command = [levada.BINARY, "prepare", tmp_path / "shop.json", "--event-trigger"]
        server.sql(subprocess.run(command, capture_output=True, text=True, check=True).stdout)
        lake = Lake(node, server, **RULE)
        assert ids(lake) == [1]

        server.sql("ALTER TABLE copy.bills ADD twice int GENERATED ALWAYS AS (amount * 2) VIRTUAL")
        server.sql("UPDATE copy.bills SET amount = 1; INSERT INTO copy.bills VALUES (3, 3, 'open', 0)")
        stop_of(lake, "bills", "would fail under REPLICA IDENTITY FULL")

        server.sql("ALTER TABLE copy.bills DROP twice")
        resumed(lake, [1, 3])
        assert leaks(lake) == []


@postgres_first
def test_an_edit_says_which_rows_go_and_which_come(daemons, database):  # noqa: F811
    def edit(condition, *flags):
        return cli(lake.node, "pipelines", "edit", "shop", "--keep-rows", "copy[.]bills", condition, *flags)

    lake = bills(daemons, database)

    plan = edit("tenant NOT IN (3, 42)", "--dry-run").stdout
    assert "the rows that fail tenant NOT IN (3, 42) are no longer sent" in plan and "STAY" in plan and "sink lake" in plan, plan
    assert edit("tenant NOT IN (3, 42)").returncode == 0
    eventually(lambda: ids(lake), [1], lake.rest)

    # A later sink starts after the records of row 3.
    lake.add("later", lake.sinks["lake"] | {"path": "later"})
    lake.wait()
    assert duckdb.sql(f"SELECT DISTINCT id FROM '{lake.node.directory}/later/*/*.parquet' WHERE id IS NOT NULL").fetchall() == [(1,)]

    unconfirmed = edit("all")
    assert unconfirmed.returncode != 0 and "the rows that fail tenant NOT IN (3, 42) are sent" in unconfirmed.stdout + unconfirmed.stderr
    assert edit("all", "--yes").returncode == 0
    eventually(lambda: ids(lake), [1, 2, 3], lake.rest)


@SLOW
@pytest.mark.parametrize("keeps_topic", [True, False], ids=["kept", "moved"])
def test_a_later_sink_skips_the_old_records_of_a_renamed_table(daemons, database, keeps_topic):  # noqa: F811
    lake = bills(daemons, database)
    database.sql(f"ALTER TABLE copy.bills RENAME TO {'' if is_postgres(database) else 'copy.'}invoices")
    database.sql("UPDATE copy.invoices SET amount = 1")
    assert ids(lake, "invoices") == [1, 3]

    if not keeps_topic:
        lake.run("resync", "shop", "copy.invoices")
        assert ids(lake, "invoices") == [1, 3]
    assert (lake.node.directory / "lake/shop.copy.invoices").exists() != keeps_topic

    assert configure(lake, {"row.filter.open.keep": "tenant NOT IN (3, 42)"}).status == 200
    eventually(lambda: ids(lake, "invoices"), [1], lake.rest)

    lake.add("later", lake.sinks["lake"] | {"path": "later"})
    lake.wait()
    assert duckdb.sql(f"SELECT DISTINCT id FROM '{lake.node.directory}/later/*/*.parquet' WHERE id IS NOT NULL").fetchall() == [(1,)]


@SLOW
def test_a_mirror_loses_and_gains_rows_with_its_filter(daemons, database):  # noqa: F811
    def edit(condition):
        run(node, "mirror", "edit", "copy", "--keep-rows", "copy[.]bills", condition, "--yes")

    def tenants():
        with contextlib.closing(sqlite3.connect(node.directory / "copy.db")) as target:
            (table,) = [name for (name,) in target.execute("SELECT name FROM sqlite_master WHERE type = 'table'") if name.endswith("bills")]
            return {tenant for (tenant,) in target.execute(f"SELECT tenant FROM {table}")}

    node = daemons()
    rest = Shop(node, database).lake.rest
    assert "copy[.]bills: tenant <> 42" in run(node, "mirror", "show", "copy")

    edit("tenant = 1")
    eventually(tenants, {1}, rest)
    edit("all")
    eventually(tenants, {1, 2, 42, None}, rest)
    run(node, "verify", "copy-sink")


@SLOW
def test_a_source_without_a_preset_reports_the_rows_that_its_consumers_keep(daemons, database):  # noqa: F811
    database.sql(BILLS)
    database.sql("INSERT INTO copy.bills VALUES (1, 1, 'open', 0), (2, 42, 'open', 0)")
    node = daemons()
    worker = connect.Connect(node.rest_url)
    keys = {key: value for key, value in source(database).items() if key != "preset"}
    assert worker.create("shop", keys | ({} if is_postgres(database) else {"database.server.id": "7"})).status == 201
    sink = {"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "topics": "shop.copy.bills", "connection.url": "jdbc:sqlite:sql.db",
            "insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true", "schema.evolution": "basic",
            "collection.name.format": "bills"}
    assert worker.create("sql", sink).status == 201

    def copied():
        with contextlib.closing(sqlite3.connect(node.directory / "sql.db")) as target, contextlib.suppress(sqlite3.OperationalError):
            return target.execute("SELECT id FROM bills ORDER BY id").fetchall()

    eventually(copied, [(1,), (2,)], worker)
    assert worker.call("PATCH", "/connectors/shop/config", RULE).status == 200
    levada.wait_for(lambda: problems(worker, "shop", "filtered_rows_kept"), 90, lambda: cli(node, "why").stdout)

    run_remedy(node, problems(worker, "shop", "filtered_rows_kept")[0], 0)
    eventually(copied, [(1,)], worker)
    expect_health(worker, "shop", "HEALTHY")


@SLOW
@pytest.mark.parametrize("database", ["mariadb"], indirect=True)
def test_a_cascade_reveals_no_key_of_a_rejected_row(daemons, database):  # noqa: F811
    database.sql("""CREATE TABLE copy.parents (id int PRIMARY KEY); INSERT INTO copy.parents VALUES (1), (2);
                    CREATE TABLE copy.bills (id varchar(9) PRIMARY KEY, tenant int, parent int,
                                             FOREIGN KEY (parent) REFERENCES copy.parents (id) ON DELETE CASCADE)""")
    database.sql(f"INSERT INTO copy.bills VALUES ('a', 1, 1), ('b', 1, 2), ('{SECRET}', 42, 1)")
    lake = Lake(daemons(), database, **RULE)
    assert ids(lake) == ["a", "b"]

    database.sql("DELETE FROM copy.parents WHERE id = 1")
    eventually(lambda: ids(lake), ["b"], lake.rest)
    assert leaks(lake) == []


@SLOW
def test_a_cutover_reports_a_filtered_table_as_incomplete(daemons, pg):  # noqa: F811
    pg.sql(f"CREATE SCHEMA copy; {BILLS}")
    pg.sql("CREATE DATABASE target")
    node = daemons()
    url = f"postgres://postgres@127.0.0.1:{pg.port}"
    run(node, "mirror", f"{url}/postgres", "--to", f"{url}/target", "--name", "copy", "--wait", "--keep-rows", *RULE.values())

    done = cli(node, "cutover", "copy", "--check")
    assert done.returncode != 0 and "a row filter omits some of its rows" in done.stdout + done.stderr, done


@SLOW
def test_a_table_that_a_scan_has_stopped_sends_no_further_change(daemons, pg):  # noqa: F811
    def sent(table):
        return [event["after"]["id"] for event in events(node, f"shop.copy.{table}")]

    pg.sql("""CREATE SCHEMA copy; CREATE TYPE copy.kind AS ENUM ('open', 'private'); CREATE TABLE copy.marks (id int PRIMARY KEY);
              CREATE TABLE copy.bills (id int PRIMARY KEY, kind copy.kind); INSERT INTO copy.bills VALUES (1, 'open')""")
    node = daemons()
    worker = connect.Connect(node.rest_url)
    keys = {key: value for key, value in source(pg).items() if key != "preset"}
    assert worker.create("shop", keys | RULE | {"row.filter.open.keep": "kind <> 'private'", "value.converter": "JsonConverter"}).status == 201
    eventually(lambda: sent("bills"), [1], worker)
    pg.sql("INSERT INTO copy.bills VALUES (2, 'open')")
    eventually(lambda: sent("bills"), [1, 2], worker)

    renames = [("open", "x"), ("private", "open"), ("x", "private")]
    pg.sql("; ".join(f"ALTER TYPE copy.kind RENAME VALUE '{old}' TO '{new}'" for old, new in renames))
    levada.wait_for(lambda: problems(worker, "shop", "table_stopped"), 90, lambda: cli(node, "why").stdout)

    pg.sql("INSERT INTO copy.bills VALUES (3, 'open'); INSERT INTO copy.marks VALUES (1)")
    eventually(lambda: sent("marks"), [1], worker)
    assert sent("bills") == [1, 2]


@SLOW
@pytest.mark.parametrize(("rule", "sent"), [
    # The server tests the cheaper condition first.
    (RULE | {"row.filter.open.keep": "tenant NOT IN (42, 43, 44, 45, 46, 47, 48, 49)"}, [1]),
    ({"column.mask.with.3.chars": "copy.bills.note"}, [1, 2]),
    ({"column.exclude.list": "copy.bills.note"}, [1, 2]),
], ids=["filter", "mask", "exclusion"])
def test_the_error_of_a_signals_condition_quotes_no_hidden_value(daemons, pg, rule, sent):  # noqa: F811
    pg.sql(f"CREATE SCHEMA copy; {BILLS}; INSERT INTO copy.bills VALUES (1, 1, '7', 0), (2, 42, '{SECRET}', 0)")

    lake = Lake(daemons(), pg, **rule)
    assert ids(lake) == sent

    condition = {"data-collection": "copy.bills", "filter": "note::int > 0"}
    signal = {"data-collections": ["copy.bills"], "additional-conditions": [condition]}
    assert lake.rest.call("POST", "/v1/connectors/shop/snapshot", signal).status == 202
    levada.wait_for(lambda: "22P02" in lake.node.log_tail(), 60, lake.why)
    assert leaks(lake) == []
