"""The Iceberg sink against the reference REST catalog and an S3 server: commits whose outcome is hidden, other writers, and
authentication. A proxy injects the faults and checks the credentials."""
import base64
import contextlib
import dataclasses
import itertools
import json
import pathlib
import random
import re
import shutil
import threading
import time
import urllib.parse

import pytest
from pyiceberg.exceptions import CommitFailedException

from fixtures import admin, certificates, levada
from fixtures.stores import iceberg_readers, iceberg_servers
from fixtures.stores.iceberg_readers import Warehouse, with_duckdb, with_java, with_pyiceberg
from fixtures.stores.iceberg_servers import BUCKET, Response, proxy
from fixtures.stores.iceberg_sink import LAST_100_SNAPSHOTS, UPSERT, Sink

SECRET = "hush-7f3a"


@pytest.fixture(scope="module")
def warehouses(tmp_path_factory):
    with iceberg_servers.servers(tmp_path_factory.mktemp("iceberg")) as both:
        yield both


@pytest.fixture
def local(warehouses):
    return warehouses[0]


@pytest.fixture
def on_s3(warehouses):
    return warehouses[1]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    node = levada.Daemon(tmp_path_factory.mktemp("levada"), ["group.initial.rebalance.delay.ms=0", "offset.flush.interval.ms=200"]).start()
    yield node
    assert node.stop() == 0, node.log_tail()
    assert SECRET not in node.log_path.read_text()


@pytest.fixture
def sinks(node, unique):
    created = []

    def create(warehouse, **options):
        created.append(Sink(node, unique("rows"), warehouse, **options))
        return created[-1]

    yield create
    for sink in created:
        sink.worker.delete(sink.name)


def rows(ids, version=0):
    return [{"id": number, "name": f"row {number} version {version}"} for number in ids]


class Model:
    """Random upserts and deletes, and the rows that they leave."""

    def __init__(self):
        self.chance, self.versions, self.latest = random.Random(3), itertools.count(), {}

    def changes(self):
        written, deleted = rows(self.chance.sample(range(60), 20), next(self.versions)), self.chance.sample(range(60), 5)
        self.latest.update({row["id"]: row for row in written})
        self.latest = {number: row for number, row in self.latest.items() if number not in deleted}
        return written + [{"id": number} for number in deleted]

    def rows(self):
        return list(self.latest.values())


class Faults:
    """Every other commit meets the next of the faults."""

    def __init__(self):
        self.lock, self.delayed = threading.Lock(), None
        faults = [self.applied_but_500, self.applied_but_closed, self.applied_but_a_page, self.resent, self.lost, self.conflict, self.late, self.throttled]
        self.remaining = [step for fault in faults for step in (fault, None)]

    def __call__(self, request):
        if not request.is_commit:
            return request.forward()
        with self.lock:
            if self.delayed:
                self.delayed.forward()
                self.delayed = None
            fault = self.remaining.pop(0) if self.remaining else None
            return fault(request) if fault else request.forward()

    def applied_but_500(self, request):
        request.forward()
        return Response.error(500, "CommitStateUnknownException", "injected")

    def applied_but_closed(self, request):
        request.forward()

    def applied_but_a_page(self, request):
        request.forward()
        return Response(200, b"<html>Sign in</html>")

    def resent(self, request):
        request.forward()
        return request.forward()

    def lost(self, _):
        return Response(503)

    def conflict(self, _):
        return Response.error(409, "CommitFailedException", "injected")

    def late(self, request):
        """It is applied after the sink has looked for it, just before the next commit."""
        self.delayed = request
        return Response(504)

    def throttled(self, _):
        return Response(429)


@pytest.mark.parametrize(("mode", "partitions"), [("append", 1), ("upsert", 2)])
def test_no_fault_of_a_commit_loses_or_duplicates_a_row(sinks, local, mode, partitions):
    faults, model, appended = Faults(), Model(), []
    with proxy(local.uri, faults) as uri:
        sink = sinks(local, partitions=partitions).start({"iceberg.catalog.uri": uri, **(UPSERT if mode == "upsert" else {})})
        while faults.remaining:
            if mode == "upsert":
                sink.write(model.changes())
            else:
                appended += rows(range(len(appended), len(appended) + 10))
                sink.write(appended[-10:])
        sink.check(appended or model.rows())
        sink.delete()


