"""The page of a pipeline with many tables, in Chromium: the time until its tables appear, and the node's CPU while it is open."""
import argparse
import os
import shutil
import statistics
import time
from typing import Any

import requests
from playwright.sync_api import sync_playwright

import pipeline
from many_tables import session
from measure import connect, cpu_seconds, daemon, figure, fresh, levada

LIMIT = 1800
# The node serves a pipeline's tables from one survey for this long.
SURVEY_SECONDS_PER_TABLE = 0.005


def start_pipeline(server: Any, node: Any, tables: int) -> None:
    """Returns when every table is complete in Parquet files."""
    server.sql("CREATE DATABASE shop")
    source = session(server, "shop")
    source.run("SET synchronous_commit = off")
    for table in range(tables):
        source.run(f"CREATE TABLE t{table} (id int PRIMARY KEY); INSERT INTO t{table} VALUES (1)")

    worker = connect.Connect(node.rest_url)
    configs = {
        "shop": {"connector.class": "PostgresSource", "topic.prefix": "shop", "database.hostname": "127.0.0.1",
                 "database.port": server.port, "database.user": "postgres", "database.dbname": "shop"},
        "lake": {"connector.class": "DirectorySink", "topics.regex": "shop[.].*", "path": str(fresh("page-lake")),
                 "rotate.schedule.interval.ms": 5000},
    }
    for name, config in configs.items():
        created = worker.create(name, config | {"preset": "changes"})
        assert created.status == 201, created

    def is_complete() -> bool:
        time.sleep(2)
        overview = requests.get(f"{node.rest_url}/v1/pipelines/shop?tables=0", timeout=LIMIT).json()
        return bool(overview["totals"]["complete"] == tables)

    levada.wait_for(is_complete, LIMIT, node.log_tail)


def cpu_percent(node: Any, seconds: float) -> float:
    before = cpu_seconds(node.pid)
    time.sleep(seconds)
    return float(100 * (cpu_seconds(node.pid) - before) / seconds)


def measure(browser: Any, node: Any, tables: int, runs: int) -> None:
    """Each run begins with an expired survey and an empty browser cache, and its window has two further surveys."""
    window = max(2.4 * SURVEY_SECONDS_PER_TABLE * tables, 3)
    idle, polled, appear = [], [], []

    for _ in range(runs):
        idle.append(cpu_percent(node, window / 2))

        page = browser.new_page()
        start = time.monotonic()
        page.goto(f"{node.rest_url}/ui/#/pipeline/shop")
        page.locator(".tables tbody tr").first.wait_for()
        appear.append(time.monotonic() - start)

        page.get_by_label("Query", exact=True).wait_for()
        polled.append(cpu_percent(node, window))
        page.close()

    figure("page", tables=tables, appear_seconds=statistics.median(appear), idle_cpu_percent=statistics.mean(idle),
           polling_cpu_percent=statistics.mean(polled) - statistics.mean(idle))


def main(options: argparse.Namespace) -> None:
    chromium = os.environ.get("LEVADA_CHROMIUM") or shutil.which("chromium") or shutil.which("google-chrome")

    with pipeline.database() as server, sync_playwright() as playwright:
        node = daemon("page-levada")
        try:
            start_pipeline(server, node, options.page_tables)
            # Chromium won't start as root with its sandbox.
            browser = playwright.chromium.launch(executable_path=chromium, args=["--no-sandbox"] if os.geteuid() == 0 else [])
            measure(browser, node, options.page_tables, options.runs)
        finally:
            node.stop()
