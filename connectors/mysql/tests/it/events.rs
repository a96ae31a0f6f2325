//! The records and offsets have Debezium's form.

use crate::{
    run::{Run, config, json, on_both_servers, short},
    server::Server,
};
use levada_connector_api::{PreviewLimits, SourceConnector, SourceRecord};
use levada_connector_mysql::MySqlSource;
use serde_json::{Value as Json, json};
use std::time::Duration;

on_both_servers!(
    a_snapshot_is_followed_by_the_stream,
    rows_keep_the_columns_that_they_were_written_with,
    columns_are_filtered_and_masked,
    transactions_and_heartbeats_have_records,
    a_stopped_task_is_not_reported_as_connected,
    a_key_without_an_effect_is_named,
    a_preview_reads_rows,
);

fn field(records: &[SourceRecord], path: &str) -> Json {
    records.iter().map(|record| json(&record.value).pointer(path).cloned().unwrap_or_default()).collect()
}

fn a_snapshot_is_followed_by_the_stream(server: &Server) {
    server.reset(
        "CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(9) DEFAULT 'x'); INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c');
         CREATE TABLE u (n INT); INSERT INTO u VALUES (7), (7); CREATE TABLE v (n INT) ENGINE = MyISAM",
    );
    let mut run = Run::start(server, &[("skipped.operations", "none")]);
    let snapshot = run.sync_records(server);
    assert_eq!(snapshot.iter().map(short).collect::<Vec<_>>(), ["r t 1|a", "r t 2|b", "r t 3|c", "r u 7", "r u 7"]);
    let marks = json!(["first", "true", "last_in_data_collection", "first_in_data_collection", "last"]);
    assert_eq!(field(&snapshot, "/source/snapshot"), marks);

    server.run(
        "INSERT INTO t VALUES (4, 'ü'), (5, NULL); UPDATE t SET name = 'B' WHERE id = 2; UPDATE t SET id = 9 WHERE id = 3;
         DELETE FROM t WHERE id = 1; DELETE FROM u LIMIT 1; INSERT INTO v VALUES (8); TRUNCATE u",
    );
    let stream = run.sync_records(server);
    let expected = [
        "c t 4|ü",
        "c t 5|NULL",
        "u t 2|B",
        "d t 3|c",
        "- t 3",
        "c t 9|c",
        "d t 1|a",
        "- t 1",
        "d u 7",
        "c v 8",
        "t u ",
    ];
    assert_eq!(stream.iter().map(short).collect::<Vec<_>>(), expected);
    assert_eq!((&stream[0].key_schema, &stream[0].value_schema), (&snapshot[0].key_schema, &snapshot[0].value_schema));
    assert_eq!(stream[0].value_schema.as_ref().unwrap().name.as_deref(), Some("p.d.t.Envelope"));
    assert_eq!(
        (stream[3].headers[0].key.as_str(), json(&stream[3].headers[0].value)),
        ("__debezium.newkey", json!({"id": 9}))
    );
    assert_eq!(json(&stream[2].value)["before"], json!({"id": 2, "name": "b"}));
    let source = &json(&stream[1].value)["source"];
    let shown = ["connector", "name", "snapshot", "db", "table", "server_id", "row"].map(|name| source[name].clone());
    assert_eq!(json!(shown), json!(["mysql", "p", "false", "d", "t", server.port, 1]));
    assert!(source["gtid"].is_string() && source["thread"].is_number() == server.is_mysql, "{source}");

    let executed = if server.is_mysql { "gtid_executed" } else { "gtid_binlog_pos" };
    run.until("the last offset", |run| run.offset()["gtids"] == server.sql(&format!("SELECT @@global.{executed}"))[0]);
    let progress = |run: &Run| run.task.context.progress().map(|it| (it.phase, it.lag_ms, it.lag_bytes));
    run.until("no lag", |run| progress(run) == Some(("streaming".to_owned(), Some(0), Some(0))));
    run.restart(&[]);
    assert_eq!(run.sync(server), [""; 0]);
}

fn rows_keep_the_columns_that_they_were_written_with(server: &Server) {
    server.reset("CREATE TABLE t (id INT PRIMARY KEY, a INT)");
    let mut run = Run::start(server, &[("include.schema.changes", "true"), ("snapshot.mode", "no_data")]);
    let created = run.sync_records(server);
    assert_eq!(field(&created, "/tableChanges/0/id"), json!(["\"d\".\"mark\"", "\"d\".\"t\""]));
    assert_eq!(field(&created[1..], "/tableChanges/0/table/primaryKeyColumnNames"), json!([["id"]]));
    run.task.task.stop();
    server.run(
        "INSERT INTO t VALUES (1, 1); ALTER TABLE t DROP a, ADD b VARCHAR(5) FIRST; INSERT INTO t VALUES ('x', 2);
         RENAME TABLE t TO w; INSERT INTO w VALUES ('y', 3); DROP TABLE w",
    );
    run.restart(&[]);
    let records = run.sync_records(server);
    assert_eq!(records.iter().map(short).collect::<Vec<_>>(), ["c t 1|1", "p", "c t x|2", "p", "c w y|3", "p"]);
    assert_eq!(field(&records, "/tableChanges/0/type"), json!([null, "ALTER", null, "ALTER", null, "DROP"]));
    assert_eq!(json(&records[3].value)["ddl"], "RENAME TABLE t TO w");
    assert_eq!(json(&records[3].key), json!({"databaseName": "d"}));
}

