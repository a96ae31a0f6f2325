//! Deletion vectors, row lineage, upgrades, and the reader of a snapshot's rows.

use crate::fixture::{Fixture, key_value_schema, read_all};
use levada_connector_api::Value;
use levada_iceberg::*;
use std::collections::{BTreeMap, BTreeSet};

fn number(value: &Value) -> Option<i64> {
    if let Value::Int64(number) = value { Some(*number) } else { None }
}

/// The row id and last sequence number of each live row by its id, as the specification tells readers to derive them.
fn lineage(fixture: &Fixture) -> BTreeMap<i64, (i64, i64)> {
    let (table, mut found) = (fixture.load(), BTreeMap::new());
    let fields = [1, 2147483540, 2147483539].map(|id| Field::new(id, "", false, Type::Long));
    for live in table.live_files(MAIN_BRANCH).unwrap().data {
        let deleted = table.deleted_positions(&live).unwrap();
        let rows = (0..).zip(read_all(&table, &live.file, &fields).unwrap());
        for (position, row) in rows.filter(|(position, _)| !deleted.contains(*position)) {
            let id = number(&row[1]).unwrap_or(live.file.first_row_id.unwrap() + position as i64);
            found.insert(number(&row[0]).unwrap(), (id, number(&row[2]).unwrap_or(live.sequence_number)));
        }
    }
    found
}

#[test]
fn an_upgraded_table_gets_one_vector_for_each_file_and_keeps_its_row_ids() {
    let mut fixture = Fixture::key_value(0, &[]);
    fixture.upsert(MAIN_BRANCH, (0..10).map(|id| (id, 0)));
    fixture.upsert(MAIN_BRANCH, [(1, 1)]);
    let early = Change { snapshot_id: 7, ..fixture.prepare(MAIN_BRANCH, &[(2, None)].into()) };
    let updates = vec![TableUpdate::UpgradeFormatVersion { format_version: 3 }];
    fixture.send(&Commit { requirements: Vec::new(), updates });
    assert!(matches!(fixture.table.stage(MAIN_BRANCH, &early, 0), Err(Error::Conflict(_))));
    fixture.upsert(MAIN_BRANCH, [(2, 1)]);
    let first = lineage(&fixture);
    fixture.upsert(MAIN_BRANCH, [(3, 1)]);
    let deletes = fixture.load().live_files(MAIN_BRANCH).unwrap().deletes;
    assert_eq!(deletes.iter().map(|file| (&*file.format, file.record_count)).collect::<Vec<_>>(), [("PUFFIN", 3)]);
    let before = lineage(&fixture);
    assert!(before.iter().all(|(id, row)| (first[id] == *row) == (*id != 3)), "{first:?} {before:?}");
    let ids: BTreeSet<_> = before.values().map(|(id, _)| *id).collect();
    assert!(ids.len() == 10 && ids.last().copied() < fixture.table.metadata().next_row_id);
    assert_eq!(fixture.maintain(MAIN_BRANCH).rewritten_data_files, 4);
    assert_eq!(lineage(&fixture), before);
}

#[test]
fn a_puffin_file_stays_until_its_last_vector_is_replaced() {
    let mut fixture = Fixture::key_value(0, &[("format-version", "3"), ("history.expire.max-snapshot-age-ms", "0")]);
    fixture.upsert(MAIN_BRANCH, (0..3).map(|id| (id, 0)));
    fixture.upsert(MAIN_BRANCH, (3..6).map(|id| (id, 0)));
    // Java writes the vectors of several data files into one file.
    let mut change = fixture.prepare(MAIN_BRANCH, &[(0, None), (3, None)].into());
    let local = |file: &DataFile| file.path.trim_start_matches("file:").to_owned();
    let (shared, contents) =
        (local(&change.added[0]), [0, 1].map(|at| std::fs::read(local(&change.added[at])).unwrap()));
    std::fs::write(&shared, contents.concat()).unwrap();
    let (shift, blob) = (contents[0].len() as u64, change.added[1].blob.clone().unwrap());
    change.added[1].path = change.added[0].path.clone();
    change.added[1].blob = Some(blob.start + shift..blob.end + shift);
    fixture.commit(MAIN_BRANCH, change);
    for (id, left) in [(1, &[2, 4, 5][..]), (4, &[2, 5][..])] {
        fixture.commit(MAIN_BRANCH, fixture.prepare(MAIN_BRANCH, &[(id, None)].into()));
        let options = Maintenance { rewrite: false, ..fixture.options(MAIN_BRANCH) };
        fixture.table.maintain(&fixture.catalog, &fixture.ident, &options).unwrap();
        assert_eq!(fixture.rows(MAIN_BRANCH).into_keys().collect::<Vec<_>>(), left);
        assert_eq!(std::fs::exists(&shared).unwrap(), id == 1);
    }
}

#[test]
fn a_scan_returns_the_live_rows_of_its_snapshot() {
    for version in ["2", "3"] {
        let mut fixture = Fixture::key_value(0, &[("format-version", version)]);
        fixture.upsert(MAIN_BRANCH, [(1, 10), (2, 20), (3, 30)]);
        let pinned = fixture.upsert(MAIN_BRANCH, [(2, 21)]);
        fixture.upsert(MAIN_BRANCH, [(3, 31)]);
        let mut added = Field::new(9, "added", false, Type::Long);
        added.other.insert("initial-default".to_owned(), 5.into());
        let mut rows = fixture.load().scan(pinned, &[key_value_schema().fields.remove(1), added]).unwrap();
        let found: Vec<_> = std::iter::from_fn(|| rows.next_row().unwrap()).collect();
        assert_eq!(found, [10, 30, 21].map(|value| [Value::Int64(value), Value::Int64(5)]));

        let file = fixture.prepare(MAIN_BRANCH, &[(99, Some(0))].into()).added.remove(0);
        let added = vec![DataFile { content: Content::EqualityDeletes, equality_ids: vec![2], ..file }];
        let head = fixture.commit(MAIN_BRANCH, Change { added, ..Change::default() });
        assert!(matches!(fixture.table.scan(head, &[]), Err(Error::EqualityDeletes { .. })));
    }
}