def test_a_throttling_catalog_only_slows_the_sink(sinks, local):
    responses, lists = itertools.count(), []

    def handle(request):
        if request.is_commit:
            lists.append(json.loads(request.body)["updates"][0]["snapshot"]["manifest-list"])
        return request.forward() if next(responses) % 3 == 2 else Response(429)

    with proxy(local.uri, handle) as uri:
        sink = sinks(local, partitions=1).start({"iceberg.catalog.uri": uri})
        sink.write(rows([1]))
        assert len(lists) == 3 and len(set(lists)) == 1, "the same commit is sent again"
        sink.check(rows([1]))
        sink.delete()


def test_a_table_that_is_upgraded_during_a_commit_continues(sinks, local):
    model, upgrades = Model(), []

    def handle(request):
        if request.is_commit and upgrades:
            body = json.dumps({"requirements": [], "updates": [upgrades.pop()]}).encode()
            upgrade = dataclasses.replace(request, body=body, headers={**request.headers, "content-length": str(len(body))})
            assert upgrade.forward().status == 200
        return request.forward()

    with proxy(local.uri, handle) as uri:
        sink = sinks(local, partitions=1).start({"iceberg.catalog.uri": uri, "iceberg.maintenance.rewrite-enabled": "false", **UPSERT})
        sink.write(model.changes())
        sink.write(model.changes())
        upgrades.append({"action": "upgrade-format-version", "format-version": 3})
        sink.write(model.changes())
        sink.write(model.changes())
        assert int(local.load(sink.table).current_snapshot().summary["added-dvs"]) > 0
        sink.check(model.rows())
        sink.delete()


class Glue:
    """Checks signatures and the condition of an update, which moto ignores, and injects a fault into every other update."""

    def __init__(self):
        self.lock, self.conflicts, self.delayed = threading.Lock(), 0, None
        faults = (self.overtaken, self.applied_but_500, self.resent, self.lost, self.resent_while_in_flight)
        self.remaining = [*(step for fault in faults for step in (None, fault)), None]

    def __call__(self, request):
        if not request.is_signed_with(iceberg_readers.S3_SECRET, "glue", iceberg_readers.S3_REGION):
            return Response.of(400, {"__type": "InvalidSignatureException"})
        with self.lock:
            if request.headers["x-amz-target"] != "AWSGlue.UpdateTable":
                response = request.forward()
                if self.delayed:
                    self.update(self.delayed)
                    self.delayed = None
                return response
            fault = self.remaining.pop(0) if self.remaining else None
            return (fault or self.update)(request)

    def call(self, request, action, document):
        body = json.dumps(document).encode()
        headers = {**request.headers, "x-amz-target": f"AWSGlue.{action}", "content-length": str(len(body))}
        return json.loads(dataclasses.replace(request, headers=headers, body=body).forward().body or "{}")

    def current(self, request):
        update = json.loads(request.body)
        return self.call(request, "GetTable", {"DatabaseName": update["DatabaseName"], "Name": update["TableInput"]["Name"]})["Table"]

    def update(self, request):
        if json.loads(request.body)["VersionId"] == self.current(request)["VersionId"]:
            return request.forward()
        self.conflicts += 1
        return Response.of(400, {"__type": "ConcurrentModificationException"})

    def overtaken(self, request):
        table = self.current(request)
        changed = {key: table[key] for key in ("Name", "TableType", "Parameters", "StorageDescriptor")}
        changed["Parameters"]["team"] = "sales"
        self.call(request, "UpdateTable", {"DatabaseName": table["DatabaseName"], "TableInput": changed})
        return self.update(request)

    def applied_but_500(self, request):
        self.update(request)
        return Response.of(500, {"__type": "InternalServiceException"})

    def resent(self, request):
        self.update(request)
        return self.update(request)

    def resent_while_in_flight(self, request):
        """The second request conflicts with the first, which is applied after the sink has looked for it."""
        self.delayed = request
        return Response.of(400, {"__type": "ConcurrentModificationException"})

    def lost(self, _):
        return Response(503)


