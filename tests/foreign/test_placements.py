"""Checks that `make test-placements` tests what it says: the connectors come from the libraries."""

import pytest
import requests

import levada


@pytest.mark.skipif(not levada.PLACEMENT, reason="for make test-placements")
def test_the_libraries_replace_every_built_in_connector_of_their_crates(rest):
    catalog = requests.get(f"{rest}/v1/plugins", timeout=30).json()
    assert catalog["refused"] == []
    left = [plugin["class"] for plugin in catalog["plugins"] if plugin["placement"] != levada.PLACEMENT]
    assert [name for name in left if "Iceberg" not in name] == [], "list them in connectors/*/plugin/src/lib.rs"
