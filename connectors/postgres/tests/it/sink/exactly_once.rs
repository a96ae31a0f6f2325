//! With `exactly.once.mode=transaction`, rows and offsets stay consistent after any failure.

use super::world::{Class, connector, partition, record, row};
use crate::server::Server;
use levada_connector_api::{
    ConnectorError, ErrorKind,
    testkit::{GroupOffsets, SinkRun},
};
use serde_json::json;

const ONCE: [(&str, &str); 3] =
    [("exactly.once.mode", "transaction"), ("retry.backoff.ms", "1"), ("exactly.once.table", "public.\"Offsets\"")];

fn rows(server: &Server) -> String {
    server.sql("SELECT coalesce(string_agg(id::text, ' ' ORDER BY id), '') FROM t")
}

fn stored(server: &Server) -> String {
    server.sql("SELECT string_agg(topic || partition || ':' || next_offset || '/' || epoch, ' ' ORDER BY partition) FROM \"Offsets\"")
}

#[levada_server_test::needs_server]
#[test]
fn writes_redelivered_records_once() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int, name text)");
    let mut group = GroupOffsets::new();
    let mut sink = server.sink_of(Class::Confluent, &ONCE, &group).unwrap();
    sink.put(&[row(0, 0, "a"), row(1, 1, "b")]).unwrap();
    sink.commit(&mut group).unwrap();
    sink.put(&[row(2, 2, "c"), row(3, 3, "d")]).unwrap();
    assert_eq!(stored(&server), "t0:4/1 t1:0/1");
    // The task dies between its transaction and the commit of the group's offsets.
    drop(sink);
    let mut sink = server.sink_of(Class::Confluent, &ONCE, &group).unwrap();
    assert_eq!(sink.context.seeks(), [(partition("t", 0), 4)], "it reads on where the table says");
    let transactions = server.sql("SELECT count(DISTINCT xmin::text) FROM \"Offsets\"");
    assert_eq!(transactions, "1", "one statement claims all partitions that have a row");
    sink.put(&[row(2, 2, "c"), row(3, 3, "d"), row(4, 4, "e")]).unwrap();
    assert_eq!(rows(&server), "0 1 2 3 4", "also where the runtime reads from before");
    assert_eq!(stored(&server), "t0:5/2 t1:0/2");
    sink.stop();
}

#[levada_server_test::needs_server]
#[test]
fn uses_the_stored_offset_when_the_group_has_none() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int, name text)");
    let none = GroupOffsets::new();
    let mut sink = server.sink_of(Class::Confluent, &ONCE, &none).unwrap();
    assert!(sink.context.seeks().is_empty(), "nothing is written yet: the group says where to begin");
    sink.put(&[row(0, 0, "a"), row(1, 1, "b")]).unwrap();
    sink.stop();
    let sink = server.sink_of(Class::Confluent, &ONCE, &none).unwrap();
    assert_eq!(sink.context.seeks(), [(partition("t", 0), 2)]);
    sink.stop();
}