@pytest.mark.slow
def test_glue_commits_are_conditional_and_survive_faults(sinks, on_s3):
    glue, model = Glue(), Model()
    warehouse = Warehouse(f"s3://{BUCKET}/glue", s3=on_s3.s3, glue=on_s3.s3)
    with proxy(on_s3.s3, glue) as endpoint:
        sink = sinks(warehouse, table="sales.orders").start({"iceberg.catalog.glue.endpoint": endpoint, **UPSERT})
        while glue.remaining:
            sink.write(model.changes())
        sink.check(model.rows(), readers=[with_pyiceberg])
        sink.delete()
    entry = warehouse.load(sink.table).catalog.glue.get_table(DatabaseName="sales", Name="orders")["Table"]
    assert glue.conflicts >= 2 and entry["Parameters"]["team"] == "sales"
    assert [column["Type"] for column in entry["StorageDescriptor"]["Columns"]] == ["bigint", "string"]
    assert warehouse.load(sink.table).location() == f"s3://{BUCKET}/glue/sales.db/orders"


def test_partitions_are_uploaded_concurrently(sinks, on_s3):
    """No upload gets its response before eight are in flight."""
    barrier = threading.Barrier(8, timeout=50)

    def handle(request):
        if request.method == "PUT" and ".parquet" in request.path:
            barrier.wait()
        return request.forward()

    with proxy(on_s3.s3, handle) as endpoint:
        sink = sinks(Warehouse(f"s3://{BUCKET}/wide", s3=on_s3.s3), partitions=1)
        sink.produce(rows(range(8)))
        sink.start({"iceberg.catalog.s3.endpoint": endpoint, "iceberg.tables.default-partition-by": "id",
                    "iceberg.control.commit.interval-ms": "1000"}).wait_until_written()
        assert not barrier.broken
        sink.check(rows(range(8)), readers=[with_pyiceberg])
        sink.delete()


def test_a_table_that_was_forbidden_catches_up_after_the_other(sinks, local):
    forbidden = [True]

    def handle(request):
        if forbidden and request.path.endswith("/tables/a"):
            return Response.error(403, "ForbiddenException", "this table only")
        return request.forward()

    def count(table):
        return with_pyiceberg(local, table, ["true"])[0].num_rows if local.catalog().table_exists(table) else 0

    with proxy(local.uri, handle) as uri:
        keys = {"iceberg.catalog.uri": uri, "iceberg.tables": None, "iceberg.tables.dynamic-enabled": "true", "iceberg.tables.route-field": "to"}
        sink = sinks(local, partitions=1)
        sink.produce([{"id": number, "to": f"apart.{'ba'[number % 2]}"} for number in range(20)])
        sink.start(keys)
        levada.wait_for(lambda: count("apart.b") == 10, 60, sink.status)
        health = f"/v1/connectors/{sink.name}/health"
        levada.wait_for(lambda: "table apart.a" in sink.worker.get(health).text, 60, "the health names the table")
        forbidden.clear()
        sink.wait_until_written()
        sink.delete()
    assert (count("apart.a"), count("apart.b")) == (10, 10)


def rewrite_with_pyiceberg(sink):
    def rewritten():
        table = sink.warehouse.load(sink.table)
        with contextlib.suppress(CommitFailedException):
            table.overwrite(table.scan().to_arrow().sort_by([("name", "descending")]))
            return True
    levada.wait_for(rewritten, 60, "PyIceberg rewrites the table")


def test_rows_that_another_engine_has_moved_are_still_replaced(sinks, local):
    """The second rewrite comes between the sink's last look at the table and its commit."""
    model, races = Model(), []

    def handle(request):
        if request.is_commit and races:
            races.pop()(sink)
        return request.forward()

    with proxy(local.uri, handle) as uri:
        sink = sinks(local, partitions=1).start({"iceberg.catalog.uri": uri, **UPSERT})
        sink.write(model.changes())
        sink.write(model.changes())
        rewrite_with_pyiceberg(sink)
        sink.write(model.changes())
        races.append(rewrite_with_pyiceberg)
        sink.write(model.changes())
        assert not races
        sink.check(model.rows())
        sink.delete()


