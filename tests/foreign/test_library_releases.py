"""The libraries of the last release run on this node, and this release's libraries run on that release's node."""
import pathlib
from typing import Any

import pytest

import levada
import postgres
import releases
from change_files import current_rows, eventually
from test_changes import FILES, create, pg, source  # noqa: F401
from test_libraries import ORDERS, TABLES, libraries  # noqa: F401

# The last release that has only layout 1 of the record batches.
RELEASE = "8539438d"


@pytest.mark.long
@pytest.mark.timeout(7200)
@pytest.mark.parametrize("placement", ["process", "dylib"])
@pytest.mark.parametrize("older", ["libraries", "node"])
def test_rows_cross_between_releases(older: str, placement: str, daemons: Any, pg: postgres.Server,  # noqa: F811
                                     libraries: pathlib.Path) -> None:  # noqa: F811
    binary = releases.binary(RELEASE, feature="postgres") if older == "node" else levada.BINARY
    plugin_path = releases.libraries(RELEASE) if older == "libraries" else libraries
    node = daemons(["connector.builtin.enable=false", f"plugin.placement={placement}"], binary=binary, plugin_path=plugin_path)

    def expect_orders() -> None:
        text = "concat_ws('|', id, item)"
        expected = [(row,) for row in pg.sql(f"SELECT {text} FROM orders ORDER BY id").splitlines()]
        eventually(lambda: current_rows(node.directory / "lake" / ORDERS, text), expected, worker)

    pg.sql(TABLES)
    worker = create(node, shop=source(pg), lake=FILES | {"path": "lake"})
    expect_orders()

    pg.sql("UPDATE orders SET item = repeat('é', id) WHERE id % 7 = 0; DELETE FROM orders WHERE id % 100 = 0")
    expect_orders()
