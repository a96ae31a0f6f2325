//! Migrations that send no row events, as the source records them in its offsets.

use crate::{capture::wait_for_slot, server::Server};
use levada_connector_api::{
    SourceOffset, TaskSignal,
    testkit::{Offsets, SourceRun},
};
use serde_json::{Value, json};

fn history(offsets: &Offsets, table: &str) -> Option<SourceOffset> {
    offsets.get(json!({ "server": "p", "levada_table": format!("public.{table}") }).as_object().unwrap())
}

/// Each change as `certainty subject`.
fn changes(offsets: &Offsets, table: &str) -> Vec<String> {
    let history = history(offsets, table).unwrap_or_default();
    let line =
        |change: &Value| format!("{} {}", change["certainty"].as_str().unwrap(), change["subject"].as_str().unwrap());
    history.get("levada_changes").and_then(Value::as_array).into_iter().flatten().map(line).collect()
}

fn commit_until(run: &mut SourceRun, what: &str, mut is_done: impl FnMut() -> bool) {
    crate::server::until(what, || {
        run.poll().unwrap();
        run.commit().unwrap();
        is_done()
    });
}

/// The changes after a rewrite has filled the new column `c`.
const FILLED: &[&str] = &["likely added c", "possible rewrite"];

/// A table's name, its migration with `@` for that name, and the expected changes.
const MIGRATIONS: &[(&str, &str, &[&str])] = &[
    ("indexed", "CREATE UNIQUE INDEX ON @ (a); CREATE INDEX ON @ (n); ANALYZE @; GRANT SELECT (a) ON @ TO PUBLIC", &[]),
    ("widened", "ALTER TABLE @ ALTER a TYPE varchar(99), ALTER n SET NOT NULL, ALTER n SET DEFAULT 1, ADD c int", &[]),
    ("emptied", "DELETE FROM @; ALTER TABLE @ RENAME a TO b", &[]),
    ("hidden", "ALTER TABLE @ ADD secret int DEFAULT 1", &[]),
    ("constant", "ALTER TABLE @ ADD c int DEFAULT 1; ALTER TABLE @ ALTER c DROP DEFAULT", &["likely added c"]),
    ("volatile", "ALTER TABLE @ ADD c float8 DEFAULT random()", FILLED),
    ("backfilled", "ALTER TABLE @ ADD c float8 DEFAULT random(); ALTER TABLE @ ALTER c DROP DEFAULT", FILLED),
    ("numbered", "ALTER TABLE @ ADD c serial; ALTER TABLE @ ALTER c DROP DEFAULT", FILLED),
    ("counted", "ALTER TABLE @ ADD c int GENERATED ALWAYS AS IDENTITY; ALTER TABLE @ ALTER c DROP IDENTITY", FILLED),
    (
        "computed",
        "ALTER TABLE @ ADD c int GENERATED ALWAYS AS (n) STORED; ALTER TABLE @ ALTER c DROP EXPRESSION",
        FILLED,
    ),
    ("derived", "ALTER TABLE @ ADD c int; ALTER TABLE @ ALTER c TYPE int USING n", FILLED),
    ("packed", "ALTER TABLE @ ADD c int DEFAULT 1; ALTER TABLE @ ALTER c DROP DEFAULT; CLUSTER @ USING @_pkey", FILLED),
    ("drawn", "CREATE DOMAIN lot AS float8 DEFAULT random(); ALTER TABLE @ ADD c lot", FILLED),
    ("checked", "CREATE DOMAIN size AS int DEFAULT 1 CHECK (VALUE > 0); ALTER TABLE @ ADD c size", FILLED),
    ("preset", "CREATE DOMAIN level AS int DEFAULT 1; ALTER TABLE @ ADD c level", &["likely added c"]),
    ("changed", "ALTER TABLE @ ADD c int DEFAULT 1; ALTER TABLE @ ALTER c SET DEFAULT 2", &["likely added c"]),
    ("unfilled", r#"ALTER TABLE @ ADD "C c" int; CLUSTER @ USING @_pkey"#, &["possible rewrite"]),
    ("renamed", "ALTER TABLE @ RENAME a TO b", &["certain renamed b"]),
    ("readded", "ALTER TABLE @ DROP a, ADD a text", &["certain added a"]),
    ("retyped", "ALTER TABLE @ ALTER n TYPE bigint USING n * 100", &["likely type n", "possible rewrite"]),
    ("domained", "CREATE DOMAIN amount AS int; ALTER TABLE @ ALTER n TYPE amount", &["possible type n"]),
    ("inherited", "CREATE TABLE heir () INHERITS (@)", &["notice omitted"]),
    ("clustered", "CLUSTER @ USING @_pkey", &["possible rewrite"]),
    ("rekeyed", "ALTER TABLE @ DROP CONSTRAINT @_pkey, ADD PRIMARY KEY (id, n) INCLUDE (a)", &["certain key"]),
    ("swapped", "CREATE TABLE x (LIKE @ INCLUDING ALL); DROP TABLE @; ALTER TABLE x RENAME TO @", &["likely swap"]),
    ("dropped", "DROP TABLE @", &["notice gone"]),
    ("shaped", "ALTER TABLE @ ADD b box", &["notice omitted"]),
];

#[levada_server_test::needs_server]
#[test]
fn a_role_without_superuser_privileges_finds_the_migrations_of_its_downtime() {
    let server = Server::start();
    let create = |(name, ..): &(&str, &str, &[&str])| {
        format!("CREATE TABLE {name} (id int PRIMARY KEY, a varchar(9), n int); INSERT INTO {name} VALUES (1, 'x', 1);")
    };
    server.sql(&MIGRATIONS.iter().map(create).collect::<String>());
    server.sql(
        "CREATE TYPE color AS ENUM ('red'); CREATE DOMAIN paint AS color;
         CREATE TABLE painted (id int PRIMARY KEY, c paint, cs color[]); INSERT INTO painted VALUES (1, 'red', '{red}');
         CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE grown (LIKE parted INCLUDING ALL) PARTITION BY LIST (id);
         CREATE TABLE one PARTITION OF parted FOR VALUES IN (1); CREATE TABLE nine PARTITION OF parted FOR VALUES IN (9);
         INSERT INTO parted VALUES (1);
         CREATE TABLE split (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE rest PARTITION OF split DEFAULT;
         INSERT INTO split VALUES (1);
         CREATE PUBLICATION dbz_publication FOR ALL TABLES WITH (publish_via_partition_root = true);
         CREATE ROLE reader LOGIN REPLICATION; GRANT pg_read_all_data TO reader",
    );
    let keys = [
        ("database.user", "reader"),
        ("column.exclude.list", ".*secret"),
        ("masking.future.list", ".*secret"),
        ("text.fallback.enabled", "false"),
    ];
    let offsets = Offsets::default();
    let mut run = server.source(&keys, &offsets);
    run.take(MIGRATIONS.len() + 3).unwrap();
    run.commit().unwrap();
    run.stop();
    for (name, migration, _) in MIGRATIONS {
        assert!(history(&offsets, name).is_some() && changes(&offsets, name).is_empty(), "{name}");
        server.sql(&migration.replace('@', name));
    }
    server.sql(
        "ALTER TYPE color RENAME VALUE 'red' TO 'pink'; CREATE TABLE fresh PARTITION OF grown FOR VALUES IN (1);
         CREATE TABLE two (id int PRIMARY KEY); INSERT INTO two VALUES (2); ALTER TABLE parted ATTACH PARTITION two FOR VALUES IN (2);
         DROP TABLE nine; ALTER TABLE parted ADD c int DEFAULT 1;
         ALTER TABLE split ADD c float8 DEFAULT random(), ADD d int; ALTER TABLE split ALTER c DROP DEFAULT",
    );
    let mut run = server.source(&keys, &offsets);
    commit_until(&mut run, "the first scan is stored", || !changes(&offsets, "renamed").is_empty());
    for (name, _, expected) in MIGRATIONS {
        assert_eq!(changes(&offsets, name), *expected, "{name}");
    }
    assert_eq!(changes(&offsets, "painted"), ["likely label c", "likely label cs"]);
    assert_eq!(changes(&offsets, "parted"), ["likely added c", "likely detach", "likely attach"]);
    assert_eq!(changes(&offsets, "split"), FILLED);
    assert!(changes(&offsets, "grown").is_empty());
    assert_eq!(run.context.problems(), []);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_running_source_finds_truncations_shifted_keys_and_new_tables() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE keyless (v int); ALTER TABLE keyless REPLICA IDENTITY FULL;
         CREATE TABLE shifted (id int PRIMARY KEY DEFERRABLE); ALTER TABLE shifted REPLICA IDENTITY FULL;
         INSERT INTO shifted VALUES (1), (2); INSERT INTO keyless VALUES (1)",
    );
    let offsets = Offsets::default();
    let mut run = server.source(&[("publication.autocreate.mode", "filtered")], &offsets);
    run.take(3).unwrap();
    wait_for_slot(&server, &mut run);
    server.sql("TRUNCATE t; UPDATE shifted SET id = id + 1; CREATE TABLE unused (id int PRIMARY KEY)");
    server.sql("CREATE TABLE outbox (id int PRIMARY KEY); INSERT INTO outbox VALUES (1); DELETE FROM outbox");
    server.sql("CREATE TABLE loaded (id int PRIMARY KEY); INSERT INTO loaded VALUES (1)");
    commit_until(&mut run, "all are found", || {
        changes(&offsets, "t").len() == 2
            && history(&offsets, "loaded").is_some()
            && history(&offsets, "unused").is_some()
            && history(&offsets, "outbox").is_some()
    });
    assert!(changes(&offsets, "t").contains(&"likely truncate".to_owned()));
    assert_eq!(changes(&offsets, "shifted"), ["notice deferrable", "likely shift"]);
    assert_eq!(changes(&offsets, "loaded"), ["likely new"]);
    assert_eq!(changes(&offsets, "outbox"), ["notice emptied"]);
    assert!(changes(&offsets, "unused").is_empty());

    let text =
        json!({ "type": "execute-snapshot", "data": { "data-collections": ["public.loaded", "public.keyless"] } });
    run.context.signal(TaskSignal { id: "levada-resync-1".to_owned(), text: text.to_string(), next: None });
    let done = json!({ "id": "levada-resync-1", "done": true, "unread": ["public.keyless"] });
    let position = || offsets.get(json!({ "server": "p" }).as_object().unwrap()).unwrap();
    commit_until(&mut run, "the offset confirms the read", || position().get("levada_resync") == Some(&done));
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn what_a_publication_has_omitted_for_a_while_is_found() {
    let server = Server::newer(&[]);
    server.sql(
        "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY); CREATE TABLE c (id int PRIMARY KEY);
         INSERT INTO a VALUES (1); CREATE PUBLICATION dbz_publication FOR TABLE a, b, c",
    );
    let (keys, offsets) = ([("publication.autocreate.mode", "disabled")], Offsets::default());
    let mut run = server.source(&keys, &offsets);
    run.take(1).unwrap();
    wait_for_slot(&server, &mut run);
    run.commit().unwrap();
    for (table, statements, expected) in [
        ("a", "@ DROP TABLE a; @ ADD TABLE a", "likely restricted"),
        ("b", "@ SET TABLE a, b WHERE (id > 5), c", "likely refiltered"),
        (
            "c",
            "@ SET (publish = 'insert'); @ SET (publish = 'insert, update, delete, truncate')",
            "possible restricted",
        ),
    ] {
        run.stop();
        crate::server::until("the slot is free", || server.streams() == 0);
        assert!(changes(&offsets, table).is_empty(), "{table}");
        server.sql(&statements.replace('@', "ALTER PUBLICATION dbz_publication"));
        run = server.source(&keys, &offsets);
        commit_until(&mut run, "the scan is stored", || !changes(&offsets, table).is_empty());
        assert_eq!(changes(&offsets, table), [expected]);
    }
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn an_empty_partition_that_the_role_may_not_read_is_no_change() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE grown (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE g1 PARTITION OF grown FOR VALUES IN (1);
         CREATE TABLE filled (LIKE grown INCLUDING ALL) PARTITION BY LIST (id); CREATE TABLE f1 PARTITION OF filled FOR VALUES IN (1);
         INSERT INTO grown VALUES (1); INSERT INTO filled VALUES (1);
         CREATE PUBLICATION dbz_publication FOR ALL TABLES WITH (publish_via_partition_root = true);
         CREATE ROLE reader LOGIN REPLICATION; GRANT SELECT ON grown, filled TO reader",
    );
    let (keys, offsets) = ([("database.user", "reader")], Offsets::default());
    let mut run = server.source(&keys, &offsets);
    run.take(2).unwrap();
    run.commit().unwrap();
    run.stop();

    server.sql(
        "CREATE TABLE g2 (LIKE grown); ALTER TABLE grown ATTACH PARTITION g2 FOR VALUES IN (2);
         CREATE TABLE f2 (LIKE filled); INSERT INTO f2 VALUES (2); ALTER TABLE filled ATTACH PARTITION f2 FOR VALUES IN (2)",
    );
    let mut run = server.source(&keys, &offsets);
    commit_until(&mut run, "the scan is stored", || !changes(&offsets, "filled").is_empty());
    assert_eq!(changes(&offsets, "filled"), ["likely attach"]);
    assert!(changes(&offsets, "grown").is_empty());
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_table_that_has_left_the_publication_with_its_root_or_its_schema_is_found() {
    let server = Server::newer(&[]);
    server.sql(
        "CREATE SCHEMA other; CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1);
         CREATE TABLE moved (LIKE a INCLUDING ALL); CREATE TABLE root (LIKE a INCLUDING ALL) PARTITION BY LIST (id);
         CREATE TABLE one PARTITION OF root FOR VALUES IN (1); CREATE TABLE two PARTITION OF root FOR VALUES IN (2);
         CREATE PUBLICATION roots FOR TABLE a, root; CREATE PUBLICATION schemas FOR TABLES IN SCHEMA public",
    );
    let by_root = [
        ("one", "ALTER TABLE root DETACH PARTITION one; ALTER TABLE root ATTACH PARTITION one FOR VALUES IN (1)"),
        ("two", "@ DROP TABLE root; @ ADD TABLE root"),
    ];
    let by_schema = [
        (
            "moved",
            "ALTER TABLE moved SET SCHEMA other; ALTER TABLE other.moved SET SCHEMA public; ALTER TABLE a ADD n int",
        ),
        ("a", "@ DROP TABLES IN SCHEMA public; @ ADD TABLES IN SCHEMA public"),
    ];
    for (name, steps) in [("roots", by_root), ("schemas", by_schema)] {
        let keys = [("publication.autocreate.mode", "disabled"), ("publication.name", name), ("slot.name", name)];
        let offsets = Offsets::default();
        let mut run = server.source(&keys, &offsets);
        run.take(1).unwrap();
        commit_until(&mut run, "it streams", || server.streams() == 1);
        for (table, statements) in steps {
            run.stop();
            crate::server::until("the slot is free", || server.streams() == 0);
            assert!(changes(&offsets, table).is_empty(), "{table}");
            server.sql(&statements.replace('@', &format!("ALTER PUBLICATION {name}")));
            run = server.source(&keys, &offsets);
            commit_until(&mut run, "the scan is stored", || !changes(&offsets, table).is_empty());
            assert_eq!(changes(&offsets, table), ["likely restricted"]);
        }
        run.stop();
        crate::server::until("the slot is free", || server.streams() == 0);
    }
}

#[levada_server_test::needs_server]
#[test]
fn a_backlog_keeps_its_names_and_later_changes_get_the_present_ones() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE events (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE rest PARTITION OF events DEFAULT;
         CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE idle (id int PRIMARY KEY); INSERT INTO t VALUES (0)",
    );
    let keys = [("publication.autocreate.mode", "filtered"), ("publish.via.partition.root", "true")];
    let offsets = Offsets::default();
    let mut run = server.source(&keys, &offsets);
    run.take(1).unwrap();
    wait_for_slot(&server, &mut run);
    run.commit().unwrap();
    run.stop();
    crate::server::until("the slot is free", || server.streams() == 0);

    server.sql("INSERT INTO events VALUES (1); ALTER TABLE events RENAME TO visits");
    server.sql("ALTER TABLE t RENAME TO brief; INSERT INTO brief VALUES (1); ALTER TABLE brief RENAME TO t");
    let mut run = server.source(&keys, &offsets);
    let topics: Vec<_> = run.take(2).unwrap().iter().map(|record| record.topic.to_string()).collect();
    assert_eq!(topics, ["p.public.events", "p.public.brief"]);

    commit_until(&mut run, "the missing change is reported", || changes(&offsets, "t") == ["likely new"]);
    assert_eq!(changes(&offsets, "visits"), ["likely new"]);
    assert!(changes(&offsets, "idle").is_empty());

    // The name changes once the stream has reached the scan. The comparison finds the rows before that.
    let mut id = 1;
    crate::server::until("a change has the present name", || {
        id += 1;
        server.sql(&format!("INSERT INTO visits VALUES ({id})"));
        *run.take(1).unwrap()[0].topic == *"p.public.visits"
    });
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_partitioned_table_that_moves_into_a_published_schema_is_streamed_and_compared() {
    let partitioned = |name: &str| {
        format!(
            "CREATE TABLE {name} (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE {name}_p PARTITION OF {name} DEFAULT;"
        )
    };
    let server = Server::start();
    server.sql(
        "CREATE SCHEMA staging; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (0);
         CREATE PUBLICATION dbz_publication FOR TABLES IN SCHEMA public WITH (publish_via_partition_root = true)",
    );
    let keys = [
        ("schema.include.list", "public"),
        ("publish.via.partition.root", "true"),
        ("status.update.interval.ms", "200"),
    ];
    let offsets = Offsets::default();
    let mut run = server.source(&keys, &offsets);
    run.take(1).unwrap();
    wait_for_slot(&server, &mut run);

    // The server's session has seen the partition while it was not published.
    server.sql(&(partitioned("staging.events") + &partitioned("created") + "INSERT INTO staging.events VALUES (1)"));
    server.sql("ALTER TABLE staging.events SET SCHEMA public");
    commit_until(&mut run, "the table is due for a comparison", || {
        let history = history(&offsets, "events").map(Value::Object).unwrap_or_default();
        history.to_string().contains("some changes may")
    });
    assert!(changes(&offsets, "created").is_empty());

    server.sql("INSERT INTO events VALUES (2)");
    assert_eq!(&*run.take(1).unwrap()[0].topic, "p.public.events");
    run.stop();
}