@pytest.mark.long
@pytest.mark.parametrize("codec", ["none", "gzip"])
def test_java_compacts_a_table_in_a_directory(sinks, scratch, codec):
    model = Model()
    sink = sinks(Warehouse(str(scratch))).start({**UPSERT, "iceberg.tables.auto-create-props.write.metadata.compression-codec": codec})
    for _ in range(3):
        sink.write(model.changes())
        sink.write(model.changes())
        iceberg_readers.java_engine(sink.warehouse, sink.table, "compact")
    sink.write(model.changes())
    sink.check(model.rows(), readers=[with_java] if codec == "gzip" else [with_java, with_pyiceberg, with_duckdb])


def test_a_reset_of_offsets_finds_the_routed_tables_on_all_pages(sinks, local):
    def one_item_per_page(request):
        is_listing = request.method == "GET" and urllib.parse.urlsplit(request.path).path.endswith(("/namespaces", "/tables"))
        paged = f"{request.path}{'&' if '?' in request.path else '?'}pageSize=1"
        return dataclasses.replace(request, path=paged if is_listing else request.path).forward()

    tables = ["routed.a", "routed.b", "routed.deep.c"]
    with proxy(local.uri, one_item_per_page) as uri:
        keys = {"iceberg.catalog.uri": uri, "iceberg.tables": None, "iceberg.tables.dynamic-enabled": "true", "iceberg.tables.route-field": "to"}
        sink = sinks(local, partitions=1).start(keys)
        sink.write([{"id": number, "to": table} for number, table in enumerate(tables)])
        sink.change_offsets("DELETE")
        sink.wait_until_written()
        sink.delete()
    assert [with_pyiceberg(local, table, ["true"])[0].num_rows for table in tables] == [2, 2, 2]


def test_a_catalog_that_chooses_no_location_gets_one_below_the_namespace(sinks, local, scratch):
    def like_glue(request):
        if request.method == "POST" and request.path.endswith("/tables") and "location" not in json.loads(request.body):
            return Response.error(400, "InvalidInputException", "Location information cannot be null while creating an iceberg table")
        return request.forward()

    with proxy(local.uri, like_glue) as uri:
        sink = sinks(local, table="placed.rows", partitions=1)
        sink.produce(rows([1]))
        assert "give the namespace placed a location" in sink.failure({"iceberg.catalog.uri": uri})
        local.catalog().update_namespace_properties("placed", updates={"location": f"file://{scratch}/"})
        sink.start({"iceberg.catalog.uri": uri}).wait_until_written()
        sink.delete()
    assert local.load(sink.table).location() == f"file://{scratch}/rows"
    sink.check(rows([1]))


