"""A table that a record has stopped has a way back."""
import pytest

from mirror import KEYED, SINK
from test_mirror_preset import run, started, wait_for_cause
from test_mirror_safety import advised, pipe, server  # noqa: F401


@pytest.mark.long
def test_the_advised_resynchronization_supersedes_a_rejected_record(pipe):  # noqa: F811
    started(pipe, KEYED, "items", "other")
    pipe.target.database.sql("ALTER TABLE items ADD CHECK (a <> 'bad')")
    pipe.source.sql("UPDATE items SET a = 'bad' WHERE id = 1")
    wait_for_cause(pipe, SINK, "items", "has stopped")
    pipe.source.sql("UPDATE items SET a = 'good'")
    [command] = advised(pipe, "resync")
    run(pipe, 0, *command)
    assert not pipe.differences()
    pipe.source.sql("DELETE FROM items WHERE id = 2")
    pipe.wait_until_equal()
    pipe.wait_until_settled()


@pytest.mark.long
@pytest.mark.parametrize("pipe", ["postgres", "sqlite", "iceberg"], indirect=True)
def test_a_large_value_survives_two_key_changes(pipe):  # noqa: F811
    setup = """CREATE TABLE {t} (id int PRIMARY KEY, n int, body text NOT NULL);
        INSERT INTO {t} SELECT 1, 1, string_agg(md5(g::text), '') FROM generate_series(1, 300) g"""
    started(pipe, setup, "pages")
    pipe.source.sql("UPDATE pages SET id = 2; UPDATE pages SET n = 2; UPDATE pages SET id = 3")
    pipe.wait_until_equal()
    pipe.wait_until_settled()
