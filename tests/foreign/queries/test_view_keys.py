"""The views of partitions with keys of their own, of archives, and of the files of release 0.3.0."""
import concurrent.futures
import re
from typing import Any

import duckdb
import pytest

from fixtures import levada
from fixtures.changes.configs import database, pg  # noqa: F401
from fixtures.changes.view_oracle import Lake
from fixtures.databases import postgres
from fixtures.databases.partitions import ARCHIVE, create_partitioned, remove
from fixtures.releases import releases


@pytest.mark.slow
def test_two_partitions_can_have_the_same_id(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("""CREATE SCHEMA copy; CREATE TABLE copy.t (id int NOT NULL, part int, v int) PARTITION BY LIST (part);
              CREATE TABLE copy.p1 PARTITION OF copy.t (PRIMARY KEY (id)) FOR VALUES IN (1);
              CREATE TABLE copy.p2 PARTITION OF copy.t (PRIMARY KEY (id)) FOR VALUES IN (2);
              INSERT INTO copy.t SELECT id, part, 0 FROM generate_series(1, 4) id, generate_series(1, 2) part""")
    lake = Lake(daemons(), pg)
    lake.check("t")
    assert lake.truncations("t") == 0

    pg.sql("UPDATE copy.p1 SET v = 1 WHERE id = 1; DELETE FROM copy.p2 WHERE id = 2")
    lake.check("t")

    pg.sql(re.findall("`(ALTER TABLE [^`]*)`", lake.run("why", "shop"))[0])
    lake.check("t")
    truncations = lake.truncations("t")

    pg.sql("UPDATE copy.p2 SET v = 2 WHERE id = 3; DELETE FROM copy.p1 WHERE id = 4")
    lake.check("t")
    lake.run("verify", "lake")
    assert lake.truncations("t") == truncations
    assert "REPLICA IDENTITY" not in lake.run("why", "shop")


@pytest.mark.slow
def test_a_partition_that_no_scan_has_seen_loses_its_rows(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE SCHEMA copy")
    create_partitioned(pg)
    lake = Lake(daemons(), pg)
    lake.wait()

    pg.sql("""CREATE TABLE copy.brief PARTITION OF copy.t FOR VALUES FROM (50) TO (60);
              INSERT INTO copy.t VALUES (50, 1), (51, 1); DROP TABLE copy.brief""")
    lake.check("t")
    assert lake.truncations("t") == 0


@pytest.mark.parametrize("database", ["postgres", pytest.param("mariadb", marks=pytest.mark.slow)], indirect=True)
def test_an_archive_keeps_a_renamed_column_and_a_resync_warns(daemons: Any, database: Any) -> None:  # noqa: F811
    create_partitioned(database)
    lake = Lake(daemons(), database, **ARCHIVE)
    lake.wait()
    assert "archive" not in lake.run("resync", "shop", "t", "--dry-run")

    remove(database, "DROP", "p0")
    database.sql("ALTER TABLE copy.t RENAME COLUMN v TO w; UPDATE copy.t SET w = NULL WHERE id = 29")
    lake.wait()

    # `verify` advises this key for one table, and it must not cost the others their views.
    lake.run("connectors", "config", "lake", "--set", "transforms.changes.keyless.old.rows=true")
    with lake.reader() as sql:
        assert sql.sql("SELECT count(*), sum(w) FROM t").fetchall() == [(30, 29)]
    assert "ends its archive" in lake.run("resync", "shop", "t", "--dry-run")


@pytest.mark.slow
def test_an_archive_with_a_renamed_key_is_equal(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    pg.sql("CREATE SCHEMA copy")
    create_partitioned(pg)
    lake = Lake(daemons(), pg, **ARCHIVE)
    lake.wait()

    remove(pg, "DROP", "p0")
    pg.sql("ALTER TABLE copy.t RENAME COLUMN id TO code")
    lake.wait()

    with lake.reader() as sql:
        assert sql.sql("SELECT code FROM t ORDER BY code").fetchall() == [(code,) for code in range(30)]
    assert lake.truncations("t") == 0
    assert "10 rows that the source lacks" in lake.run("verify", "lake")


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_the_files_of_0_3_0_get_right_views_without_a_truncation(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    keys = {"keyed": "PRIMARY KEY (taken)", "nullable": "UNIQUE (code)", "relaxed": "UNIQUE (id)"}

    def in_each_table(statements: str) -> None:
        for table, key in keys.items():
            pg.sql(statements.format(t=f"copy.{table}", key=key))

    pg.sql("CREATE SCHEMA copy")
    in_each_table("""
        CREATE TABLE {t} (id int NOT NULL, code int, taken timestamp, seen timestamptz, amount numeric(38, 0), {key});
        ALTER TABLE {t} REPLICA IDENTITY FULL;
        INSERT INTO {t} SELECT n, NULL, '2024-03-10 00:30'::timestamp + n * interval '1 hour', '2024-01-01', n
        FROM generate_series(1, 5) n""")
    lake = Lake(daemons(binary=releases.binary("8539438d", feature="postgres")), pg)
    lake.wait()
    in_each_table("UPDATE {t} SET amount = 7 WHERE id = 1")
    lake.wait()
    in_each_table("""
        ALTER TABLE {t} ALTER taken TYPE timestamptz, ALTER seen TYPE timestamp, ALTER id DROP NOT NULL;
        DELETE FROM {t} WHERE id = 3;
        ALTER TABLE {t} ALTER amount TYPE numeric;
        UPDATE {t} SET amount = 1.25, id = NULL WHERE id IN (1, 4)""")
    lake.wait()

    lake.node.stop()
    lake.node.binary = levada.BINARY
    lake.node.start()
    lake.check(*keys)

    with lake.reader() as sql:
        in_each_table("UPDATE {t} SET amount = 0.75 WHERE id = 5")
        lake.wait()
        for table in keys:
            lake.compare(sql, table)
            assert lake.truncations(table) == 0


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_an_upgrade_replaces_only_the_partitioned_tables_whose_rows_have_changed(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    truncations = {"updated": 1, "deleted": 1, "idle": 0, "busy": 0}
    pg.sql("CREATE SCHEMA copy; CREATE SEQUENCE ids START 3")
    for name in truncations:
        pg.sql(f"""CREATE TABLE copy.{name} (id int NOT NULL, v int) PARTITION BY RANGE (id);
                   CREATE TABLE copy.{name}_all PARTITION OF copy.{name} (PRIMARY KEY (id)) DEFAULT;
                   INSERT INTO copy.{name} VALUES (1, 1), (2, 2)""")
    lake = Lake(daemons(binary=releases.binary("8539438d", feature="postgres")), pg)
    lake.wait()
    pg.sql("UPDATE copy.updated SET v = 3 WHERE id = 1; DELETE FROM copy.deleted WHERE id = 1")
    lake.wait()

    lake.node.binary = levada.BINARY
    lake.node.restart()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        healthy = pool.submit(lake.check, "updated", "deleted", "idle")
        while concurrent.futures.wait([healthy], 0.05).not_done:
            pg.sql("INSERT INTO copy.busy VALUES (nextval('ids'))")
        healthy.result()

    lake.check("busy")
    assert {name: lake.truncations(name) for name in truncations} == truncations


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_the_files_of_0_3_0_have_only_views_of_records_until_the_upgraded_source_has_started(daemons: Any, pg: postgres.Server) -> None:  # noqa: F811
    wrong = ["nullable", "zoned", "scaled"]
    pg.sql("CREATE SCHEMA copy; CREATE TABLE copy.unused (id int PRIMARY KEY)")
    for name in ["plain", *wrong]:
        pg.sql(f"""CREATE TABLE copy.{name} (id int UNIQUE, seen timestamp, amount numeric(38, 0));
                   ALTER TABLE copy.{name} REPLICA IDENTITY FULL; INSERT INTO copy.{name} VALUES (1, '2024-01-01', 1)""")
    lake = Lake(daemons(binary=releases.binary("8539438d", feature="postgres")), pg)
    lake.wait()
    pg.sql("""INSERT INTO copy.nullable VALUES (NULL), (NULL); ALTER TABLE copy.zoned ALTER seen TYPE timestamptz;
              ALTER TABLE copy.scaled ALTER amount TYPE numeric; INSERT INTO copy.scaled VALUES (2, NULL, 1.25)""")
    lake.wait()
    lake.rest.put("/connectors/shop/stop")
    lake.rest.wait_for_states("shop", "STOPPED")

    lake.node.binary = levada.BINARY
    lake.node.restart()
    with lake.reader() as sql:
        assert sql.sql("SELECT count(*) FROM nullable_records").fetchall() == [(3,)]
        with pytest.raises(duckdb.CatalogException):
            sql.sql("FROM nullable")

    lake.rest.put("/connectors/shop/resume")
    lake.check("plain", *wrong)
