//! Offsets in the transaction of the rows.

use crate::{database::Database, records::*};
use levada_connector_api::{ErrorKind, OffsetMap, testkit::GroupOffsets};

const KEYS: [(&str, &str); 3] = [("exactly.once.mode", "transaction"), ("auto.create", "true"), ("pk.mode", "none")];

scenarios!(
    writes_redelivered_records_once,
    fences_a_former_task,
    keeps_offsets_behind_lost_dead_letters,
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

fn keeps_offsets_behind_lost_dead_letters(database: &Database) {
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