/// The stored offset does not apply to a recreated topic. Reading from it would silently skip records.
#[levada_server_test::needs_server]
#[test]
fn rejects_the_stored_offset_of_a_recreated_topic() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE t (id int, name text);
         CREATE TABLE \"Offsets\" (connector text NOT NULL, topic text NOT NULL, partition integer NOT NULL,
           next_offset bigint NOT NULL, epoch bigint NOT NULL, PRIMARY KEY (connector, topic, partition))",
    );
    let (group, partitions) = (GroupOffsets::new(), [partition("t", 0), partition("t", 1)]);
    let mut sink = server.sink_of(Class::Confluent, &ONCE, &group).unwrap();
    sink.put(&[row(0, 0, "a"), row(1, 1, "b")]).unwrap();
    let open = |sink: &mut SinkRun, id: &str| {
        sink.context.set_topic_id(id);
        sink.open(&partitions, &partitions, &group)
    };
    open(&mut sink, "one").unwrap();
    assert_eq!(
        server.sql("SELECT string_agg(topic_id, ' ') FROM \"Offsets\""),
        "one one",
        "it had none: the present one"
    );
    open(&mut sink, "one").unwrap();
    let error = open(&mut sink, "two").unwrap_err();
    assert_eq!(error.kind, ErrorKind::Fatal);
    for part in ["topic t was deleted and recreated", "DELETE /connectors/test/offsets"] {
        assert!(error.to_string().contains(part), "{error}");
    }
    sink.stop();
    // This is the fix that the message suggests.
    connector(Class::Confluent).alter_offsets(&server.sink_config(&ONCE), &[]).unwrap();
    let mut sink = server.sink_of(Class::Confluent, &ONCE, &group).unwrap();
    open(&mut sink, "two").unwrap();
    sink.put(&[row(0, 7, "new")]).unwrap();
    assert_eq!(rows(&server), "0 1 7");
    sink.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_broken_connection_duplicates_nothing() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE t (id int, name text); CREATE TABLE cut (at int); INSERT INTO cut VALUES (0);
         CREATE FUNCTION cut() RETURNS trigger LANGUAGE plpgsql AS
           $$ BEGIN IF new.name = 'cut' AND (SELECT count(*) FROM t) < 0 + (SELECT at FROM cut) THEN
                PERFORM pg_terminate_backend(pg_backend_pid()); END IF; RETURN new; END $$;
         CREATE TRIGGER cut BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION cut();",
    );
    let mut sink = server.sink_of(Class::Confluent, &ONCE, &GroupOffsets::new()).unwrap();
    for round in 0..5 {
        let batch: Vec<_> = (0..40).map(|at| row(round * 40 + at, (round * 40 + at) as i32, "fine")).collect();
        sink.put(&batch).unwrap();
        server.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'levada'");
        // The batch is delivered again, as if the response to the commit was lost.
        sink.put(&batch).unwrap();
    }
    assert_eq!(server.sql("SELECT count(*), count(DISTINCT id) FROM t"), "200|200");
    server.sql("UPDATE cut SET at = 1000");
    let cut: Vec<_> = (200..210).map(|at| row(at, at as i32, if at == 205 { "cut" } else { "fine" })).collect();
    let mut failures = 0;
    loop {
        match sink.put(&cut) {
            Ok(()) => break,
            Err(error) => {
                assert_eq!(error.kind, ErrorKind::Retriable, "{error}");
                failures += 1;
                assert_eq!(server.sql("SELECT count(*) FROM t"), "200", "all or nothing");
                server.sql("UPDATE cut SET at = 0");
            }
        }
    }
    assert_eq!(failures, 1);
    assert_eq!(server.sql("SELECT count(*), count(DISTINCT id) FROM t"), "210|210");
    assert!(stored(&server).starts_with("t0:210/"), "{}", stored(&server));
    sink.stop();
}

