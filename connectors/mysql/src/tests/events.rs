//! The unusual events that servers write, and the ways to ask for the log.

use super::{server::Server, values::agree};
use crate::{
    binlog::{BinlogError, Body, Decoder, Event, GtidSet, tests::summary},
    flavor::Flavor,
    net::{DumpRequest, DumpStart, Session},
};
use std::time::Duration;

impl Server {
    async fn summary_of(&mut self, script: &str) -> String {
        summary(&self.events_of(script).await).join("; ")
    }

    async fn gtids(&mut self) -> GtidSet {
        let variable = if self.flavor == Flavor::MySql { "gtid_executed" } else { "gtid_binlog_pos" };
        GtidSet::parse(self.flavor, &self.value(&format!("SELECT @@global.{variable}")).await).unwrap()
    }
}

const XA: &str = "XA START 'a', 'b', 3;\nINSERT INTO t VALUES (4, 'x', '');\nXA END 'a', 'b', 3;\nXA PREPARE 'a', 'b', 3;\n\
    XA ROLLBACK 'a', 'b', 3";

async fn check_transactions(server: &mut Server) {
    server
        .run("CREATE TABLE t (id INT PRIMARY KEY, a VARCHAR(10), b TEXT);\nCREATE TABLE m (id INT) ENGINE = MyISAM")
        .await;
    assert_eq!(server.summary_of("INSERT INTO m VALUES (1)").await, "Begin; d.m -> 1; Commit");
    assert_eq!(
        server
            .summary_of("BEGIN;\nINSERT INTO t VALUES (1, 'a', 'b');\nUPDATE t SET a = NULL;\nDELETE FROM t;\nCOMMIT")
            .await,
        "Begin; d.t -> 1,a,b; d.t 1,a,b -> 1,null,b; d.t 1,null,b ->; Commit"
    );
    let xid = "X'61',X'62',3";
    assert_eq!(
        server.summary_of(XA).await,
        format!("XaStart {xid}; d.t -> 4,x,; XaEnd {xid}; XaPrepare {xid} false; XaRollback {xid}")
    );
    if server.flavor == Flavor::MySql {
        server.run("INSERT INTO t VALUES (1, 'a', 'b')").await;
    } else {
        // The change of a table without transactions makes the server keep the rows that are rolled back. With GTIDs,
        // MySQL rejects such a transaction.
        let script = "BEGIN;\nINSERT INTO t VALUES (1, 'a', 'b');\nSAVEPOINT `S p`;\nINSERT INTO t VALUES (2, '', '');\n\
            INSERT INTO m VALUES (2);\nROLLBACK TO `s P`;\nCOMMIT";
        let summary = server.summary_of(script).await;
        assert!(
            summary.ends_with(r#"d.t -> 1,a,b; Savepoint("s p"); d.t -> 2,,; RollbackTo("s p"); Commit"#),
            "{summary}"
        );
    }

    let script = "SET binlog_row_image = NOBLOB;\nUPDATE t SET a = 'n';\nSET binlog_row_image = MINIMAL;\n\
        UPDATE t SET b = 'm';\nINSERT INTO m VALUES ();\nSET binlog_row_image = FULL";
    let summary = server.summary_of(script).await;
    let expected = "Begin; d.t 1,a,? -> 1,n,?; Commit; Begin; d.t 1,?,? -> 1,?,m; Commit; Begin; d.m -> ";
    assert!(summary.starts_with(expected), "{summary}");

    let script = "SET binlog_format = STATEMENT;\nUPDATE t SET a = 's';\nSET binlog_format = ROW;\nTRUNCATE m";
    assert_eq!(server.summary_of(script).await, "Begin; Change d.t; Commit; Truncate d.m");
    let script = "SET NAMES latin1, sql_mode = ANSI_QUOTES;\nRENAME TABLE m TO \"é\";\nSET NAMES utf8mb4, sql_mode = '';\n\
        DROP TABLE `Ã©`;\nSET character_set_results = NULL";
    assert_eq!(server.summary_of(script).await, "Rename d.m d.Ã©; Drop d.Ã©");

    let script = "SET GLOBAL binlog_row_metadata = MINIMAL;\nDELETE FROM t;\nSET GLOBAL binlog_row_metadata = FULL";
    let mut bodies = server.events_of(script).await.into_iter().map(|event| event.body);
    let Some(Body::TableMap(map)) = bodies.find(|body| matches!(body, Body::TableMap(_))) else { panic!() };
    assert_eq!(map.columns(), Err(BinlogError::NoColumnNames { table: "d.t".to_owned() }));
    let (Some(Body::Rows(mut rows)), codecs) = (bodies.next(), map.skipping_codecs().unwrap()) else { panic!() };
    assert_eq!(std::iter::from_fn(|| rows.next_change(&codecs).unwrap()).count(), 1);
}

/// `elsewhere` makes the next transaction come from another source.
async fn check_positions(server: &mut Server, elsewhere: &str, back: &str) {
    let (position, mut gtids) = (server.position().await, server.gtids().await);
    let insert = |id| format!("INSERT INTO t (id) VALUES ({id})");
    let script = [
        &insert(10),
        "SET GLOBAL binlog_checksum = NONE",
        elsewhere,
        &insert(11),
        back,
        "SET GLOBAL binlog_checksum = CRC32",
    ];
    server.run(&script.join(";\n")).await;
    let middle = server.gtids().await;
    server.run(&insert(12)).await;
    let inserted = |events: &[Event]| summary(events).into_iter().filter(|line| line.contains("->")).count();

    let (events, end) = server.try_events(&position).await.unwrap();
    assert_eq!(inserted(&events), 3);
    assert_eq!(server.try_events(&end).await.map(|(events, _)| inserted(&events)).unwrap(), 0);
    assert_eq!(server.try_events(&DumpStart::Gtids(gtids.clone())).await.map(|read| inserted(&read.0)).unwrap(), 3);
    assert_eq!(server.try_events(&DumpStart::Gtids(middle.clone())).await.map(|read| inserted(&read.0)).unwrap(), 1);
    let (mut file, mut remaining) = (String::new(), 3);
    for event in &events {
        match &event.body {
            Body::Rotate { file: next, .. } => file = next.to_string(),
            Body::PreviousGtids(previous) => assert_eq!(*previous, gtids),
            Body::Gtid(begin) => {
                gtids.add(begin.gtid.as_ref().unwrap());
                assert_eq!(begin.commit_time_us.is_some(), server.flavor == Flavor::MySql);
                let start = DumpStart::Position { file: file.clone(), position: event.position };
                assert_eq!(inserted(&server.try_events(&start).await.unwrap().0), remaining);
                remaining -= 1;
            }
            _ => {}
        }
    }
    assert_eq!(gtids, server.gtids().await);

    // An idle stream gets heartbeats, which report the end of the log.
    let heartbeat = Duration::from_millis(10);
    let request = DumpRequest { server_id: 8, start: DumpStart::Gtids(gtids), heartbeat, stop_at_end: false };
    let mut stream = Session::connect(&server.options).await.unwrap().dump(&request).await.unwrap();
    let mut decoder = Decoder::new(server.flavor, stream.has_checksums(), 1 << 20);
    let mut heartbeats = 0;
    while heartbeats < 3 {
        decoder.push(stream.next().await.unwrap().unwrap());
        heartbeats += i32::from(decoder.next().unwrap().unwrap().body == Body::Heartbeat);
    }
    let DumpStart::Position { file: last, position: at_least } = end else { panic!() };
    assert!(decoder.file().as_str() == last && decoder.position() >= at_least);
    drop(stream);

    // MariaDB keeps a file until its transactions are durable.
    while server.session.query("SHOW BINARY LOGS").await.unwrap()[0].text(0) != Some(&last) {
        server.run(&format!("FLUSH NO_WRITE_TO_BINLOG ENGINE LOGS;\nPURGE BINARY LOGS TO '{last}'")).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    for purged in [position, DumpStart::Gtids(GtidSet::parse(server.flavor, early(&middle).as_str()).unwrap())] {
        let error = server.try_events(&purged).await.unwrap_err();
        assert!(error.code() == Some(1236) && !error.is_transient(), "{error}");
    }
}

/// Only the server's first transaction.
fn early(gtids: &GtidSet) -> String {
    gtids.to_string().split_once(':').map_or("0-1-1".to_owned(), |(uuid, _)| format!("{uuid}:1"))
}

const LARGE: &str = "CREATE TABLE z (id INT PRIMARY KEY, a TEXT);
    BEGIN;
    INSERT INTO z WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 500) SELECT i, REPEAT(i, 500) FROM n;
    UPDATE z SET a = CONCAT(a, 'é');
    DELETE FROM z WHERE id % 2;
    COMMIT";

fn logged_bytes(events: &[Event]) -> u64 {
    events.last().unwrap().end_position - events[0].position
}

#[levada_server_test::needs_server]
#[tokio::test]
async fn decodes_the_events_of_mariadb() {
    let mut server = Server::start(Flavor::MariaDb, &[]).await;
    check_transactions(&mut server).await;
    check_positions(&mut server, "SET gtid_domain_id = 5, server_id = 9", "SET gtid_domain_id = 0").await;

    server.run("SET GLOBAL log_bin_compress = ON, GLOBAL log_bin_compress_min_len = 10").await;
    let events = agree(&mut server, "z", LARGE).await;
    assert!(logged_bytes(&events) < 200_000);
    assert_eq!(summary(&events)[0], "Create d.z");
    assert!(
        events.iter().any(|event| matches!(&event.body, Body::RowsQuery(sql) if *sql == "DELETE FROM z WHERE id % 2"))
    );

    let script = "SET binlog_alter_two_phase = ON;\nALTER TABLE z ADD b INT, ALGORITHM = COPY";
    assert_eq!(server.summary_of(script).await, "Alter d.z");
    let script = "CREATE OR REPLACE TABLE z SELECT 1 AS id";
    assert_eq!(server.summary_of(script).await, "Begin; Create d.z replaces; d.z -> 1; Commit");

    // The statement fails when its cache is full, after it has changed rows that cannot be rolled back.
    server.run("CREATE TABLE lost (a TEXT) ENGINE = MyISAM;\nSET GLOBAL log_bin_compress = OFF").await;
    server.run("SET GLOBAL max_binlog_stmt_cache_size = 4096, GLOBAL binlog_stmt_cache_size = 4096").await;
    let (start, mut other) = (server.position().await, Session::connect(&server.options).await.unwrap());
    other.execute("INSERT INTO d.lost SELECT REPEAT('x', 9000) FROM d.seq_1_to_20").await.unwrap_err();
    let summary = summary(&server.try_events(&start).await.unwrap().0);
    assert!(summary.iter().any(|line| line.starts_with("Incident error writing")), "{summary:?}");
}

#[tokio::test]
#[ignore = "starts MySQL"]
async fn decodes_the_events_of_mysql() {
    let mut server = Server::start(Flavor::MySql, &[]).await;
    check_transactions(&mut server).await;
    let tag = if server.session.server().number >= (8, 3, 0) { ":a_tag" } else { "" };
    let elsewhere = format!("SET gtid_next = 'ffffffff-bbbb-cccc-dddd-eeeeeeee0080{tag}:72057594037927936'");
    check_positions(&mut server, &elsewhere, "SET gtid_next = AUTOMATIC").await;

    server.run("SET binlog_transaction_compression = ON, binlog_rows_query_log_events = ON").await;
    let events = agree(&mut server, "z", LARGE).await;
    assert!(logged_bytes(&events) < 200_000);
    assert!(
        events.iter().any(|event| matches!(&event.body, Body::RowsQuery(sql) if *sql == "DELETE FROM z WHERE id % 2"))
    );
    let script = "XA START 'o';\nDELETE FROM t WHERE id = 12;\nXA END 'o';\nXA COMMIT 'o' ONE PHASE";
    assert!(server.summary_of(script).await.ends_with("XaPrepare X'6f',X'',1 true"));
    let script = "CREATE TABLE c SELECT 1 AS id";
    assert_eq!(server.summary_of(script).await, "Begin; Create d.c begins; d.c -> 1; Commit");

    let script = r#"SET binlog_transaction_compression = OFF, binlog_row_value_options = PARTIAL_JSON;
        CREATE TABLE j (id INT PRIMARY KEY, other JSON, j JSON);
        INSERT INTO j VALUES (1, NULL, JSON_OBJECT('pad', REPEAT('x', 5000), 'a "b', JSON_ARRAY(1, 2, 3), 'é', JSON_OBJECT('k', 'value'))),
            (2, '[]', NULL);
        UPDATE j SET j = JSON_SET(j, '$."a \\"b"[last]', 5, '$.é.k', 'v');
        UPDATE j SET j = JSON_REMOVE(j, '$."a \\"b"[0]', '$.é.k');
        UPDATE j SET j = JSON_SET(j, '$."a \\"b"[7]', 8), other = JSON_SET(other, '$[0]', 1);
        UPDATE j SET j = JSON_REPLACE(j, '$."a \\"b"[last-1]', TRUE, '$.missing', 1);
        UPDATE j SET j = JSON_SET(j, '$.missing[1]', 1), id = id + 2"#;
    let events = agree(&mut server, "j", script).await;
    // Each update logs the old value, and most log only differences for the new one.
    assert!(logged_bytes(&events) < 10 * 5000, "{}", logged_bytes(&events));
    let script = "SET binlog_row_image = MINIMAL;\nUPDATE j SET j = JSON_SET(j, '$.pad', 'y') WHERE id = 3";
    assert!(server.summary_of(script).await.contains("binlog_row_image=FULL"));
}
