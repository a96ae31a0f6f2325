//! Table creation and evolution, generated columns, and delete and truncate events.

use super::world::{Class, consumed, int, null, record, row, text};
use crate::{capture::wait_for_slot, server::Server};
use levada_connector_api::{Schema, SchemaType, Value, testkit::Offsets};

const MAKE: [(&str, &str); 4] =
    [("insert.mode", "upsert"), ("pk.mode", "record_key"), ("auto.create", "true"), ("auto.evolve", "true")];

fn columns(server: &Server, table: &str) -> String {
    server.sql(&format!(
        "SELECT string_agg(attname || ' ' || format_type(atttypid, atttypmod) || CASE WHEN attnotnull THEN ' !' ELSE '' END
         || coalesce(' =' || pg_get_expr(adbin, adrelid), ''), ', ' ORDER BY attnum)
         FROM pg_attribute a LEFT JOIN pg_attrdef d ON adrelid = attrelid AND adnum = attnum
         WHERE attrelid = '{table}'::regclass AND attnum > 0 AND NOT attisdropped"
    ))
}

#[levada_server_test::needs_server]
#[test]
fn creates_tables_and_only_adds_columns() {
    let server = Server::start();
    let mut sink = server.sink(Class::Confluent, &MAKE);
    let mut count = Schema::new(SchemaType::Int64);
    count.default = Some(Value::Int64(7));
    let first =
        record(0, &[int("id", 1)], &[int("id", 1), text("name", "a"), ("count", count.clone(), Value::Int64(1))]);
    sink.put(&[first]).unwrap();
    assert_eq!(columns(&server, "t"), "id integer !, name text, count bigint ! ='7'::bigint");
    let mut flag = Schema::new(SchemaType::Boolean);
    flag.default = Some(Value::Boolean(true));
    let grown =
        [int("id", 2), text("nick", "n"), ("flag", flag, Value::Boolean(false)), ("count", count, Value::Int64(2))];
    // Old and new schemas in one batch.
    sink.put(&[row(1, 1, "b"), record(2, &[int("id", 2)], &grown), row(3, 3, "c")]).unwrap();
    assert_eq!(
        columns(&server, "t"),
        "id integer !, name text, count bigint ! ='7'::bigint, nick text, flag boolean ! =true"
    );
    assert_eq!(server.sql("SELECT string_agg(t::text, ' ' ORDER BY id) FROM t"), "(1,b,1,,t) (2,,2,n,f) (3,c,7,,t)");
    let required = record(4, &[int("id", 4)], &[int("id", 4), int("needed", 1)]);
    let error = sink.put(&[required]).unwrap_err().to_string();
    assert!(error.contains("required without a default"), "{error}");
    let nested = Schema::map(Schema::new(SchemaType::String).into(), Schema::new(SchemaType::Int32).into()).optional();
    let map = Value::Map(vec![(Value::string("k"), Value::Int32(1))]);
    let nested = record(5, &[int("id", 5)], &[int("id", 5), ("m", nested, map)]);
    let error = sink.put(std::slice::from_ref(&nested)).unwrap_err().to_string();
    assert!(error.contains("nested.values=jsonb"), "{error}");
    sink.stop();
    let mut keys = MAKE.to_vec();
    keys.push(("nested.values", "jsonb"));
    let mut sink = server.sink(Class::Confluent, &keys);
    sink.put(&[nested]).unwrap();
    assert_eq!(server.sql("SELECT m FROM t WHERE id = 5"), "{\"k\": 1}");
    sink.stop();
}

#[levada_server_test::needs_server]
#[test]
fn tasks_can_create_the_same_table_concurrently() {
    let server = std::sync::Arc::new(Server::start());
    let threads: Vec<_> = (0..4)
        .map(|task| {
            let server = std::sync::Arc::clone(&server);
            std::thread::spawn(move || {
                let mut sink = server.sink(Class::Confluent, &MAKE);
                sink.put(&[row(task, task as i32, "a")]).unwrap();
                sink.stop();
            })
        })
        .collect();
    for thread in threads {
        thread.join().unwrap();
    }
    assert_eq!(server.sql("SELECT count(*) FROM t"), "4");
}

#[levada_server_test::needs_server]
#[test]
fn skips_generated_columns() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name text,
           upper text GENERATED ALWAYS AS (upper(name)) STORED)",
    );
    for count in [1, 500] {
        let mut sink = server.sink(Class::Confluent, &MAKE);
        let rows: Vec<_> = (0..count)
            .map(|id| {
                record(id, &[int("id", id as i32)], &[int("id", id as i32), text("name", "n"), text("upper", "other")])
            })
            .collect();
        sink.put(&rows).unwrap();
        sink.stop();
    }
    assert_eq!(server.sql("SELECT count(*), min(id), max(upper) FROM t"), "500|0|N");
}

