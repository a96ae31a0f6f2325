"""The node's Iceberg catalog: its names, its errors, and that a plain query in DuckDB sees one commit.

`LEVADA_TEST_SEEDS` is the number of slow runs of the seeded test.
"""
import contextlib
import json
import random
import subprocess
import threading
import time
import urllib.parse
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AclBinding, AclBindingFilter
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.exceptions import BadRequestError, NoSuchTableError

from fixtures import admin, connect, levada
from fixtures.changes.configs import FILES, create, pg, source  # noqa: F401
from fixtures.changes.moments import UPSERT, iceberg_sink, run_command
from fixtures.changes.pipeline import cli
from fixtures.seeds import SEEDS, SLOW
from fixtures.stores import iceberg_servers
from fixtures.stores.iceberg_readers import DUCKDB, JAVA, OLDEST_DUCKDB, Warehouse, classpath, duckdb_query
from fixtures.worker.workers import ApacheKafka

MONEY = 2000
AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"


def current_sink(directory: Path, interval_ms: int = 200) -> dict[str, str]:
    return iceberg_sink(Warehouse(str(directory))) | UPSERT | {"iceberg.control.commit.interval-ms": str(interval_ms)}


def open_catalog(node: levada.Daemon, warehouse: str = "current") -> RestCatalog:
    return RestCatalog("test", uri=f"{node.rest_url}/iceberg", warehouse=warehouse)


def listed(catalog: RestCatalog) -> set[tuple[str, ...]]:
    return {table for namespace in catalog.list_namespaces() for table in catalog.list_tables(namespace)}


def ids(catalog: RestCatalog, *table: str) -> list[int]:
    return sorted(catalog.load_table(table).scan().to_arrow()["id"].to_pylist())


def wait_until_complete(node: levada.Daemon, *names: str) -> None:
    for name in names:
        run_command(node, "freshness", name, "--until", "now", "--wait", "100s")


def all_responses(node: levada.Daemon, warehouse: str) -> Iterator[tuple[str, Any]]:
    """The bodies of all routes and of their errors, each with the name of its class in Iceberg's Java library."""
    client = connect.Connect(f"{node.rest_url}/iceberg/v1")

    def call(path: str, status: int = 200, method: str = "GET") -> Any:
        response = client.call(method, path)
        assert response.status == status, response
        return response.body

    config = call(f"/config?warehouse={warehouse}")
    yield "ConfigResponse", config

    base = f"/{config['overrides']['prefix']}/namespaces"
    namespaces = call(base)
    yield "ListNamespacesResponse", namespaces

    for (namespace,) in namespaces["namespaces"]:
        path = f"{base}/{urllib.parse.quote(namespace, safe='')}"
        tables = call(f"{path}/tables")
        yield "GetNamespaceResponse", call(path)
        yield "ListTablesResponse", tables

        for table in tables["identifiers"]:
            yield "LoadTableResponse", call(f"{path}/tables/{urllib.parse.quote(table['name'], safe='')}")

    for path in ("/config?warehouse=missing", f"{base}/missing", f"{base}/public/tables/missing"):
        yield "ErrorResponse", call(path, 404)
    yield "ErrorResponse", call("/config?warehouse=current@yesterday", 400)
    yield "ErrorResponse", call(base, 403, "POST")


def check_against_specification(responses: list[tuple[str, Any]]) -> None:
    """No package has Iceberg's OpenAPI document, so the models of its reference implementation stand in for it."""
    command = [*JAVA, "-cp", classpath("catalog"), levada.PROGRAMS / "iceberg/Responses.java"]
    done = subprocess.run(command, input=json.dumps(responses), capture_output=True, text=True, check=False, timeout=120)
    assert done.stdout.split() == [name for name, _ in responses], done.stderr


