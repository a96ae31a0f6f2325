"""The tutorial's pipeline, and ten common incidents in it."""
import contextlib
import dataclasses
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


class Shop(contextlib.ExitStack):
    """The source `shop` of the table `orders`, the file sink `lake`, and the database sink `warehouse`."""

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

        keys = {"database.user": "app", "database.password": "first-secret", "retriable.restart.connector.wait.ms": "500"}
        self.worker = create(self.node, shop=source(self.pg, **keys), lake=FILES | (lake or {"path": "lake"}))
        self.sinks = ["lake"]

        if has_warehouse:
            self.pg.sql("CREATE DATABASE warehouse")
            keys = {"topics": "shop.public.orders", "field.include.list": "id,item,amount", "collection.name.format": "orders"}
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
    # The button that is used instead of the printed commands.
    button: str = ""
    # The kinds of the findings that no repair can end.
    remaining: str = ""


def new_mask(shop: Shop) -> Expected:
    shop.start()
    shop.run("connectors", "config", "shop", "--set", "column.mask.with.3.chars=public.orders.item")
    return Expected("shop lake warehouse", "mask of column item", "levada verify shop --table public.orders --repair", button="Repair")


def added_default(shop: Shop) -> Expected:
    shop.start()
    shop.pg.sql("ALTER TABLE orders ADD is_paid bool DEFAULT true")
    return Expected("shop lake", "is_paid", "levada verify lake --table public.orders --repair")


def lost_slot(shop: Shop) -> Expected:
    shop.start()
    shop.run("connectors", "stop", "shop", "--wait")
    eventually(lambda: shop.pg.sql("SELECT active FROM pg_replication_slots"), "f", shop.worker)
    shop.pg.sql("SELECT pg_drop_replication_slot('levada_changes_shop')")
    shop.order()
    shop.run("connectors", "resume", "shop")
    return Expected("shop lake", "slot", "levada resync shop --all --max-deletes all", button="Resynchronize")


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
    return Expected("lake", "The bucket is full", "by itself", rejected_methods.clear)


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
    shop.pg.sql("UPDATE orders SET amount = 0 WHERE id = 1", "warehouse")
    cli(shop.node, "verify", "warehouse")
    return Expected("warehouse", "differs", "levada verify warehouse --repair")


def unlogged_table(shop: Shop) -> Expected:
    shop.start(has_warehouse=False)
    shop.pg.sql("CREATE UNLOGGED TABLE carts (id int PRIMARY KEY); INSERT INTO carts VALUES (1)")
    return Expected("shop", "carts", "SET LOGGED")
