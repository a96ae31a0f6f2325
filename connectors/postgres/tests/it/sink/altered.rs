//! Column types that change while the sink runs, and values that their column would round.

use super::world::{Class, Given, int, record};
use crate::server::Server;
use levada_connector_api::{Schema, SchemaType, Severity, SinkRecord, Value};
use std::sync::Arc;

const UPSERT: [(&str, &str); 2] = [("insert.mode", "upsert"), ("pk.mode", "record_key")];

fn field(schema: Schema, value: Value) -> Given {
    ("v", schema.optional(), value)
}

fn double(value: f64) -> Given {
    field(Schema::new(SchemaType::Float64), Value::Float64(value))
}

fn long(value: i64) -> Given {
    field(Schema::new(SchemaType::Int64), Value::Int64(value))
}

fn string(value: &str) -> Given {
    field(Schema::new(SchemaType::String), Value::string(value))
}

/// 2024-02-29 plus `micros` microseconds.
fn timestamp(micros: i64) -> Given {
    field(
        Schema::new(SchemaType::Int64).named("io.debezium.time.MicroTimestamp"),
        Value::Int64(1_709_164_800_000_000 + micros),
    )
}

fn array((_, schema, value): Given) -> Given {
    field(Schema::array(Arc::new(schema)), Value::Array(vec![value]))
}

fn rows(ids: std::ops::Range<i32>, value: &Given) -> Vec<SinkRecord> {
    ids.map(|id| record(id.into(), &[int("id", id)], &[int("id", id), value.clone()])).collect()
}

fn declared(server: &Server) -> String {
    server.sql(
        "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 't'::regclass AND attname = 'v'",
    )
}

#[levada_server_test::needs_server]
#[test]
fn every_write_path_uses_the_type_that_the_column_has_now() {
    let server = Server::start();
    server.sql("CREATE DOMAIN narrow AS real; CREATE DOMAIN wide AS float8");
    let url = format!("jdbc:postgresql://127.0.0.1:{}/d?user=postgres&prepareThreshold=0", server.port());
    // A prepared statement, an unprepared one, COPY into the table, and COPY into a staging table.
    let paths = [(&UPSERT[..], 1), (&[("connection.url", url.as_str())], 1), (&[], 200), (&UPSERT, 1000)];
    let cases = [
        ("real", "float8", double(1.5), double(1.234_567_890_123), "1.234567890123"),
        ("int", "bigint", long(1), long(5_000_000_000), "5000000000"),
        ("date", "timestamp", timestamp(0), timestamp(1_500_000), "2024-02-29 00:00:01.5"),
        ("numeric(5,1)", "numeric(9,3)", double(1.5), double(1.125), "1.125"),
        ("narrow", "wide", double(1.5), double(1.234_567_890_123), "1.234567890123"),
        ("real[]", "float8[]", array(double(1.5)), array(double(1.234_567_890_123)), "{1.234567890123}"),
    ];
    // With rounding allowed, nothing but the check before the commit notices the change.
    for (keys, count) in paths {
        for rounding in ["true", "false"] {
            let mut sink = server.sink(Class::Confluent, &[keys, &[("rounding.allowed", rounding)]].concat());
            for (before, after, first, second, expected) in &cases {
                server.sql(&format!("DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, v {before})"));
                sink.put(&rows(0..count, first)).unwrap();
                server.sql(&format!("ALTER TABLE t ALTER v TYPE {after}"));
                sink.put(&rows(count..2 * count, second)).unwrap();
                let written = server.sql(&format!("SELECT count(*), min(v::text) FROM t WHERE id >= {count}"));
                assert_eq!(written, format!("{count}|{expected}"), "{before}, {keys:?}, {rounding}");
            }
            sink.stop();
        }
    }
}