class Transfers:
    """Moves money between two tables, beside idle ones. The sum of `moves` counts the transfers."""

    def __init__(self, request: Any, server: Any, tables: int, seed: int, catalog: Warehouse | None = None, reader: str = DUCKDB) -> None:
        self.request, self.server = request, server
        self.reader = reader
        self.dice = random.Random(seed)
        self.pair = [f"t{number}" for number in self.dice.sample(range(tables), 2)]
        self.count = 0

        columns = "(id int PRIMARY KEY, amount int NOT NULL, moves int NOT NULL)"
        server.sql("; ".join(f"CREATE TABLE t{n} {columns}; INSERT INTO t{n} VALUES (1, {MONEY // 2}, 0)" for n in range(tables)))

        self.node = self.asked = request.getfixturevalue("daemons")()
        self.warehouse = self.node.directory / "current"
        sink = iceberg_sink(catalog) | UPSERT | {"iceberg.control.commit.interval-ms": "200"} if catalog else current_sink(self.warehouse)
        create(self.node, shop=source(server), current=sink)
        run_command(self.node, "freshness", "current", "--moment", "--wait", "100s")

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        def write() -> None:
            while not stopped.wait(0.05):
                amount = self.dice.randrange(1, 100)
                updates = (f"UPDATE {table} SET amount = amount + {sign * amount}, moves = moves + 1"
                           for table, sign in zip(self.pair, (1, -1), strict=True))
                self.server.sql(f"BEGIN; {'; '.join(updates)}; COMMIT")
                self.count += 1

        stopped = threading.Event()
        thread = threading.Thread(target=write)
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()

    def read(self, relations: list[str], setup: str = "") -> tuple[int, int]:
        """The money and the number of transfers."""
        query = f"{setup} SELECT a.amount + b.amount AS money, a.moves FROM {relations[0]} a JOIN {relations[1]} b USING (id)"
        (row,) = duckdb_query(Warehouse(""), "", query, self.reader).to_pylist()
        return row["money"], row["moves"]

    def read_catalog(self, setup: str = "") -> int:
        """The number of transfers that a plain join sees, or -1 while the node does not respond."""
        attach = ("DETACH DATABASE IF EXISTS shop;"
                  f"ATTACH 'current' AS shop (TYPE iceberg, ENDPOINT '{self.asked.rest_url}/iceberg', AUTHORIZATION_TYPE 'none');")
        try:
            money, moves = self.read([f"shop.public.{table}" for table in self.pair], attach + setup)
        except AssertionError as error:
            if not any(text in str(error) for text in ("onnect", "503", "ServiceUnavailable")):
                raise
            return -1

        assert money == MONEY, f"after {moves} transfers"
        return moves

    def read_while(self, step: Callable[["Transfers"], None]) -> None:
        """Reads without a pause, until the step has ended and the catalog shows a later transfer."""

        def read() -> None:
            while not has_ended.is_set():
                self.read_catalog()

        # A node ends with the thread that has started it, so the step stays in this one.
        has_ended = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            reader = pool.submit(read)
            try:
                step(self)
            finally:
                has_ended.set()
            reader.result()

        wanted, deadline = self.count, time.monotonic() + 120
        while self.read_catalog() < wanted:
            assert time.monotonic() < deadline, cli(self.asked, "freshness", "current", "--moment")

    def read_in_long_transactions(self) -> None:
        """The second table is first read once it has had later commits."""
        setup = f"BEGIN; FROM shop.public.{self.pair[0]}; SELECT sleep_ms(1000);"
        seen: set[int] = set()
        while len(seen) < 3:
            seen.add(self.read_catalog(setup))
            assert -1 not in seen

    def show_that_paths_fail(self) -> None:
        paths = [f"iceberg_scan('{self.warehouse}/shop/public/{table}')" for table in self.pair]
        deadline = time.monotonic() + 120
        while self.read(paths)[0] == MONEY:
            assert time.monotonic() < deadline, "no read by path was torn"

    def kill(self) -> None:
        time.sleep(self.dice.uniform(0, 1))
        self.node.kill9()
        self.node.start()

    def migrate(self) -> None:
        self.server.sql(f"ALTER TABLE {self.dice.choice(self.pair)} ADD c{self.count} text")

    def write_with_a_client(self) -> None:
        """A plain client copies events to a topic under the source's prefix. Its table must follow, and hold up no moment."""

        def copied() -> int:
            with contextlib.suppress(NoSuchTableError):
                return sum(open_catalog(self.asked).load_table(("shop__app", "copy")).scan().to_arrow()["moves"].to_pylist())
            return 0

        producer = Producer({"bootstrap.servers": self.node.bootstrap})
        admin.create_topic(self.node.bootstrap, "shop.app.copy", 1)
        for event in admin.read_all(self.node.bootstrap, f"shop.public.{self.pair[0]}")[-2:]:
            before = copied()
            producer.produce("shop.app.copy", event.value(), event.key(), headers=event.headers())
            assert producer.flush(60) == 0
            levada.wait_for(lambda before=before: copied() > before, 60, self.node.log_tail)

    def add_tasks(self) -> None:
        run_command(self.node, "connectors", "config", "current", "--set", "tasks.max=3")

    def move_sink(self) -> None:
        """A second worker joins the group, and takes one of the connectors or some of the sink's tasks."""
        worker = self.request.getfixturevalue("workers")(self.node.bootstrap, group=[]).start()
        own_id = worker.rest_url.removeprefix("http://")

        def has_moved() -> bool:
            return any(task["worker_id"] == own_id for task in worker.rest.get("/connectors/current/status").body["tasks"])

        self.add_tasks()
        levada.wait_for(has_moved, 120, "a task of the sink runs on the second worker")
        self.asked = worker