def test_oauth_over_tls_with_a_prefix_and_a_nested_namespace(sinks, local, scratch):
    certificates.authority(scratch)
    certificates.certificate(scratch, "catalog")
    issued, valid = [], set()

    def handle(request):
        if request.path == "/api/v1/oauth/tokens":
            form = dict(urllib.parse.parse_qsl(request.body.decode()))
            if form != {"grant_type": "client_credentials", "client_id": "sink", "client_secret": f"{SECRET}:&", "scope": "writer"}:
                return Response.of(401, {"error": "invalid_client", "error_description": f"{form}"})
            issued.append(f"{SECRET}-token-{len(issued)}")
            valid.add(issued[-1])
            return Response.of(200, {"access_token": issued[-1], "token_type": "bearer", "expires_in": 3600})
        if request.headers.get("authorization", "").removeprefix("Bearer ") not in valid or request.headers.get("x-tenant") != "blue":
            return Response.error(401, "NotAuthorizedException", f"{request.headers}")
        if request.path == "/api/v1/config?warehouse=main%20lake":
            return Response.of(200, {"defaults": {"prefix": "wrong"}, "overrides": {"prefix": "lakes/a%3Ab"}})
        if not request.path.startswith("/api/v1/lakes/a%3Ab/"):
            return Response.error(400, "BadRequestException", request.path)
        return dataclasses.replace(request, path=request.path.replace("/api/v1/lakes/a%3Ab/", "/v1/")).forward()

    with proxy(local.uri, handle, scratch / "catalog.all") as uri:
        keys = {"uri": f"{uri}/api/", "warehouse": "main lake", "credential": f"sink:{SECRET}:&", "scope": "writer", "header.X-Tenant": "blue",
                "ssl.truststore.location": str(scratch / "ca.pem")}
        keys = {f"iceberg.catalog.{key}": value for key, value in keys.items()}
        sink = sinks(local, table="company.sales dept.orders+ü", partitions=1)
        sink.produce(rows(range(5)))
        for wrong in ({"credential": f"sink:{SECRET}-wrong"}, {"credential": None, "token": f"{SECRET}-unknown"}):
            message = sink.failure({**keys, **{f"iceberg.catalog.{key}": value for key, value in wrong.items()}})
            assert "iceberg.catalog.credential" in message and SECRET not in message, message
        sink.start(keys).wait_until_written()
        before = len(issued)
        valid.clear()
        sink.write(rows(range(5, 10)))
        assert len(issued) > before
        sink.check(rows(range(10)), readers=[with_pyiceberg])
        sink.delete()


def test_requests_to_the_catalog_are_signed(sinks, local):
    def handle(request):
        is_ours = request.access_key() == "AKIDCATALOG" and request.headers.get("x-amz-security-token") == f"{SECRET}-session"
        has_token = request.headers.get("original-authorization") == f"Bearer {SECRET}-token"
        if is_ours and has_token and request.is_signed_with(SECRET, "glue", "eu-west-1"):
            return request.forward()
        return Response.of(403, {"message": f"The signature does not match: {request.headers}"})

    with proxy(local.uri, handle) as uri:
        keys = {"uri": uri, "warehouse": "123:s3tablescatalog/a b", "token": f"{SECRET}-token", "rest.sigv4-enabled": "true",
                "rest.signing-name": "glue", "rest.signing-region": "eu-west-1", "rest.access-key-id": "AKIDCATALOG",
                "rest.secret-access-key": SECRET, "rest.session-token": f"{SECRET}-session"}
        keys = {f"iceberg.catalog.{key}": value for key, value in keys.items()}
        sink = sinks(local, table="signed.nested.rows", partitions=1)
        sink.produce(rows(range(5)))
        message = sink.failure({**keys, "iceberg.catalog.rest.secret-access-key": "wrong"})
        assert "signature does not match" in message and SECRET not in message, message
        sink.start(keys).wait_until_written()
        sink.check(rows(range(5)), readers=[with_pyiceberg])
        sink.delete()


