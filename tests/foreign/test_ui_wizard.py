"""The web UI leads from an empty node to a target with the right rows, and no key is typed by name."""
import datetime
import json
import pathlib
import re
import shlex
import sqlite3
import tempfile
from contextlib import closing
from decimal import Decimal

import duckdb
import pytest
from playwright.sync_api import expect

import cloud_keys
import connect
import iceberg_servers
import levada
import mariadb
from clouds import cloud_store, emulators  # noqa: F401
from iceberg_readers import S3_KEY, S3_REGION, S3_SECRET, Warehouse, duckdb_query
from test_openapi import Recorder
from test_ui import browser  # noqa: F401
from test_ui_pipelines import (  # noqa: F401
    PASSWORD,
    PATIENCE_MS,
    QUICK_FILES,
    check_layout,
    continue_to,
    create,
    empty,
    fill,
    fill_more,
    node,
    run_script,
    shop,
    views_of,
    visible_text,
    wait_for_rows,
)

# ruff: noqa: F811

ORDERS = "Order,Postal code,Amount,Shipped\n1,01067,19.90,2026-01-05\n2,10115,5,\n"


def first_order(files):
    return duckdb.sql(f"""SELECT "Order", "Postal code", Amount FROM '{files}' WHERE "Order" = 1""").fetchall()


@pytest.fixture
def lake():
    """A directory whose path is short enough for the guide's picture."""
    with tempfile.TemporaryDirectory(prefix="lake-", ignore_cleanup_errors=True) as directory:
        yield pathlib.Path(directory)


def begin_with_folder(page, directory):
    (directory / "inbox").mkdir()
    (directory / "inbox/orders.csv").write_text(ORDERS)
    page.get_by_role("link", name="Folder to files or a table").click()
    fill(page, {"Pipeline name": "orders", "Folder": directory / "inbox"})
    page.get_by_role("radio", name="New rows").check()
    continue_to(page, "Records")


