"""The tutorial's pipeline, and ten common incidents in it."""
import contextlib
import dataclasses
import os
import pathlib
from collections.abc import Callable
from typing import Any

import iceberg_servers
import levada
import postgres
from change_files import eventually
from test_changes import FILES, create, source
from test_changes_edges import cli
from test_changes_verify import warehouse

QUOTA_EXCEEDED = b"<Error><Code>QuotaExceeded</Code><Message>The bucket is full.</Message></Error>"
TABLE_COUNT = int(os.environ.get("LEVADA_TEST_TABLES", "1"))


class Shop(contextlib.ExitStack):
    """The source `shop` of `orders` and tables like it, the file sink `lake`, and the database sink `warehouse`."""

    def __init__(self, node: levada.Daemon, pg: postgres.Server) -> None:
        super().__init__()
        self.node = node
        self.pg = pg

    def start(self, lake: dict[str, str] | None = None, *, has_warehouse: bool = True) -> None:
        rules = "host all app 127.0.0.1/32 scram-sha-256\nhost all all 127.0.0.1/32 trust\n"
        pathlib.Path(self.pg.data, "pg_hba.conf").write_text(rules)
        self.pg.sql("""CREATE ROLE app LOGIN SUPERUSER PASSWORD 'first-secret'; SELECT pg_reload_conf();
                       CREATE TABLE orders (id int PRIMARY KEY, item text, amount int, country text);
                       INSERT INTO orders VALUES (1, 'tea', 2, 'PT'), (2, 'cup', 9, 'DE'), (3, 'pot', 40, 'FR')""")

        self.tables = ["orders", *(f"orders_{number}" for number in range(1, TABLE_COUNT))]
        for table in self.tables[1:]:
            self.pg.sql(f"CREATE TABLE {table} (LIKE orders INCLUDING ALL); INSERT INTO {table} TABLE orders")

        keys = {"database.user": "app", "database.password": "first-secret", "retriable.restart.connector.wait.ms": "500"}
        # Otherwise a dropped key would be no incident.
        keys["replica.identity.autoset.keyless"] = "false"
        self.worker = create(self.node, shop=source(self.pg, **keys), lake=FILES | (lake or {"path": "lake"}))
        self.sinks = ["lake"]

        if has_warehouse:
            self.pg.sql("CREATE DATABASE warehouse")
            topics = ",".join(f"shop.public.{table}" for table in self.tables)
            keys = {"topics": topics, "field.include.list": "id,item,amount", "collection.name.format": "${source.table}"}
            assert self.worker.create("warehouse", warehouse(self.pg, "warehouse") | keys).status == 201
            self.sinks.append("warehouse")
        self.expect_equal_data()

    def run(self, *arguments: str) -> str:
        done = cli(self.node, *arguments)
        assert done.returncode == 0, done
        return str(done.stdout)

    def expect_equal_data(self) -> None:
        eventually(lambda: self.worker.get("/v1/pipelines/shop").body["health"], "HEALTHY", self.worker)
        for sink in self.sinks:
            eventually(lambda sink=sink: cli(self.node, "verify", sink).returncode, 0, self.worker)

    def order(self) -> None:
        self.pg.sql("INSERT INTO orders SELECT max(id) + 1, 'milk', 500, 'PT' FROM orders")


@dataclasses.dataclass
class Expected:
    """The one problem of an incident: the connectors that report it, and a part of its summary and of its action."""

    connectors: str
    summary: str
    action: str
    # What only the user can do or know.
    by_hand: Callable[[], Any] = lambda: None
    value: str = ""
    # The `levada repair` that ends it. Otherwise that command must leave it to a person.
    repair: str = ""
    # Whether `levada repair shop` can delete rows without a further option.
    needs_yes: bool = False
    # Whether the web UI's button is used in place of that command.
    has_button: bool = False
    # The kinds of the findings that no repair can end.
    remaining: str = ""