SHORT = [Transfers.kill, Transfers.migrate, Transfers.write_with_a_client, Transfers.add_tasks]
ALL = [*SHORT, Transfers.kill, Transfers.move_sink, Transfers.migrate]


@pytest.mark.parametrize(("tables", "steps", "seed"), [
    pytest.param(6, SHORT, 0, id="short"),
    *(pytest.param(200, ALL, seed, id=f"seed-{seed}", marks=SLOW) for seed in SEEDS),
])
def test_every_sum_balances_in_a_plain_query(request: Any, pg: Any, tables: int, steps: list[Any], seed: int) -> None:  # noqa: F811
    transfers = Transfers(request, pg, tables, seed)
    with transfers.running():
        transfers.show_that_paths_fail()
        for step in steps:
            print(f"{time.strftime('%X')} seed {seed}: {step.__name__}", flush=True)
            transfers.read_while(step)

    # The last commit of an idle database must arrive too.
    levada.wait_for(lambda: transfers.read_catalog() == transfers.count, 60, "the last transfer")


def test_every_sum_balances_if_the_sinks_catalog_has_no_metadata_files(request: Any, pg: Any, scratch: Path) -> None:  # noqa: F811
    with iceberg_servers.servers(scratch) as (in_memory, _):
        transfers = Transfers(request, pg, 2, 0, in_memory)
        with transfers.running():
            transfers.read_in_long_transactions()


@pytest.mark.slow
@pytest.mark.parametrize("has_files", [True, False])
def test_the_oldest_duckdb_reads_the_catalog_and_the_views(request: Any, pg: Any, scratch: Path, has_files: bool) -> None:  # noqa: F811
    with iceberg_servers.servers(scratch) as (in_memory, _):
        transfers = Transfers(request, pg, 2, 0, None if has_files else in_memory, OLDEST_DUCKDB)
        with transfers.running():
            transfers.read_in_long_transactions()
            transfers.read_while(Transfers.migrate)

        create(transfers.node, lake=FILES | {"path": "lake"}, history=iceberg_sink(Warehouse(str(scratch / "history"))))
        wait_until_complete(transfers.node, "shop")
        for sink in ("lake", "history", "current") if has_files else ("lake", "history"):
            views = cli(transfers.node, "pipelines", "sql", "shop", "--sink", sink).stdout
            assert transfers.read(transfers.pair, views) == (MONEY, transfers.count), sink