def test_a_database_reaches_parquet_files(lake, empty, shop):
    page = empty.page
    worker = connect.Connect(empty.url)
    page.get_by_role("link", name="Database to files").click()
    fill(page, {"Pipeline name": "shop", "Host": "127.0.0.1", "Port": shop.port, "User": "app", "Password": "wrong-one",
                "Database": "postgres"})
    page.get_by_role("button", name="Continue").click()
    expect(page.get_by_label("Password")).to_have_attribute("aria-invalid", "true")

    fill(page, {"Password": PASSWORD})
    page.get_by_role("button", name="Test connection").click()
    expect(page.locator("main")).to_contain_text("Connected. The database has 3 tables.")
    check_layout(empty, "new-pipeline")

    # An exclusion without its table would hide nothing.
    fill_more(page, {"Excluded columns": "note"})
    continue_to(page, "Tables")
    page.get_by_role("button", name="Continue").click()
    expect(page.locator(".finding.error")).to_contain_text("note matches no column", timeout=PATIENCE_MS)
    page.get_by_role("button", name="Back").click()
    fill(page, {"Excluded columns": ""})

    continue_to(page, "Tables")
    expect(page.get_by_label("All tables, including future ones")).to_be_checked()
    page.get_by_role("checkbox", name="public.sessions").uncheck()
    page.get_by_text("Script for the database's administrator").click()
    page.get_by_label("Install an event trigger").check()
    script = page.locator("details pre")
    expect(script).to_contain_text("CREATE EVENT TRIGGER levada_changes_shop_ddl")
    assert "'public.orders'" in script.inner_text()
    assert "sessions" not in script.inner_text()
    check_layout(empty, "tables")

    continue_to(page, "Target")
    fill(page, {"Directory": lake})
    fill_more(page, QUICK_FILES)
    continue_to(page, "Review")
    check_layout(empty, "review")
    commands = page.get_by_label("Commands").locator("pre").all_inner_texts()
    assert PASSWORD not in visible_text(page)
    assert worker.get("/connectors").body == []

    views = create(page)
    expect(page.get_by_label("Advice")).to_contain_text("REPLICA IDENTITY FULL")
    page.get_by_role("button", name="Got it").click()
    expect(page.locator("tbody td:nth-child(2)")).to_have_text(["Streaming"] * 2, timeout=PATIENCE_MS)
    page.get_by_text("The commands that create these connectors").click()
    expect(page.get_by_label("Commands").locator("pre")).to_have_count(2)
    assert PASSWORD not in visible_text(page)
    assert len(commands) == 2
    for command in commands:
        body = json.loads(shlex.split(command.replace("[hidden]", PASSWORD))[-1])
        assert worker.get(f"/connectors/{body['name']}/config").body == {**body["config"], "name": body["name"]}

    shop.sql("""DELETE FROM orders WHERE number = 3; UPDATE orders SET total = 6 WHERE number = 2;
                UPDATE visits SET page = 'paid' WHERE page = 'cart'""")
    wait_for_rows(views, [("home",), ("home",), ("paid",)], "visits")
    expect(page.locator("p.lead")).to_contain_text("complete until", timeout=PATIENCE_MS)
    check_layout(empty, "first-files")

    page.get_by_role("link", name="shop-sink").click()
    wait_for_rows(views_of(page), [(1, Decimal("19.90"), None), (2, Decimal(6), "gift")], "orders")

    page.get_by_label("Rows to show").select_option("versions")
    page.get_by_label("Unite schemas").check()
    expect(views_of(page)).to_contain_text(re.compile("__valid_from.*AS \"__schema\"", re.DOTALL))
    page.get_by_label("Rows to show").select_option("time")
    page.get_by_label("Time, in your zone").fill("2999-01-01T00:00")
    expect(page.get_by_label("Query", exact=True)).to_contain_text("not yet known to be complete until then")

    orders = page.get_by_role("row", name="public.orders")
    last_file = max((lake / "shop.public.orders").glob("*.parquet")).name
    expect(orders).to_contain_text(last_file, timeout=PATIENCE_MS)
    expect(orders.locator("td").last).to_have_text(re.compile(r"\d\d:\d\d:\d\d"), timeout=PATIENCE_MS)
    check_layout(empty, "last-files")

    # The last file is known without a running task.
    worker.put("/connectors/shop-sink/stop")
    worker.wait_for_states("shop-sink", "STOPPED")
    files = Recorder(empty.url).get("/v1/connectors/shop-sink/files").body
    assert files["location"] == str(lake)
    assert files["tables"][0]["last_file"]["name"] == f"shop.public.orders/{last_file}"


def test_a_role_without_privileges_gets_one_script_and_hides_columns_from_the_start(lake, empty, shop):
    shop.sql("CREATE ROLE reader LOGIN; ALTER TABLE visits ADD agent text DEFAULT 'secret'")
    page = empty.open("new-pipeline/database")
    fill(page, {"Pipeline name": "shop", "Host": "127.0.0.1", "Port": shop.port, "User": "reader", "Database": "postgres"})
    fill_more(page, {"Excluded columns": r"public\.visits\.agent"})
    continue_to(page, "Tables")
    expect(page.get_by_label("All tables", exact=True)).to_be_checked()

    page.get_by_role("button", name="Columns of public.orders").click()
    for column, offered in (("number", ["In clear"]), ("total", ["In clear", "Masked", "Excluded"]), ("note", ["In clear", "Masked", "Excluded"])):
        expect(page.get_by_label(f"public.orders.{column}").locator("option")).to_have_text(offered)
    page.get_by_label("public.orders.total").select_option("excluded")
    page.get_by_label("public.orders.note").select_option("masked")
    script = page.locator("main pre")
    expect(script).to_contain_text("CREATE ROLE", timeout=PATIENCE_MS)
    check_layout(empty, "script", height=970)

    # The same script also fixes a table without a key, whose name must not end the comment about it.
    shop.sql("""CREATE TABLE "log\nDROP TABLE orders;" AS SELECT 'first' AS line""")
    page.get_by_role("button", name="Continue").click()
    expect(page.locator(".finding.error")).to_have_text([re.compile("^The database is not prepared yet")], timeout=PATIENCE_MS)
    expect(script).to_have_text([re.compile("REPLICA IDENTITY FULL.*CREATE ROLE", re.DOTALL)])
    run_script(shop.port, "postgres", script.text_content())

    continue_to(page, "Target")
    fill(page, {"Directory": lake})
    fill_more(page, QUICK_FILES)
    continue_to(page, "Review")
    views = create(page)
    wait_for_rows(views, [(1, "********"), (2, "********"), (3, "********")], "orders")
    wait_for_rows(views, [("cart",), ("home",), ("home",)], "visits")
    expect(page.locator("p.lead")).to_contain_text("All 4 tables are complete", timeout=PATIENCE_MS)

    # This role cannot take the table out of the publication, so the application's updates fail.
    shop.sql("ALTER TABLE sessions DROP CONSTRAINT sessions_pkey")
    sentence = "The application cannot update or delete rows of table public.sessions."
    expect(page.locator(".problem.harm .title")).to_contain_text(f"Writes fail{sentence}", timeout=PATIENCE_MS)
    check_layout(empty, "writes-fail")
    expect(empty.open("").get_by_role("row", name="shop")).to_contain_text(sentence)
    check_layout(empty, "home-with-problem")