#[levada_server_test::needs_server]
#[test]
fn an_alter_that_commits_while_the_write_waits_is_noticed() {
    let server = Server::with(&["default_transaction_isolation=serializable"]);
    server.sql("CREATE TABLE t (id int PRIMARY KEY, v real)");
    let keys = [&UPSERT[..], &[("rounding.allowed", "true"), ("exactly.once.mode", "transaction")]].concat();
    let mut sink = server.sink(Class::Confluent, &keys);
    sink.put(&rows(0..1, &double(1.5))).unwrap();
    let alter = server.transaction("ALTER TABLE t ALTER v TYPE float8");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            server.wait_for("SELECT FROM pg_locks WHERE NOT granted");
            alter.commit();
        });
        sink.put(&rows(1..2, &double(1.234_567_890_123))).unwrap();
    });
    assert_eq!(server.sql("SELECT v FROM t WHERE id = 1"), "1.234567890123");
    sink.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_value_that_its_column_would_change_is_rejected_with_the_column() {
    let server = Server::start();
    server.sql("CREATE DOMAIN price AS numeric(8,2); CREATE DOMAIN cost AS price; CREATE TYPE mood AS ENUM ('sad')");
    let mut sink = server.sink(Class::Confluent, &UPSERT);
    sink.context.tolerate_errors();
    let cases = [
        ("real", double(0.1), double(1.234_567_890_123)),
        ("float8", long(1 << 60), long((1 << 60) + 1)),
        ("numeric(8,2)", double(1.25), double(1.255)),
        ("cost", string("1.25"), string("1.255")),
        ("price[]", array(double(1.25)), array(double(1.255))),
        ("money", double(1.25), double(1.255)),
        ("date", timestamp(0), timestamp(1)),
        ("timestamp(3)", timestamp(1000), timestamp(1)),
        ("timestamptz(0)[]", array(timestamp(0)), array(timestamp(1000))),
        ("time", string("10:00"), timestamp(0)),
        ("varchar(2)", string("a "), string("ab ")),
        // The server rejects these without naming the column.
        ("varchar(2)", string("ab"), string("abc")),
        ("int", long(1), long(1 << 40)),
        ("numeric(3,1)", long(99), long(100)),
        ("mood", string("sad"), string("glad")),
        ("jsonb", string("{}"), string("{")),
    ];
    for (index, (kind, fits, changes)) in cases.iter().enumerate() {
        server.sql(&format!("DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, v {kind})"));
        sink.put(&[rows(0..1, fits), rows(1..2, changes)].concat()).unwrap();
        assert_eq!(server.sql("SELECT id FROM t"), "0", "{kind}");
        let reported = sink.context.reported();
        assert!(
            reported.len() == index + 1 && reported[index].1.contains("column v "),
            "{kind}: {:?}",
            reported.last()
        );
    }
    sink.stop();
}

#[levada_server_test::needs_server]
#[test]
fn columns_are_widened_only_on_request_and_without_loss() {
    let server = Server::start();
    server.sql("CREATE DOMAIN small AS int");
    let mut sink = server.sink(Class::Confluent, &[&UPSERT[..], &[("widen.columns", "true")]].concat());
    let int32 = field(Schema::new(SchemaType::Int32), Value::Int32(7));
    let day = field(Schema::new(SchemaType::Int32).named("io.debezium.time.Date"), Value::Int32(19_782));
    let float = field(Schema::new(SchemaType::Float32), Value::Float32(1.1));
    for (before, first, second, after, expected) in [
        ("int", int32.clone(), long(1 << 40), "bigint", "7 1099511627776"),
        ("int[]", array(int32.clone()), array(long(1 << 40)), "bigint[]", "{7} {1099511627776}"),
        ("real", float, double(0.1), "double precision", "1.100000023841858 0.1"),
        ("date", day, timestamp(1), "timestamp without time zone", "2024-02-29 00:00:00 2024-02-29 00:00:00.000001"),
        ("varchar(1)", int32.clone(), string("long"), "text", "7 long"),
        ("bigint", int32.clone(), double(2.0), "bigint", "7 2"),
        ("small", int32, long(2), "small", "7 2"),
    ] {
        server.sql(&format!("DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, v {before})"));
        // Both schemas in one batch.
        sink.put(&[rows(0..1, &first), rows(1..2, &second)].concat()).unwrap();
        assert_eq!(declared(&server), after);
        assert_eq!(server.sql("SELECT string_agg(v::text, ' ' ORDER BY id) FROM t"), expected);
    }
    // Another task has chosen a wider type since this one read the table.
    server.sql("DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, v smallint)");
    sink.put(&rows(0..1, &field(Schema::new(SchemaType::Int16), Value::Int16(1)))).unwrap();
    server.sql("ALTER TABLE t ALTER v TYPE numeric; UPDATE t SET v = 1.5");
    sink.put(&rows(1..2, &long(3))).unwrap();
    assert_eq!((declared(&server).as_str(), server.sql("SELECT sum(v) FROM t").as_str()), ("numeric", "4.5"));
    sink.stop();
}