def test_the_catalog_follows_the_tables_under_their_own_names(daemons: Any, pg: Any) -> None:  # noqa: F811
    odd = ("Mein Schema", "a.b/c+d 注文")
    tables = ["orders", "old", "dropped", '"Misc."', f'"{odd[0]}"."{odd[1]}"']
    pg.sql(f'CREATE SCHEMA "{odd[0]}"; CREATE TABLE unused (id int PRIMARY KEY);'
           + "".join(f"CREATE TABLE {table} (id int PRIMARY KEY); INSERT INTO {table} VALUES (1);" for table in tables))
    node = daemons()
    history = iceberg_sink(Warehouse(str(node.directory / "history"))) | {"iceberg.control.commit.interval-ms": "200"}
    create(node, shop=source(pg), current=current_sink(node.directory / "current"), history=history)
    wait_until_complete(node, "shop")

    catalog = open_catalog(node)
    before = {odd, *(("public", name) for name in ("orders", "old", "dropped", "Misc.", "unused"))}
    assert listed(catalog) == listed(open_catalog(node, "history")) == before
    assert (ids(catalog, *odd), ids(catalog, "public", "unused")) == ([1], [])
    assert ids(catalog, "public", "Misc.") == ids(open_catalog(node, "history"), "public", "Misc.") == [1]
    assert catalog.table_exists("public.orders")

    dropped = connect.Connect(catalog.url("")).call("DELETE", "namespaces/public/tables/orders")
    assert dropped.status == 403 and "write to the database" in dropped.body["error"]["message"]
    with pytest.raises(BadRequestError, match="upsert-mode-enabled"):
        open_catalog(node, "history@now")

    run_command(node, "freshness", "current", "--moment", "--wait", "100s")
    pinned = open_catalog(node, "current@now")
    timestamp = connect.Connect(node.rest_url).get("/v1/connectors/current/moment").body["timestamp"]

    check_against_specification([it for name in ("current", "current@now", "history") for it in all_responses(node, name)])

    uuid = catalog.load_table("public.old").metadata.table_uuid
    pg.sql("""INSERT INTO orders VALUES (2); ALTER TABLE old RENAME TO new; INSERT INTO new VALUES (2); DROP TABLE dropped;
              CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)""")
    after = before - {("public", "old"), ("public", "dropped")} | {("public", "new"), ("public", "later")}
    levada.wait_for(lambda: listed(catalog) == after, 60, lambda: listed(catalog))
    with pytest.raises(NoSuchTableError):
        catalog.load_table("public.old")
    assert catalog.load_table("public.new").metadata.table_uuid == uuid

    # The stored moments need no running sink.
    run_command(node, "connectors", "stop", "current", "--wait")
    node.restart()
    assert ids(catalog, "public", "orders") == ids(open_catalog(node, "history"), "public", "orders") == [1, 2]
    assert ids(pinned, "public", "orders") == ids(open_catalog(node, f"current@{timestamp}"), "public", "orders") == [1]
    with pytest.raises(BadRequestError, match="cannot show this moment"):
        pinned.load_table("public.later")

    # A renamed table keeps its past.
    assert ids(catalog, "public", "new") == [1, 2]
    assert ids(pinned, "public", "new") == [1]


def test_a_sink_without_a_preset_lists_only_its_own_tables(daemons: Any) -> None:
    node = daemons()
    rest = connect.Connect(node.rest_url)
    for name in ("one", "other"):
        sink = Warehouse(str(node.directory / "tables")).sink_keys() | {
            "connector.class": "IcebergSink", "topics": name, "value.converter": connect.JSON, "value.converter.schemas.enable": "false",
            "iceberg.tables.dynamic-enabled": "true", "iceberg.tables.name-template": "app.events.${topic}",
            "iceberg.tables.auto-create-enabled": "true", "iceberg.control.commit.interval-ms": "200"}
        assert rest.call("POST", "/v1/topics", {"name": name}).status == 201
        assert rest.call("POST", f"/v1/topics/{name}/records", {"records": [{"value": '{"id": 1}'}]}).status < 300
        assert rest.create(name, sink).status == 201

    for name in ("other", "one"):
        catalog = open_catalog(node, name)
        levada.wait_for(lambda catalog=catalog: listed(catalog), 60, node.log_tail)
        assert listed(catalog) == {("app__events", name)}
        assert ids(catalog, "app__events", name) == [1]