def test_vended_credentials_are_used_and_renewed(sinks, on_s3):
    """The connector has no keys. Those of the catalog expire within a second, and then ones without an expiry are revoked."""
    expiries, used, lifetime = {}, set(), [1.0]

    def store(request):
        key = request.access_key()
        is_valid = expiries.get(key, 0) > time.time() and request.headers.get("x-amz-security-token") == f"{SECRET}-session-{key}"
        if not is_valid or not request.is_signed_with(f"{SECRET}-{key}", "s3", "eu-north-1"):
            return Response(403, b"<Error><Code>InvalidAccessKeyId</Code></Error>")
        used.add(key)
        return request.forward()

    def catalog(request):
        response = request.forward()
        is_table = response.status == 200 and b'"metadata"' in response.body and b'"updates"' not in request.body
        if not is_table or request.headers.get("x-iceberg-access-delegation") != "vended-credentials":
            return response
        key, table = f"ASIA{time.time_ns()}", json.loads(response.body)
        expiries[key] = time.time() + (lifetime[0] if lifetime else 3600)
        keys = {"s3.access-key-id": key, "s3.secret-access-key": f"{SECRET}-{key}", "s3.session-token": f"{SECRET}-session-{key}"}
        stated = {"s3.session-token-expires-at-ms": str(int(expiries[key] * 1000))} if lifetime else {}
        credentials = [{"prefix": f"s3://{BUCKET}", "config": {**keys, "s3.access-key-id": "other"}},
                       {"prefix": table["metadata"]["location"], "config": {**keys, **stated}}]
        config = {"s3.endpoint": endpoint, "s3.path-style-access": "true", "client.region": "eu-north-1"}
        return Response.of(200, {**table, "config": config, "storage-credentials": credentials})

    with proxy(on_s3.s3, store) as endpoint, proxy(on_s3.uri, catalog) as uri:
        model = Model()
        without_keys = dict.fromkeys(f"iceberg.catalog.{key}" for key in on_s3.storage_properties())
        sink = sinks(on_s3, partitions=1).start({**without_keys, "iceberg.catalog.uri": uri, **UPSERT})
        sink.write(model.changes())
        lifetime.clear()
        levada.wait_for(lambda: all(expiries[key] < time.time() for key in list(used)), 30, "the first credentials have expired")
        sink.write(model.changes())
        expiries.clear()
        sink.write(model.changes())
        assert len(used) >= 3
        sink.check(model.rows())
        sink.delete()


def test_a_hadoop_catalog_on_s3_survives_lost_responses_and_uploads_in_parts(sinks, on_s3):
    lost, parts = set(), []

    def handle(request):
        response = request.forward()
        if "partNumber=" in request.path:
            parts.append(request.path)
        path = request.path.partition("?")[0]
        if request.method == "PUT" and path.endswith(".metadata.json") and path not in lost:
            lost.add(path)
            return None
        return response

    chance = random.Random(4)
    large = [{"id": number, "name": base64.b64encode(chance.randbytes(600_000)).decode()} for number in range(12)]
    with proxy(on_s3.s3, handle) as endpoint:
        sink = sinks(Warehouse(f"s3://{BUCKET}/hadoop", s3=on_s3.s3), partitions=1)
        sink.produce(large)
        sink.start({"iceberg.catalog.s3.endpoint": endpoint, "iceberg.catalog.s3.multipart.part-size-bytes": str(5 << 20),
                    "iceberg.tables.write-props.write.parquet.row-group-size-bytes": "1000000",
                    "iceberg.control.commit.interval-ms": "6000"}).wait_until_written()
        assert len(parts) >= 2 and len(lost) >= 2
        sink.check(large)
        sink.delete()


def test_an_idle_sink_reports_denied_writes_and_needs_no_permission_to_abort(sinks, on_s3):
    denied = set()

    def handle(request):
        if request.method in denied:
            return Response(403, b"<Error><Code>AccessDenied</Code><Message>no</Message></Error>")
        return request.forward()

    def health():
        return sink.worker.get(f"/v1/connectors/{sink.name}/health").body

    with proxy(on_s3.s3, handle) as endpoint:
        sink = sinks(Warehouse(f"s3://{BUCKET}/denied", s3=on_s3.s3), partitions=1).start({"iceberg.catalog.s3.endpoint": endpoint})
        sink.write(rows([1]))

        denied.update(["PUT", "POST", "DELETE"])
        sink.worker.call("POST", f"/connectors/{sink.name}/tasks/0/restart")
        levada.wait_for(lambda: "s3:PutObject" in str(health()["causes"]), 60, health)

        denied.difference_update(["PUT", "POST"])
        levada.wait_for(lambda: health()["health"] == "HEALTHY", 60, health)
        sink.delete()


def test_a_hadoop_catalog_sends_no_dot_segment(sinks, tmp_path):
    rejected = []

    def like_minio(request):
        if {".", ".."} & set(re.split("[/=&?]", urllib.parse.unquote(request.path))):
            rejected.append(request.path)
            return Response(400, b"<Error><Code>XMinioInvalidResourceName</Code></Error>")
        return request.forward()

    with iceberg_servers.moto(tmp_path) as store, proxy(store, like_minio) as endpoint:
        sink = sinks(Warehouse(f"s3://{BUCKET}/dots", s3=store), partitions=1)
        sink.start({"iceberg.catalog.s3.endpoint": endpoint}).write(rows([1]))
        sink.check(rows([1]))
        sink.delete()
    assert not rejected