#[levada_server_test::needs_server]
#[test]
fn values_within_ranges_arrays_and_composites_are_not_rounded() {
    let server = Server::start();
    server.sql(
        "CREATE DOMAIN price AS numeric(4,1); CREATE TYPE price_range AS RANGE (subtype = price);
         CREATE TYPE days AS RANGE (subtype = date); CREATE TYPE item AS (name text, cost price);
         CREATE TYPE basket AS (best item, others item[], sizes numeric(4,1)[], span price_range, stay daterange)",
    );
    let whole: fn(&str) -> Given = string;
    let element: fn(&str) -> Given = |text| array(string(text));
    for (kind, given, kept, rounded) in [
        ("price_range", whole, "[1.5,2.5]", "[1.5,2.55]"),
        ("price_multirange", whole, "{[1.5,2.5),(3.5,)}", "{[1.5,2.5),(3.55,)}"),
        ("days", whole, "empty", r#"["2024-01-01 10:00",)"#),
        ("item[]", element, r#"("a"",1.55",1.5)"#, r#"("a"",1.5",1.55)"#),
        ("item[]", whole, r#"{NULL,"(\"a,1.55\",1.5)"}"#, r#"{NULL,"(\"a,1.5\",1.55)"}"#),
        ("basket", whole, r#"("(a,1.5)",,,,)"#, r#"("(a,1.55)",,,,)"#),
        ("basket", whole, r#"(,"{""(a,1.5)""}",,,)"#, r#"(,"{""(a,1.55)""}",,,)"#),
        ("basket", whole, "(,,{1.5},,)", "(,,{1.55},,)"),
        ("basket", whole, r#"(,,,"[1.5,)",)"#, r#"(,,,"[1.55,)",)"#),
        ("basket", whole, "(,,,,empty)", r#"(,,,,"[2024-01-01 10:00,)")"#),
        ("\"char\"[]", whole, "[0:1]={NULL,a}", "{{a},{ab}}"),
        ("real[]", whole, "{1.2345672e+06,0.1,0,NaN}", "{16777217}"),
        ("float8[]", whole, "{9.999999999999999e+22}", "{9007199254740993}"),
    ] {
        server.sql(&format!("DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, v {kind})"));
        let mut sink = server.sink(Class::Confluent, &UPSERT);
        sink.put(&rows(0..1, &given(kept))).unwrap();
        let error = sink.put(&rows(1..2, &given(rounded))).expect_err(rounded).to_string();
        assert!(error.contains("rounding.allowed"), "{rounded}: {error}");
        assert_eq!(server.sql("SELECT count(*) FROM t"), "1");
    }
}

#[levada_server_test::needs_server]
#[test]
fn a_numeric_column_reports_the_units_of_its_dates() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, v bigint)");
    let date = field(Schema::new(SchemaType::Int32).named("io.debezium.time.Date"), Value::Int32(1));
    let avro = |logical: &str| {
        let mut given = long(1);
        given.1.parameters.insert("levada.avro.logical.type".to_owned(), logical.to_owned());
        given
    };
    for (class, first, second, unit) in [
        (Class::Confluent, date.clone(), timestamp(0), "days"),
        (Class::Aiven, timestamp(0), date, "microseconds"),
        (Class::Debezium, avro("timestamp-nanos"), avro("timestamp-micros"), "nanoseconds"),
    ] {
        server.sql("TRUNCATE t");
        let mut sink = server.sink(class, &[]);
        for (id, value, severity) in [(0, first, Severity::Note), (1, second, Severity::Degraded)] {
            sink.put(&rows(id..id + 1, &value)).unwrap();
            let problems = sink.context.problems();
            assert!(matches!(&problems[..], [it] if it.severity == severity && it.text.contains(unit)), "{problems:?}");
        }
        sink.stop();
    }
}