#[levada_server_test::needs_server]
#[test]
fn waits_for_a_commit_in_progress() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int, name text)");
    let url = format!("jdbc:postgresql://127.0.0.1:{}/d?user=postgres&socketTimeout=2", server.port());
    let mut keys = ONCE.to_vec();
    keys.extend([("connection.url", url.as_str()), ("max.retries", "1000")]);
    let mut sink = server.sink_of(Class::Confluent, &keys, &GroupOffsets::new()).unwrap();
    let waiting = |of: &str| {
        server.wait_for(&format!("SELECT FROM pg_stat_activity WHERE application_name = 'levada' AND {of}"));
    };
    // A commit waits for a synchronous standby that does not exist, so other sessions do not see it yet.
    server.hold_commits(true);
    let batch = [row(0, 0, "a"), row(1, 1, "b")];
    std::thread::scope(|scope| {
        let written = scope.spawn(|| {
            while let Err(error) = sink.put(&batch) {
                assert_eq!(error.kind, ErrorKind::Retriable, "{error}");
            }
        });
        waiting("wait_event = 'SyncRep'");
        let first = server.sql("SELECT min(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'");
        waiting(&format!("pid <> {first} AND (wait_event_type = 'Lock' OR wait_event = 'SyncRep')"));
        server.hold_commits(false);
        written.join().unwrap();
    });
    assert_eq!(rows(&server), "0 1");
    sink.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_task_that_was_taken_over_writes_nothing() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int, name text)");
    let mut zombie = server.sink_of(Class::Confluent, &ONCE, &GroupOffsets::new()).unwrap();
    zombie.put(&[row(0, 0, "a")]).unwrap();
    let mut owner = server.sink_of(Class::Confluent, &ONCE, &GroupOffsets::new()).unwrap();
    let error = zombie.put(&[row(1, 1, "b")]).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Fatal);
    assert!(error.message.contains("claimed by another task"), "{error}");
    assert_eq!(rows(&server), "0");
    owner.put(&[row(0, 0, "a"), row(1, 1, "b")]).unwrap();
    assert_eq!(rows(&server), "0 1");
    // A partition that is revoked gracefully does not fence the task.
    let kept = partition("t", 1);
    owner.task.close(&[partition("t", 0)], false).unwrap();
    let mut other = record(0, &[], &[super::world::int("id", 7)]);
    other.partition = 1;
    owner.put(&[other]).unwrap();
    owner.consumed.clear();
    owner.consumed.insert(kept, 3);
    owner.pre_commit().unwrap();
    assert!(stored(&server).contains("t1:3/"), "records that came to nothing count too: {}", stored(&server));
    owner.stop();
    zombie.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_restored_target_restarts_the_task_from_the_stored_offset() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int, name text)");
    let records = [row(0, 0, "a"), row(1, 1, "b"), row(2, 2, "c")];
    let assert_restarts = |error: ConnectorError| {
        assert!(error.kind == ErrorKind::Fatal && error.message.contains("seems to be restored"), "{error}");
        assert_eq!(error.source.unwrap().downcast::<ConnectorError>().unwrap().kind, ErrorKind::Retriable);
    };
    let mut sink = server.sink_of(Class::Confluent, &ONCE, &GroupOffsets::new()).unwrap();
    sink.put(&records[..2]).unwrap();
    server.sql("DELETE FROM t WHERE id > 0; UPDATE \"Offsets\" SET next_offset = 1 WHERE partition = 0");
    assert_restarts(sink.put(&records[2..]).unwrap_err());
    assert_restarts(sink.task.pre_commit(&[(partition("t", 0), 3), (partition("t", 1), 3)]).unwrap_err());
    // The claim after a reconnect detects it too.
    server.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'levada'");
    server.wait_for("SELECT WHERE NOT EXISTS (SELECT FROM pg_stat_activity WHERE application_name = 'levada')");
    assert_restarts(sink.put(&records[2..]).unwrap_err());
    sink.stop();
    // Only the intact row was claimed again.
    assert_eq!((rows(&server).as_str(), stored(&server).as_str()), ("0", "t0:1/1 t1:0/1048577"));
    let mut sink = server.sink_of(Class::Confluent, &ONCE, &GroupOffsets::new()).unwrap();
    assert_eq!(sink.context.seeks(), [(partition("t", 0), 1)]);
    sink.put(&records[1..]).unwrap();
    assert_eq!(rows(&server), "0 1 2");
    sink.stop();
}

#[levada_server_test::needs_server]
#[test]
fn bad_rows_move_the_offset_too() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int CHECK (id <> 1), name text)");
    let mut sink = server.sink_of(Class::Confluent, &ONCE, &GroupOffsets::new()).unwrap();
    let batch = [row(0, 0, "a"), row(1, 1, "bad"), row(2, 2, "c"), row(3, 3, "z\0")];
    assert_eq!(sink.put(&batch).unwrap_err().kind, ErrorKind::Data);
    assert_eq!(stored(&server), "t0:0/1 t1:0/1", "nothing moves past a record that nobody took");
    sink.context.tolerate_errors();
    sink.put(&batch).unwrap();
    assert_eq!((rows(&server).as_str(), stored(&server).as_str()), ("0 2", "t0:4/1 t1:0/1"));
    assert_eq!(sink.context.reported().len(), 2);
    sink.stop();
}