#[levada_server_test::needs_server]
#[test]
fn replaces_nulls_with_defaults_if_configured() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int, name text)");
    let mut schema = Schema::new(SchemaType::String).optional();
    schema.default = Some(Value::string("d"));
    let record = |offset| record(offset, &[], &[int("id", offset as i32), ("name", schema.clone(), Value::Null)]);
    for (id, class, keys) in [
        (1, Class::Confluent, &[("replace.null.with.default", "true")][..]),
        (2, Class::Confluent, &[]),
        (3, Class::Aiven, &[]),
    ] {
        let mut sink = server.sink(class, keys);
        sink.put(&[record(id)]).unwrap();
        sink.stop();
    }
    assert_eq!(server.sql("SELECT string_agg(t::text, ' ' ORDER BY id) FROM t"), "(1,d) (2,) (3,)");
}

#[levada_server_test::needs_server]
#[test]
fn replicates_a_table_from_its_change_events() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE v (id int PRIMARY KEY, a int, big text); ALTER TABLE v ALTER big SET STORAGE EXTERNAL;
         CREATE TABLE w (LIKE v INCLUDING ALL); INSERT INTO v VALUES (0, 0, 'snapshot')",
    );
    let keys = [("table.include.list", "public.v"), ("skipped.operations", "none")];
    let mut source = server.source(&keys, &Offsets::default());
    let mut records = source.take(1).unwrap();
    wait_for_slot(&server, &mut source);
    server.sql("INSERT INTO v SELECT g, g, repeat('x', 10000) FROM generate_series(1, 20) g");
    server.sql("UPDATE v SET a = a + 100; DELETE FROM v WHERE id % 5 = 0; UPDATE v SET id = id + 50 WHERE id = 7");
    // Each deletion has a tombstone, and a key change is a deletion plus an insert.
    records.extend(source.take(20 + 21 + 5 * 2 + 3).unwrap());
    let sink_keys = [
        ("insert.mode", "upsert"),
        ("primary.key.mode", "record_key"),
        ("delete.enabled", "true"),
        ("truncate.enabled", "true"),
        ("collection.name.format", "w"),
    ];
    let same = "SELECT count(*) FROM v FULL JOIN w USING (id) WHERE v IS DISTINCT FROM w";
    for piece in [1000, 3] {
        let mut sink = server.sink(Class::Debezium, &sink_keys);
        consumed(records.clone(), "t").chunks(piece).for_each(|piece| sink.put(piece).unwrap());
        assert_eq!(server.sql(same), "0", "in pieces of {piece}");
        assert_eq!(server.sql("SELECT count(*) FROM w"), "16");
        sink.stop();
        server.sql("TRUNCATE w");
    }
    server.sql("TRUNCATE v; INSERT INTO v VALUES (1, 2, 'after')");
    let more = source.take(2).unwrap();
    server.sql("INSERT INTO w VALUES (99, 0, 'stale')");
    let mut sink = server.sink(Class::Debezium, &sink_keys);
    sink.put(&consumed(more, "t")).unwrap();
    assert_eq!(server.sql(same), "0");
    sink.stop();
    source.stop();
}

#[levada_server_test::needs_server]
#[test]
fn skips_or_rejects_deletions_that_are_not_enabled() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, name text); INSERT INTO t VALUES (1, 'a')");
    let gone = record(0, &[int("id", 1)], &[]);
    let mut sink = server.sink(Class::Debezium, &[("insert.mode", "upsert"), ("primary.key.mode", "record_key")]);
    sink.put(std::slice::from_ref(&gone)).unwrap();
    sink.stop();
    let mut sink = server.sink(Class::Aiven, &[("insert.mode", "upsert"), ("pk.mode", "record_key")]);
    assert!(sink.put(&[gone]).is_err());
    sink.put(&[record(1, &[int("id", 1)], &[int("id", 1), null("name")])]).unwrap();
    sink.stop();
    assert_eq!(server.sql("SELECT t::text FROM t"), "(1,)");
}

#[levada_server_test::needs_server]
#[test]
fn finds_columns_that_are_added_or_moved_concurrently() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, name text)");
    let mut sink = server.sink(Class::Confluent, &[("insert.mode", "upsert"), ("pk.mode", "record_key")]);
    sink.put(&[row(0, 1, "a")]).unwrap();
    let flag = |value| ("void", Schema::new(SchemaType::Boolean).optional(), Value::Boolean(value));
    let wide =
        |offset, id: i32, value| record(offset, &[int("id", id)], &[int("id", id), text("name", "b"), flag(value)]);
    let error = sink.put(&[wide(1, 2, true)]).unwrap_err().to_string();
    assert!(error.contains("no column void"), "{error}");
    server.sql("ALTER TABLE t ADD void boolean");
    sink.put(&[wide(1, 2, true), row(2, 3, "c")]).unwrap();
    // The table is recreated with its columns in another order. Records with a cached schema must still fill the right
    // columns.
    server.sql("ALTER TABLE t RENAME TO old; CREATE TABLE t (extra int, name text, id int PRIMARY KEY, void boolean)");
    let more = record(3, &[int("id", 4)], &[int("id", 4), text("name", "d"), int("extra", 7)]);
    sink.put(&[row(4, 5, "e"), more]).unwrap();
    sink.stop();
    assert_eq!(server.sql("SELECT string_agg(old::text, ' ' ORDER BY id) FROM old"), "(1,a,) (2,b,t) (3,c,)");
    assert_eq!(server.sql("SELECT string_agg(t::text, ' ' ORDER BY id) FROM t"), "(7,d,4,) (,e,5,)");
}

