//! One table's problem stops only that table, which later resumes from its own offsets.

use super::{
    fixture::{TOPIC, Warehouse, ident, partition, value},
    history,
};
use levada_connector_api::{
    Severity, SinkRecord, TopicPartition, Value,
    testkit::{GroupOffsets, SinkRun, record},
};
use levada_iceberg::{Type, catalog::CatalogError};
use serde_json::json;
use std::{fs, ops::Range};

const TWO_TABLES: &[(&str, &str)] = &[("iceberg.tables", "db.a,db.b"), ("buffer.memory.bytes", "65536")];

/// The record at offset 1 is rejected.
fn deliver(run: &mut SinkRun, offsets: Range<i64>, group: &mut GroupOffsets) {
    let row = |offset| if offset == 1 { json!({ "n": "no number" }) } else { json!({ "n": offset }) };
    let records: Vec<SinkRecord> = offsets.map(|offset| record(TOPIC, 0, offset, value(&row(offset)))).collect();
    run.put(&records).unwrap();
    run.commit(group).unwrap();
}

/// Lets the task notice that its table works again, and delivers what it then asks for.
fn catch_up(run: &mut SinkRun, end: i64, group: &mut GroupOffsets) {
    run.commit(group).unwrap();
    let (_, start) = run.context.seeks().pop().unwrap();
    assert!(group[&partition(0)].0 <= start);
    deliver(run, start..end, group);
    assert!(group[&partition(0)].0 == end && run.context.problems().is_empty());
}

#[test]
fn a_table_whose_commits_fail_holds_back_no_other_and_leaves_no_orphans() {
    for error in [CatalogError::Unknown, CatalogError::Rejected] {
        let (warehouse, mut group) = (Warehouse::new(), GroupOffsets::new());
        let mut run = warehouse.start(TWO_TABLES, &group);
        run.context.tolerate_errors();
        deliver(&mut run, 0..2, &mut group);
        *warehouse.catalog.broken.lock() = Some((ident("db.a"), error("this table only".to_owned())));
        for round in 0..8 {
            deliver(&mut run, 2 + round * 200..202 + round * 200, &mut group);
        }
        assert_eq!((warehouse.rows("db.a").len(), warehouse.rows("db.b").len()), (1, 1601));
        let problem = run.context.problems().remove(0);
        assert!(problem.severity == Severity::Degraded && problem.text.contains("db.a: this table only"));
        let data = format!("{}/data", warehouse.table("db.a").unwrap().metadata().location);
        assert!(fs::read_dir(data).unwrap().count() <= 2 && group[&partition(0)].0 == 2);
        *warehouse.catalog.broken.lock() = None;
        catch_up(&mut run, 1602, &mut group);
        assert_eq!((warehouse.rows("db.a"), run.context.reported().len()), (warehouse.rows("db.b"), 1));
    }
}

#[test]
fn a_topic_with_an_odd_name_gets_a_table_or_stops_alone() {
    let warehouse = Warehouse::new();
    let mut group = GroupOffsets::new();
    let keys = history::KEYS.map(|(key, value)| (key, value.strip_prefix("db.").unwrap_or(value)));
    let mut run = warehouse.start(&keys, &group);

    for topic in ["dotless", "db.Misc.", "db.orders"] {
        let SinkRecord { value_schema, value, .. } = history::change(0, "c", Value::Int32(1));
        run.open(&[TopicPartition { topic: topic.into(), partition: 0 }], &[], &group).unwrap();
        run.put(&[SinkRecord { value_schema, ..record(topic, 0, 0, value) }]).unwrap();
    }
    run.commit(&mut group).unwrap();

    assert_eq!(warehouse.rows("db.misc__c7210905").len(), 1);
    assert_eq!(warehouse.rows("db.orders").len(), 1);
    let problems = run.context.problems();
    assert!(problems.iter().any(|problem| problem.text.contains("\"dotless\" has no namespace")), "{problems:?}");
}

#[test]
fn a_missing_table_gets_its_records_once_it_exists() {
    let (warehouse, mut group, columns) = (Warehouse::new(), GroupOffsets::new(), [("n", false, Type::String)]);
    warehouse.create("db.b", &[("n", false, Type::Long)], &[]);
    let mut run = warehouse.start(&[TWO_TABLES[0], ("iceberg.tables.auto-create-enabled", "false")], &group);
    run.context.tolerate_errors();
    deliver(&mut run, 0..4, &mut group);
    assert!(warehouse.rows("db.b") == ["0", "2", "3"] && run.context.problems()[0].text.contains("db.a"));
    warehouse.create("db.a", &columns, &[]);
    // Another partition makes the task forget that the table was missing.
    run.open(&[partition(1)], &[], &group).unwrap();
    catch_up(&mut run, 4, &mut group);
    assert_eq!(warehouse.rows("db.a"), ["0", "2", "3", "no number"]);
    assert_eq!((warehouse.rows("db.b").len(), run.context.reported().len()), (3, 1));
}