@pytest.mark.slow
def test_the_commands_of_a_mirror_work_with_its_password(empty, shop, scratch):
    page = empty.open("new-mirror")
    page.get_by_label("Source URL").fill(f"postgresql://app@127.0.0.1:{shop.port}/postgres")
    page.get_by_label("Source password").fill(PASSWORD)
    page.get_by_label("Target URL").fill(f"sqlite:{scratch}/copy.db")
    page.get_by_role("button", name="Check").click()

    commands = page.get_by_label("Commands").locator("pre")
    expect(commands).to_have_count(2, timeout=PATIENCE_MS)
    for command in commands.all_text_contents():
        body = json.loads(shlex.split(command.replace("[hidden]", PASSWORD))[-1])
        assert connect.Connect(empty.url).call("POST", "/connectors", body).status == 201


@pytest.mark.slow
def test_a_folder_of_csv_reaches_parquet_files(empty, node):
    page = empty.page
    expect(page.get_by_label("Jobs").get_by_role("link")).to_have_count(3)
    check_layout(empty, "empty")

    begin_with_folder(page, node.directory)
    expect(page.get_by_label("First records").locator("td")).to_contain_text(["1", "01067", "19.9", "2026-01-05"])
    expect(page.get_by_label("First records").locator("th")).to_contain_text(["integer", "text", "double", "date"])
    check_layout(empty, "first-records")

    continue_to(page, "Target")
    fill(page, {"Directory": node.directory / "inbox/lake"})
    page.get_by_role("button", name="Continue").click()
    expect(page.locator("main")).to_contain_text("its files would be imported again")

    # As a pattern, this name would match only the other directory.
    (node.directory / "lake1/orders").mkdir(parents=True)
    duckdb.sql("SELECT 'foreign'").write_parquet(str(node.directory / "lake1/orders/other.parquet"))
    fill(page, {"Directory": "lake[1]"})
    fill_more(page, QUICK_FILES)
    check_layout(empty, "target")
    continue_to(page, "Review")

    # A rejected sink leaves no source behind.
    def reject_the_sink(route):
        if "orders-sink" in (route.request.post_data or ""):
            route.fulfill(status=400, json={"message": "The disk is gone."})
        else:
            route.fallback()

    page.route(f"{empty.url}/connectors", reject_the_sink)
    page.get_by_role("button", name="Create pipeline").click()
    expect(page.locator("main")).to_contain_text("The disk is gone.")
    assert connect.Connect(empty.url).get("/connectors").body == []
    page.unroute_all(behavior="wait")

    shipped = datetime.date(2026, 1, 5)
    rows = [(1, "01067", 19.9, shipped, "orders.csv"), (2, "10115", 5, None, "orders.csv")]
    wait_for_rows(create(page), rows, "orders")
    assert connect.Connect(empty.url).get("/connectors/orders/config").body["file.on.change"] == "add"
    expect(empty.open("connector/orders-sink").get_by_label("Files", exact=True)).to_contain_text(".parquet")

    empty.open("new-pipeline/folder")
    fill(page, {"Pipeline name": "orders"})
    page.get_by_role("button", name="Continue").click()
    expect(page.locator("main")).to_contain_text("exists. Choose another name.")