def new_mask(shop: Shop) -> Expected:
    shop.start()
    shop.run("connectors", "config", "shop", "--set", "column.mask.with.3.chars=" + ",".join(f"public.{table}.item" for table in shop.tables))
    return Expected("shop lake warehouse", "mask of column item", "--repair", repair="levada repair shop", needs_yes=True, has_button=True)


def added_default(shop: Shop) -> Expected:
    shop.start()
    shop.pg.sql("".join(f"ALTER TABLE {table} ADD is_paid bool DEFAULT true;" for table in shop.tables))
    return Expected("shop lake", "is_paid", "--repair", repair="levada repair shop", needs_yes=True)


def lost_slot(shop: Shop) -> Expected:
    shop.start()
    shop.run("connectors", "stop", "shop", "--wait")
    eventually(lambda: shop.pg.sql("SELECT active FROM pg_replication_slots"), "f", shop.worker)
    shop.pg.sql("SELECT pg_drop_replication_slot('levada_changes_shop')")
    shop.order()
    shop.run("connectors", "resume", "shop")
    return Expected("shop lake", "slot", "`levada resync shop --all`", repair="levada repair shop --max-deletes all")


def wrong_password(shop: Shop) -> Expected:
    shop.start()
    shop.pg.sql("ALTER ROLE app PASSWORD 'second-secret'")
    shop.pg.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")
    shop.order()

    password_file = shop.node.directory / "password"
    password_file.write_text("second-secret\n")
    return Expected("shop", "password authentication", "--source-password-file FILE", value=str(password_file))


def full_bucket(shop: Shop) -> Expected:
    rejected_methods: set[str] = set()

    def respond(request: iceberg_servers.Request) -> Any:
        return iceberg_servers.Response(403, QUOTA_EXCEEDED) if request.method in rejected_methods else request.forward()

    store = shop.enter_context(iceberg_servers.moto(shop.node.directory))
    url = shop.enter_context(iceberg_servers.proxy(store, respond))
    shop.start({"connector.class": "S3Sink", "s3.bucket.name": iceberg_servers.BUCKET, "store.url": url,
                "s3.region": iceberg_servers.S3_REGION, "aws.access.key.id": "key", "aws.secret.access.key": "secret"})

    rejected_methods.update(["PUT", "POST"])
    shop.order()

    # The store reports its quota with the status of denied access, so the action also offers a new secret key.
    secret_file = shop.node.directory / "secret"
    secret_file.write_text("second-secret\n")
    return Expected("lake", "The bucket is full", "levada connectors restart lake", rejected_methods.clear, value=str(secret_file))


def dropped_key(shop: Shop) -> Expected:
    shop.start(has_warehouse=False)
    shop.pg.sql("ALTER TABLE orders DROP CONSTRAINT orders_pkey")
    shop.order()
    return Expected("shop", "is not captured", "REPLICA IDENTITY FULL", remaining="lost_history query_changed")


def database_down(shop: Shop) -> Expected:
    shop.start(has_warehouse=False)
    shop.pg.stop()
    return Expected("shop", str(shop.pg.port), "by itself", shop.pg.start)


def rejected_row(shop: Shop) -> Expected:
    shop.start()
    shop.pg.sql("ALTER TABLE orders ADD CONSTRAINT small CHECK (amount < 200)", "warehouse")
    shop.order()
    return Expected("warehouse", "small", "levada connectors restart warehouse",
                    lambda: shop.pg.sql("ALTER TABLE orders DROP CONSTRAINT small", "warehouse"))


def edited_copy(shop: Shop) -> Expected:
    shop.start()
    shop.pg.sql("".join(f"UPDATE {table} SET amount = 0 WHERE id = 1;" for table in shop.tables), "warehouse")
    cli(shop.node, "verify", "warehouse")
    return Expected("warehouse", "differs", "levada verify warehouse --repair", repair="levada repair shop", needs_yes=True)


def unlogged_table(shop: Shop) -> Expected:
    shop.start(has_warehouse=False)
    shop.pg.sql("CREATE UNLOGGED TABLE carts (id int PRIMARY KEY); INSERT INTO carts VALUES (1)")
    return Expected("shop", "carts", "SET LOGGED")