#[levada_server_test::needs_server]
#[test]
fn plain_json_gets_columns_from_its_values_or_from_a_json_schema() {
    let server = Server::start();
    let json = |offset, text: &str| {
        let object: serde_json::Value = serde_json::from_str(text).unwrap();
        let mut plain = record(offset, &[], &[]);
        plain.value = levada_formats::value_of(object);
        plain
    };
    let value_keys = [("insert.mode", "upsert"), ("pk.mode", "record_value"), ("pk.fields", "id")];
    let creating = [value_keys[0], value_keys[1], value_keys[2], ("auto.create", "true"), ("auto.evolve", "true")];
    let error = server.sink(Class::Confluent, &creating).put(&[json(0, r#"{"id": 1}"#)]).unwrap_err().to_string();
    assert!(error.contains("schemaless.schema.infer=true"), "{error}");
    let inferred = [&creating[..], &[("schemaless.schema.infer", "true")]].concat();
    let mut sink = server.sink(Class::Confluent, &inferred);
    sink.put(&[json(0, r#"{"id": 1, "name": "a"}"#), json(1, r#"{"id": 2, "paid": true, "tags": ["x", "y"]}"#)])
        .unwrap();
    sink.put(&[json(2, r#"{"name": "b", "id": 1}"#)]).unwrap();
    assert_eq!(columns(&server, "t"), "id bigint !, name text, paid boolean, tags text[]");
    assert_eq!(server.sql("SELECT string_agg(t::text, ' ' ORDER BY id) FROM t"), "(1,b,,) (2,,t,\"{x,y}\")");
    let error = sink.put(&[json(3, "[1]")]).unwrap_err().to_string();
    assert!(error.contains("not a JSON object"), "{error}");
    sink.stop();
    server.sql("DROP TABLE t");
    let file = tempfile::NamedTempFile::new().unwrap();
    let schema = r#"{"type": "object", "required": ["id"], "properties": {"id": {"type": "integer"},
        "at": {"type": "string", "format": "date-time"}, "pay": {"type": "number"}}}"#;
    std::fs::write(file.path(), schema).unwrap();
    let given = [&creating[..], &[("schemaless.schema.file", file.path().to_str().unwrap())]].concat();
    let mut sink = server.sink(Class::Confluent, &given);
    sink.put(&[json(0, r#"{"id": 1, "pay": 2, "at": "2024-02-29T12:00:00.123456Z"}"#)]).unwrap();
    assert_eq!(columns(&server, "t"), "id bigint !, at timestamp with time zone, pay double precision");
    assert_eq!(
        server.sql("SELECT (id, at AT TIME ZONE 'UTC', pay)::text FROM t"),
        "(1,\"2024-02-29 12:00:00.123456\",2)"
    );
    sink.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_plain_json_key_that_lacks_a_field_deletes_no_other_rows() {
    let server = Server::start();
    server.sql("CREATE TABLE t (a bigint, b bigint, PRIMARY KEY (a, b)); INSERT INTO t VALUES (1, 1), (1, 2)");
    let delete = |offset, key| {
        let keys = [&MAKE[..], &[("schemaless.schema.infer", "true"), ("delete.enabled", "true")]].concat();
        let mut tombstone = record(offset, &[], &[]);
        tombstone.key = levada_formats::value_of(key);

        let mut sink = server.sink(Class::Confluent, &keys);
        let outcome = sink.put(&[tombstone]);
        sink.stop();
        outcome
    };

    for key in [r#"{"a": 1, "b": null}"#, r#"{"a": 1}"#, r#"{"A": 1}"#] {
        let error = delete(0, serde_json::from_str(key).unwrap()).unwrap_err().to_string();
        assert!(error.contains("key column b"), "{key}: {error}");
    }

    delete(1, serde_json::json!({"a": 1, "b": 1, "unused": null})).unwrap();
    assert_eq!(server.sql("SELECT t::text FROM t"), "(1,2)");

    server.sql("CREATE UNIQUE INDEX ON t (a) INCLUDE (b)");
    delete(2, serde_json::json!({"a": 1})).unwrap();
    assert_eq!(server.sql("SELECT count(*) FROM t"), "0");
}