@pytest.mark.slow
def test_a_file_that_needs_further_keys_is_no_dead_end(empty, scratch):
    (scratch / "towns.csv").write_text("Town,Size\nKöln,NA\nBonn,3\n", encoding="cp1252")
    page = empty.open("new-pipeline/folder")
    fill(page, {"Pipeline name": "towns", "Folder": scratch})
    continue_to(page, "Records")
    expect(page.locator("main")).to_contain_text("csv.file.charset")

    page.get_by_role("button", name="Back").click()
    fill_more(page, {"Encoding": "windows-1252"})
    expect(page.get_by_label("Worksheet")).to_be_visible()
    page.get_by_label("Another key").select_option("null.values")
    page.get_by_role("button", name="Add its field").click()
    fill(page, {"null.values": "NA"})
    check_layout(empty, "more-options")

    continue_to(page, "Records")
    expect(page.get_by_label("First records").locator("td")).to_contain_text(["Köln", "null"])


@pytest.mark.slow
def test_a_folder_reaches_a_table(empty, node):
    page = empty.page
    begin_with_folder(page, node.directory)
    continue_to(page, "Target")
    page.get_by_role("radio", name="SQLite").check()
    fill(page, {"Database URL": f"jdbc:sqlite:{node.directory}/copy.db"})
    continue_to(page, "Review")

    views = create(page)
    offsets = "/connectors/orders-sink/offsets"
    levada.wait_for(lambda: connect.Connect(empty.url).get(offsets).body["offsets"], 120, "the sink has committed")
    expect(page.get_by_label("Target orders-sink")).to_contain_text("Lag: 0 offsets", timeout=PATIENCE_MS)
    expect(views).to_have_count(0)
    with closing(sqlite3.connect(node.directory / "copy.db")) as copy:
        assert [row[1:4] for row in copy.execute("SELECT * FROM orders")] == [(1, "01067", 19.9), (2, "10115", 5)]


@pytest.mark.slow
def test_the_other_clouds_are_sources_and_targets(empty, cloud_store, tmp_path):
    page, store = empty.page, cloud_store
    store.put("in/orders.csv", ORDERS.encode())

    def enter_bucket(more):
        page.get_by_role("radio", name="Google Cloud Storage" if store.cloud == "gcs" else "Azure Blob Storage").check()
        # The endpoint comes first, so that no draft names the real cloud.
        fill_more(page, {"Endpoint": store.endpoint, **more})
        if store.cloud == "gcs":
            fill(page, {"Bucket": store.bucket})
            page.get_by_label("Use default credentials").select_option("false")
        else:
            fill(page, {"Storage account": store.account, "Container": store.bucket, "Account key": store.account_key})

    page.get_by_role("link", name="Folder to files or a table").click()
    fill(page, {"Pipeline name": "orders"})
    enter_bucket({"Prefix": "in"})
    continue_to(page, "Records")
    expect(page.get_by_label("First records")).to_contain_text("01067")
    continue_to(page, "Target")
    enter_bucket({"Prefix": "out", **QUICK_FILES})
    continue_to(page, "Review")

    expect(create(page)).to_contain_text(f"://{store.bucket}/out/orders/", timeout=PATIENCE_MS)
    levada.wait_for(lambda: store.keys("out/orders/"), 120, "the sink has written an object")
    files = cloud_keys.download(store, tmp_path / "objects", "out/orders/")
    assert first_order(f"{files}/out/orders/*.parquet") == [(1, "01067", 19.9)]


