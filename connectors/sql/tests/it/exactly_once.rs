//! Offsets that are stored in the same transaction as the rows.

use crate::{database::Database, records::*};
use levada_connector_api::{
    ConnectorError, ErrorKind, OffsetMap,
    testkit::{GroupOffsets, SinkRun},
};

const KEYS: [(&str, &str); 3] = [("exactly.once.mode", "transaction"), ("auto.create", "true"), ("pk.mode", "none")];

scenarios!(
    writes_redelivered_records_once,
    fences_a_former_task,
    resumes_from_a_restored_target,
    fails_if_a_restored_target_lacks_the_row_of_a_partition,
    does_not_store_offsets_past_lost_dead_letters,
    rejects_a_recreated_topic
);

fn writes_redelivered_records_once(database: &Database) {
    database.sink(&KEYS).put(&[row(0, 0, "a"), row(1, 0, "b")]).unwrap();
    let mut sink = database.sink(&KEYS);
    assert_eq!(sink.context.seeks(), [(partition(), 2)]);
    sink.put(&[row(1, 0, "b"), row(2, 0, "c")]).unwrap();
    assert_eq!(database.sql("SELECT * FROM t ORDER BY name"), ["a", "b", "c"]);
    sink.task.pre_commit(&[(partition(), 9)]).unwrap();
    let stored = || database.sql("SELECT connector, next_offset FROM connect_offsets");
    assert_eq!(stored(), ["test|9"]);
    sink.stop();
    let partition =
        OffsetMap::from_iter([("kafka_topic".to_owned(), "t".into()), ("kafka_partition".to_owned(), 0.into())]);
    let offset = OffsetMap::from_iter([("kafka_offset".to_owned(), 1.into())]);
    confluent().alter_offsets(&database.config(&KEYS), &[(partition, Some(offset))]).unwrap();
    assert_eq!(stored(), ["test|1"]);
    confluent().alter_offsets(&database.config(&KEYS), &[]).unwrap();
    assert_eq!(stored(), [""; 0]);
}

fn fences_a_former_task(database: &Database) {
    let (mut former, mut current) = (database.sink(&KEYS), database.sink(&KEYS));
    current.put(&[row(0, 0, "current")]).unwrap();
    let error = former.put(&[row(0, 0, "former")]).unwrap_err();
    assert!(error.kind == ErrorKind::Fatal && error.message.contains("claimed by another task"), "{error}");
    assert_eq!(database.sql("SELECT * FROM t"), ["current"]);
}

fn resumes_from_a_restored_target(database: &Database) {
    let records = [row(0, 0, "a"), row(1, 0, "b"), row(2, 0, "c")];
    // The backup has the task's epoch, or an earlier one.
    for epoch in ["epoch", "epoch - 1"] {
        let mut sink = database.sink(&KEYS);
        sink.put(&records[..2]).unwrap();
        database.sql(&format!(
            "DELETE FROM t WHERE name <> 'a'; UPDATE connect_offsets SET next_offset = 1, epoch = {epoch}"
        ));
        // The first error drops the connection, so the second comes from the claim after a reconnect.
        for _ in 0..2 {
            let error = sink.put(&records[2..]).unwrap_err();
            assert!(error.kind == ErrorKind::Fatal && error.message.contains("seems to be restored"), "{error}");
            let cause = error.source.unwrap().downcast::<ConnectorError>().unwrap();
            assert_eq!(cause.kind, ErrorKind::Retriable, "the restart policy applies");
        }
        sink.stop();
        assert_eq!(database.sql("SELECT next_offset, (SELECT count(*) FROM t) FROM connect_offsets"), ["1|1"]);
    }
    let mut sink = database.sink(&KEYS);
    assert_eq!(sink.context.seeks(), [(partition(), 1)]);
    sink.put(&records[1..]).unwrap();
    assert_eq!(database.sql("SELECT * FROM t ORDER BY name"), ["a", "b", "c"]);
    database.sql("DELETE FROM connect_offsets");
    let error = sink.put(&[row(3, 0, "d")]).unwrap_err();
    assert!(error.message.contains("has lost the row") && error.source.is_none(), "{error}");
}

fn fails_if_a_restored_target_lacks_the_row_of_a_partition(database: &Database) {
    let start = |group: &GroupOffsets| SinkRun::start(&mut *confluent(), database.config(&KEYS), &[partition()], group);
    // A sink that was at-least-once before has no row yet, and continues at its group's offset.
    let mut group = GroupOffsets::from([(partition(), (1, String::new()))]);
    let mut sink = start(&group).unwrap();
    sink.put(&[row(1, 0, "b")]).unwrap();
    sink.commit(&mut group).unwrap();
    sink.stop();
    start(&group).unwrap().stop();

    database.sql("DELETE FROM t; DELETE FROM connect_offsets");
    // A failed start must not leave a row from which the next one would continue.
    for _ in 0..2 {
        let Err(error) = start(&group) else { panic!("the task would skip offset 1") };
        assert!(error.kind == ErrorKind::Fatal && error.message.contains("levada offsets set test t/0=0"), "{error}");
    }
}

fn does_not_store_offsets_past_lost_dead_letters(database: &Database) {
    let mut sink = database.sink(&KEYS);
    sink.context.lose_reports(true);
    sink.put(&[record(0, &[], &[]), row(1, 0, "a")]).unwrap_err();
    assert_eq!(database.sql("SELECT next_offset, (SELECT count(*) FROM t) FROM connect_offsets"), ["0|0"]);
}

fn rejects_a_recreated_topic(database: &Database) {
    let mut sink = database.sink(&KEYS);
    sink.context.set_topic_id("first");
    sink.open(&[partition()], &[partition()], &GroupOffsets::new()).unwrap();
    sink.put(&[row(0, 0, "a")]).unwrap();
    sink.context.set_topic_id("second");
    let error = sink.open(&[partition()], &[partition()], &GroupOffsets::new()).unwrap_err();
    assert!(error.message.contains("DELETE /connectors/test/offsets"), "{error}");
}

#[levada_server_test::needs_server]
#[test]
fn resumes_after_the_server_is_killed() {
    let database = Database::mariadb(&["--innodb-flush-log-at-trx-commit=1".to_owned()]);
    let mut sink = database.sink(&KEYS);
    sink.put(&[row(0, 0, "a")]).unwrap();
    database.kill();
    let batch = [row(0, 0, "a"), row(1, 0, "b")];
    assert_eq!(sink.put(&batch).unwrap_err().kind, ErrorKind::Retriable);
    assert!(sink.context.problems()[0].text.contains("cannot connect to 127.0.0.1"), "{:?}", sink.context.problems());
    database.start();
    sink.put(&batch).unwrap();
    assert_eq!(database.sql("SELECT * FROM t ORDER BY name"), ["a", "b"]);
    assert_eq!(sink.context.problems(), []);
}