@pytest.fixture(params=["levada", pytest.param("apache-kafka", marks=pytest.mark.slow)])
def guarded_cluster(request: Any, scratch: Path) -> Iterator[str]:
    """The address of a broker that denies only what its ACLs name."""
    settings = [AUTHORIZER, "allow.everyone.if.no.acl.found=true"]
    if request.param == "levada":
        yield request.getfixturevalue("daemons")(settings).bootstrap
        return

    properties = scratch / "more.properties"
    properties.write_text("\n".join([*settings, ""]))
    kafka = ApacheKafka(scratch / "kafka")
    try:
        kafka.run("start", "broker", PEER_PROPERTIES=str(properties))
        yield kafka.bootstrap
    finally:
        kafka.run("stop")


def test_records_flow_without_a_moment_where_acls_deny_the_cuts(guarded_cluster: str, workers: Any, pg: Any) -> None:  # noqa: F811
    denied = {"hidden": "ALL", "unwritable": "WRITE", "unreadable": "READ"}
    client = admin.client(guarded_cluster)

    def deny() -> None:
        acls = [AclBinding("TOPIC", f"__levada-cuts.{prefix}", "LITERAL", "User:ANONYMOUS", "*", *rule)
                for prefix, operation in denied.items() for rule in (("ALL", "ALLOW"), (operation, "DENY"))]
        for created in client.create_acls(acls).values():
            created.result(60)

    def have_rows(expected: list[int]) -> bool:
        with contextlib.suppress(NoSuchTableError):
            return all(ids(open_catalog(worker, f"{prefix}-tables"), "public", "orders") == expected for prefix in denied)
        return False

    def pins() -> list[Any]:
        return [worker.rest.get(f"/iceberg/v1/config?warehouse={prefix}-tables@now") for prefix in denied]

    def check_flow_without_a_moment(new_id: int) -> None:
        pg.sql(f"INSERT INTO orders VALUES ({new_id})")
        levada.wait_for(lambda: have_rows(list(range(1, new_id + 1))), 120, worker.log_tail)
        levada.wait_for(lambda: all(pin.status == 400 and "With ACLs" in pin.text for pin in pins()), 60, pins)

        for name in (name for prefix in denied for name in (prefix, f"{prefix}-tables")):
            health = worker.rest.get(f"/v1/connectors/{name}/health").body
            assert health["health"] == "HEALTHY", health

    deny()
    pg.sql("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)")
    worker = workers(guarded_cluster, ["exactly.once.source.support=enabled"]).start()
    for prefix in denied:
        sink = current_sink(worker.directory / prefix) | {"topics.regex": f"{prefix}[.].*"}
        assert worker.rest.create(prefix, source(pg, **{"topic.prefix": prefix})).status == 201
        assert worker.rest.create(f"{prefix}-tables", sink).status == 201

    levada.wait_for(lambda: have_rows([1]), 120, worker.log_tail)
    check_flow_without_a_moment(2)

    for deleted in client.delete_acls([AclBindingFilter("TOPIC", None, "ANY", None, None, "ANY", "DENY")]).values():
        deleted.result(60)
    levada.wait_for(lambda: all(pin.status == 200 for pin in pins()), 120, pins)

    # The catalog must not keep its readers at the last moment.
    deny()
    check_flow_without_a_moment(3)
    wait_until_complete(worker, *(f"{prefix}-tables" for prefix in denied))