@pytest.mark.parametrize("fault", ["ignores conditional writes", "does not implement conditional writes"])
def test_a_store_without_conditional_writes_is_rejected_for_a_hadoop_catalog(sinks, on_s3, fault):
    def handle(request):
        if request.headers.pop("if-none-match", None) and not fault.startswith("ignores"):
            return Response(501, b"<Error><Code>NotImplemented</Code></Error>")
        return request.forward()

    with proxy(on_s3.s3, handle) as endpoint:
        sink = sinks(Warehouse(f"s3://{BUCKET}/unsafe", s3=endpoint), partitions=1)
        response = sink.worker.create(sink.name, sink.config(None))
    assert response.status == 400
    assert fault in response.body["message"]
    assert iceberg_servers.s3_client(on_s3.s3).list_objects_v2(Bucket=BUCKET, Prefix="unsafe")["KeyCount"] == 0


def test_rows_after_a_restore_of_the_node_are_not_skipped(daemons, scratch):
    node = daemons(["group.initial.rebalance.delay.ms=0", "offset.flush.interval.ms=200"])
    sink = Sink(node, "restored", Warehouse(str(scratch / "lake")), partitions=1).start()
    sink.write(rows(range(10)))
    assert node.stop() == 0
    shutil.copytree(node.data_dir, scratch / "backup")
    node.start()
    admin.client.cache_clear()  # the old client would wait for its former connection to the coordinator
    sink.write(rows(range(10, 20)))
    sink.write(rows(range(20, 30)))
    assert node.stop() == 0
    shutil.rmtree(node.data_dir)
    shutil.copytree(scratch / "backup", node.data_dir)
    (node.data_dir / "log/last-run").unlink()  # As after the rollback of a volume, the node cannot know that its files are old.
    node.start()
    admin.client.cache_clear()
    sink.produce(rows(range(30, 35)))
    assert "the record at offset 10 is newer" in sink.worker.wait_for_failure(sink.name)
    offsets = {"offsets": [{"partition": {"kafka_topic": sink.name, "kafka_partition": 0}, "offset": {"kafka_offset": 10}}]}
    sink.change_offsets("PATCH", offsets)
    sink.wait_until_written()
    sink.check(rows(range(35)))


def test_local_paths_obey_the_nodes_restrictions(daemons, local, scratch, unique):
    node = daemons([f"worker.file.allowed.paths={scratch}"])
    assert "file.allowed.paths" in Sink(node, unique("rows"), Warehouse(str(scratch.parent / "other"))).failure()
    sink = Sink(node, unique("rows"), local, partitions=1)
    sink.produce(rows([1]))
    assert "file.allowed.paths" in sink.failure()
    assert not pathlib.Path(local.directory(sink.table).removeprefix("file://")).exists()


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_a_thousand_commits_leave_few_files(sinks, scratch):
    """The time of a scan follows from the files that it opens; `make bench` measures it."""
    model = Model()
    sink = sinks(Warehouse(str(scratch)), partitions=1).start({**UPSERT, **LAST_100_SNAPSHOTS, "iceberg.control.commit.interval-ms": "10"})
    for _ in range(1000):
        sink.write(model.changes())
    sink.delete()
    table = sink.warehouse.load(sink.table)
    tasks = list(table.scan().plan_files())
    counts = {"data files": len(tasks), "delete files": sum(len(task.delete_files) for task in tasks),
              "manifests": len(table.current_snapshot().manifests(table.io))}
    assert table.metadata.last_sequence_number >= 1000
    assert max(counts.values()) <= 20 and len(table.snapshots()) <= 200, counts
    assert sum(1 for _ in scratch.rglob("*")) < 2000
    sink.check(model.rows(), readers=[with_java, with_pyiceberg, with_duckdb])