@pytest.mark.slow
def test_a_bucket_reaches_a_bucket(empty, tmp_path):
    page = empty.page
    with iceberg_servers.moto(tmp_path) as url:
        store = iceberg_servers.s3_client(url)
        store.put_object(Bucket="lake", Key="in/orders.csv", Body=ORDERS.encode())

        def enter_bucket(more):
            page.get_by_role("radio", name="S3 bucket").check()
            fill(page, {"Bucket": "lake", "Access key ID": S3_KEY, "Secret access key": S3_SECRET})
            fill_more(page, {"Endpoint": url, "Region": S3_REGION, **more})

        page.get_by_role("link", name="Folder to files or a table").click()
        fill(page, {"Pipeline name": "orders"})
        enter_bucket({"Prefix": "in"})
        continue_to(page, "Records")
        expect(page.get_by_label("First records")).to_contain_text("01067")
        continue_to(page, "Target")
        enter_bucket({"Prefix": "out", **QUICK_FILES})
        continue_to(page, "Review")

        expect(create(page)).to_contain_text("s3://lake/out/orders/", timeout=PATIENCE_MS)
        expect(page.get_by_label("Query", exact=True)).to_contain_text("CREATE SECRET")
        empty.open("connector/orders-sink")
        newest_file = page.locator("td .mono")
        expect(newest_file).to_contain_text(".parquet", timeout=PATIENCE_MS)
        store.download_file("lake", newest_file.inner_text(), tmp_path / "first.parquet")
        assert first_order(tmp_path / "first.parquet") == [(1, "01067", 19.9)]


@pytest.mark.slow
@pytest.mark.parametrize("target", ["history", "current tables"])
def test_mariadb_reaches_iceberg(empty, tmp_path, request, target):
    server = mariadb.Server(tmp_path / "mariadb", "--log-bin=binlog", "--binlog-format=ROW", "--server-id=1",
                            "--binlog-row-metadata=FULL")
    request.addfinalizer(server.stop)
    server.sql("CREATE TABLE copy.items (code int PRIMARY KEY); INSERT INTO copy.items VALUES (7)")

    page = empty.page
    page.get_by_role("link", name="Database to files").click()
    page.get_by_role("radio", name="MariaDB").check()
    fill(page, {"Pipeline name": "shop", "Host": "127.0.0.1", "Port": server.port, "User": "root"})
    continue_to(page, "Tables")
    page.get_by_role("button", name="Columns of copy.items").click()
    expect(page.get_by_label("copy.items.code")).to_be_disabled()
    continue_to(page, "Target")
    page.get_by_role("radio", name=f"Iceberg {target}").check()
    fill(page, {"Warehouse": tmp_path / "history"})
    check_layout(empty, "iceberg")
    continue_to(page, "Review")

    views = create(page)
    expect(views).to_contain_text(re.compile('VIEW "items" AS.*iceberg_scan', re.DOTALL), timeout=PATIENCE_MS)
    assert ("QUALIFY" in views.text_content()) == (target == "history")

    def rows():
        return duckdb_query(Warehouse(str(tmp_path / "history")), "", views.text_content() + "FROM items").to_pylist()

    levada.wait_for(lambda: rows() == [{"code": 7}], 120, rows)

    statement = page.locator(".attach pre")

    def attached(query):
        return duckdb_query(Warehouse(""), "", f"DETACH DATABASE IF EXISTS shop; {statement.text_content()} {query}").to_pylist()

    levada.wait_for(lambda: attached("FROM duckdb_schemas() WHERE database_name = 'shop' AND schema_name = 'copy'"), 60, "the table is listed")
    levada.wait_for(lambda: attached("SELECT code FROM shop.copy.items") == [{"code": 7}], 60, "the row is in the catalog")

    page.get_by_label("Query engine").select_option("Trino")
    expect(statement).to_contain_text("iceberg.catalog.type=rest")
