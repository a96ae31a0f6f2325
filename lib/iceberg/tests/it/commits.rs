//! Snapshots: summaries, branches and conflicts.

use crate::fixture::{Fixture, Rows};
use levada_iceberg::{
    catalog::{Catalog, CatalogError},
    *,
};

#[test]
fn summaries_count_files_and_rows() {
    let mut fixture = Fixture::key_value(0, &[]);
    fixture.commit(MAIN_BRANCH, Change::default());
    fixture.upsert(MAIN_BRANCH, [(1, 1), (2, 2)]);
    fixture.upsert(MAIN_BRANCH, [(2, 3)]);
    fixture.commit(MAIN_BRANCH, fixture.prepare(MAIN_BRANCH, &[(1, None)].into()));
    fixture.maintain(MAIN_BRANCH);
    assert_eq!(fixture.rows(MAIN_BRANCH), Rows::from([(2, 3)]));
    fixture.commit(MAIN_BRANCH, Change { remove_all: true, ..Change::default() });
    assert_eq!(fixture.rows(MAIN_BRANCH), Rows::new());
    let keys = ["operation", "total-data-files", "total-records", "total-delete-files", "total-position-deletes"];
    let line = |snapshot: &Snapshot| keys.map(|key| snapshot.summary[key].as_str()).join(" ");
    assert_eq!(
        fixture.table.metadata().snapshots.iter().map(line).collect::<Vec<_>>(),
        [
            "append 0 0 0 0",
            "append 1 2 0 0",
            "overwrite 2 3 1 1",
            "delete 2 3 2 2",
            "replace 1 1 0 0",
            "delete 0 0 0 0"
        ]
    );
}

#[test]
fn a_delete_applies_to_a_file_of_the_same_commit() {
    let mut fixture = Fixture::key_value(0, &[]);
    let mut change = fixture.prepare(MAIN_BRANCH, &[(1, Some(1)), (2, Some(2))].into());
    change.added.push(fixture.table.write_position_deletes(&change.added[0], &[0].into()).unwrap());
    assert!(matches!(fixture.table.write_position_deletes(&change.added[0], &[2].into()), Err(Error::Invalid(_))));
    fixture.commit(MAIN_BRANCH, change);
    assert_eq!(fixture.rows(MAIN_BRANCH), Rows::from([(2, 2)]));
}

#[test]
fn a_delete_for_a_rewritten_file_is_a_conflict() {
    let mut fixture = Fixture::key_value(0, &[]);
    for id in 0..4 {
        fixture.upsert(MAIN_BRANCH, [(id, 0)]);
    }
    let late = fixture.prepare(MAIN_BRANCH, &[(0, None)].into());
    assert_eq!(fixture.maintain(MAIN_BRANCH).rewritten_data_files, 4);
    assert!(matches!(fixture.table.stage(MAIN_BRANCH, &late, 0), Err(Error::Conflict(_))));
}

#[test]
fn a_stale_commit_is_rejected_and_leaves_no_manifests() {
    let mut fixture = Fixture::key_value(0, &[]);
    fixture.upsert(MAIN_BRANCH, [(1, 1)]);
    let stale = fixture.load();
    fixture.upsert("audit", [(2, 2)]);
    let before = fixture.stored("metadata", ".avro").len();
    let change = Change { snapshot_id: 1, ..fixture.prepare(MAIN_BRANCH, &[(1, Some(5))].into()) };
    let staged = stale.stage(MAIN_BRANCH, &change, fixture.now_ms).unwrap();
    let outcome = fixture.catalog.commit(&fixture.ident, &staged.commit.requirements, &staged.commit.updates);
    assert!(matches!(outcome, Err(CatalogError::Conflict(_))));
    stale.discard(staged);
    assert_eq!(fixture.stored("metadata", ".avro").len(), before);
    fixture.commit(MAIN_BRANCH, change);
    assert_eq!(
        [fixture.rows(MAIN_BRANCH), fixture.rows("audit")],
        [Rows::from([(1, 5)]), Rows::from([(1, 1), (2, 2)])]
    );
}

#[test]
fn manifest_properties_are_respected() {
    for (property, expected) in [
        (("commit.manifest-merge.enabled", "true"), 1),
        (("commit.manifest-merge.enabled", "false"), 5),
        (("commit.manifest.min-count-to-merge", "4"), 2),
    ] {
        let mut fixture = Fixture::key_value(0, &[property]);
        for id in 0..5 {
            fixture.upsert(MAIN_BRANCH, [(id, 0)]);
        }
        assert_eq!((crate::maintenance::manifest_count(&fixture), fixture.rows(MAIN_BRANCH).len()), (expected, 5));
    }
}