fn columns_are_filtered_and_masked(server: &Server) {
    server.reset(
        "CREATE TABLE t (a INT, b INT, secret TEXT, hidden INT INVISIBLE DEFAULT 5, gone INT, PRIMARY KEY (b, a));
         CREATE TABLE other (id INT); CREATE TABLE k (id INT PRIMARY KEY, code INT);
         CREATE TABLE unlisted (id INT PRIMARY KEY, n INT); INSERT INTO unlisted VALUES (1, 1);
         INSERT INTO t VALUES (1, 2, 'x', 0); INSERT INTO other VALUES (1); INSERT INTO k VALUES (1, 8)",
    );
    let keys = [
        ("table.exclude.list", "d.other"),
        ("column.include.list", "d.t.(a|b|secret|hidden),d.(k|mark).*,d.unlisted.n"),
        ("column.mask.with.3.chars", "d.t.secret"),
        ("message.key.columns", "d.k:code"),
        ("skip.messages.without.change", "true"),
    ];
    let mut run = Run::start(server, &keys);
    let mut records = run.sync_records(server);
    server.run("INSERT INTO t VALUES (3, 4, 'y', 0); UPDATE t SET gone = 1; INSERT INTO other VALUES (2)");
    records.extend(run.sync_records(server));
    assert_eq!(records.iter().map(short).collect::<Vec<_>>(), ["r k 1|8", "r t 1|2|***|5", "c t 3|4|***|5"]);
    assert!(run.has_problem("column.include.list omits column d.unlisted.id"));
    let keys: Vec<_> = records.iter().map(|record| json(&record.key).to_string()).collect();
    assert_eq!(keys, [r#"{"code":8}"#, r#"{"b":2,"a":1}"#, r#"{"b":4,"a":3}"#]);
}

fn transactions_and_heartbeats_have_records(server: &Server) {
    server.reset("CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE u (id INT PRIMARY KEY)");
    let mut run = Run::streaming(server, &[("provide.transaction.metadata", "true"), ("include.query", "true")]);
    let logs_queries = if server.is_mysql { "SET binlog_rows_query_log_events = ON;" } else { "" };
    server.run(&format!("{logs_queries} BEGIN; INSERT INTO t VALUES (1), (2); INSERT INTO u VALUES (3); COMMIT"));
    let records = run.sync_records(server);
    let records = &records[records.iter().position(|record| short(record) == "c t 1").unwrap() - 1..][..5];
    assert_eq!(field(records, "/status"), json!(["BEGIN", null, null, null, "END"]));
    assert_eq!(field(records, "/transaction/data_collection_order"), json!([null, 1, 2, 1, null]));
    let (row, end) = (json(&records[3].value), json(&records[4].value));
    assert_eq!((&row["transaction"]["id"], &end["id"]), (&row["source"]["gtid"], &row["source"]["gtid"]));
    assert_eq!(row["source"]["query"], "INSERT INTO u VALUES (3)");
    assert_eq!(end["data_collections"][0], json!({"data_collection": "d.t", "event_count": 2}));

    run.restart(&[
        ("heartbeat.interval.ms", "100"),
        ("database.user", "root"),
        ("heartbeat.action.query", "INSERT IGNORE INTO d.u VALUES (9)"),
    ]);
    run.until("a heartbeat and the row of its query", |run| {
        ["__debezium-heartbeat.p", "c u 9"]
            .iter()
            .all(|wanted| run.records.iter().any(|record| short(record) == *wanted))
    });
}

fn a_stopped_task_is_not_reported_as_connected(server: &Server) {
    server.reset("DO 0");
    let is_connected = |run: &Run| {
        run.task.context.progress().is_some_and(|it| it.gauges.iter().any(|gauge| gauge.name == "mysql_connected"))
    };
    let mut run = Run::streaming(server, &[]);
    run.until("the gauge", is_connected);
    run.task.task.stop();
    assert!(!is_connected(&run));
}

fn a_key_without_an_effect_is_named(server: &Server) {
    server.reset("DO 0");
    let advice = MySqlSource::mysql().info().config_def.advice(&config(server, &[("snapshot.max.threads", "4")]));
    assert!(advice.iter().any(|warning| warning.key == "snapshot.max.threads"));
}

fn a_preview_reads_rows(server: &Server) {
    server.reset("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1), (2)");
    let config = config(server, &[("snapshot.mode", "no_data"), ("include.schema.changes", "true")]);
    let records = MySqlSource::mariadb()
        .preview(&config, &PreviewLimits::new(10, 1 << 20, Duration::from_secs(100)))
        .unwrap()
        .unwrap();
    assert_eq!(records.iter().map(short).collect::<Vec<_>>(), ["r t 1", "r t 2"]);
    assert_eq!(json(&records[0].value)["source"]["connector"], "mariadb");
}