#[levada_server_test::needs_server]
#[test]
fn the_offset_waits_until_a_dead_letter_is_durable() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int CHECK (id <> 1), name text)");
    for bad in [row(1, 1, "refused by the server"), row(1, 3, "refused before\0")] {
        let mut sink = server.sink_of(Class::Confluent, &ONCE, &GroupOffsets::new()).unwrap();
        sink.context.tolerate_errors();
        sink.context.lose_reports(true);
        let error = sink.put(&[row(0, 0, "a"), bad]).unwrap_err();
        assert!(error.message.contains("the dead letter queue rejects"), "{error}");
        assert_eq!(rows(&server), "");
        assert!(stored(&server).starts_with("t0:0/"), "{}", stored(&server));
        // Storing the offsets of records that wrote nothing fails too.
        sink.consumed.insert(partition("t", 0), 2);
        assert!(sink.pre_commit().is_err());
        assert!(stored(&server).starts_with("t0:0/"), "{}", stored(&server));
        sink.context.lose_reports(false);
        sink.pre_commit().unwrap();
        assert!(stored(&server).starts_with("t0:2/"), "{}", stored(&server));
        sink.stop();
        server.sql("DELETE FROM \"Offsets\"");
    }
}

#[levada_server_test::needs_server]
#[test]
fn offsets_are_changed_by_request() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int, name text)");
    let mut group = GroupOffsets::new();
    let mut sink = server.sink_of(Class::Confluent, &ONCE, &group).unwrap();
    sink.put(&[row(0, 0, "a"), row(1, 1, "b")]).unwrap();
    sink.commit(&mut group).unwrap();
    sink.stop();
    let config = server.sink_config(&ONCE);
    let object = |json: serde_json::Value| json.as_object().unwrap().clone();
    let at = |number: i32| object(json!({"kafka_topic": "t", "kafka_partition": number}));
    let changes = [(at(0), Some(object(json!({"kafka_offset": "1"})))), (at(1), None)];
    assert!(connector(Class::Confluent).alter_offsets(&config, &changes).unwrap());
    assert_eq!(stored(&server), "t0:1/2");
    group.insert(partition("t", 0), (1, String::new()));
    let mut sink = server.sink_of(Class::Confluent, &ONCE, &group).unwrap();
    sink.put(&[row(1, 1, "b")]).unwrap();
    assert_eq!(rows(&server), "0 1 1", "what was asked for again is written again");
    sink.stop();
    assert!(connector(Class::Confluent).alter_offsets(&config, &[]).unwrap());
    assert_eq!(stored(&server), "", "a reset forgets partitions that the group does not know");
}

#[levada_server_test::needs_server]
#[test]
fn a_server_that_dies_at_any_time_gets_every_record_once() {
    let mut server = Server::start();
    server.sql("CREATE TABLE t (id int, name text)");
    let mut group = GroupOffsets::new();
    let mut keys = ONCE.to_vec();
    keys.extend([("connection.attempts", "1"), ("max.retries", "1000")]);
    let mut sink = server.sink_of(Class::Confluent, &keys, &group).unwrap();
    for round in 0..3_i64 {
        let batch: Vec<_> = (round * 1000..(round + 1) * 1000).map(|at| row(at, at as i32, "x")).collect();
        // The server is killed between batches here, and during a batch below.
        server.kill();
        let error = sink.put(&batch).unwrap_err();
        assert_eq!(error.kind, ErrorKind::Retriable, "{error}");
        server.launch();
        std::thread::scope(|scope| {
            let killed = scope.spawn(|| {
                std::thread::sleep(std::time::Duration::from_millis(40 * round as u64));
                server.kill();
                server.launch();
            });
            while let Err(error) = sink.put(&batch) {
                assert_eq!(error.kind, ErrorKind::Retriable, "{error}");
                std::thread::sleep(std::time::Duration::from_millis(20));
            }
            killed.join().unwrap();
        });
        if round == 1 {
            // The task also dies, before it commits the group's offsets.
            drop(sink);
            sink = server.sink_of(Class::Confluent, &keys, &group).unwrap();
            sink.put(&batch).unwrap();
        }
        while sink.commit(&mut group).is_err() {}
    }
    sink.stop();
    assert_eq!(server.sql("SELECT count(*), count(DISTINCT id), min(id), max(id) FROM t"), "3000|3000|0|2999");
}
