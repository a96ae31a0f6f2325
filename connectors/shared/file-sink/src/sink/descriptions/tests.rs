//! The names that a history gives to columns, and when it needs a resynchronization.

use super::History;
use levada_connector_api::{Schema, SchemaType, SinkRecord, Value, cluster::BASE_STEP, testkit::record};
use levada_table_format::records::{ColumnDescription, Description, EarlierEvents, TableAnnouncement};
use std::sync::Arc;

fn schema<'a>(names: impl IntoIterator<Item = &'a str>) -> Arc<Schema> {
    Arc::new(Schema::structure(names.into_iter().map(|name| (name, Arc::new(Schema::new(SchemaType::Int32))))))
}

/// A table whose columns are numbered from 1 on. A dash stands for a dropped one.
fn table(names: &str) -> TableAnnouncement {
    let numbered = names.split(' ').zip(1..).filter(|(name, _)| *name != "-");
    let columns: Vec<_> = numbered
        .map(|(name, number)| ColumnDescription { number, name: name.to_owned(), ..Default::default() })
        .collect();

    let row = schema(columns.iter().map(ColumnDescription::field));
    TableAnnouncement { row, description: Description { columns, ..Description::default() } }
}

fn transformed(names: &str) -> TableAnnouncement {
    let mut announcement = table(names);
    announcement.description.is_transformed = true;
    announcement
}

/// Announces the tables at the positions 0, 10, 20 and so on.
fn history(tables: &[&str]) -> History {
    let mut history = History::default();
    for (names, position) in tables.iter().zip((0..).step_by(10)) {
        history.announce(&table(names), position, 0);
    }
    history
}

fn stored_names(history: &History) -> String {
    let columns = &history.descriptions.last().unwrap().columns;
    columns.iter().map(|column| column.stored_as.as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn columns_keep_their_first_names_while_those_stay_distinct() {
    for (tables, expected) in [
        (&["a b", "a c", "d e f"][..], "a b f"),
        (&["a b", "b a"], "a b"),
        (&["a b", "c b", "c a"], "a b"),
        (&["a b", "a c", "a - c"], "a c"),
        (&["a b", "a -", "a b"], "a b"),
        (&["a", "a A"], "a A"),
    ] {
        let history = history(tables);
        assert_eq!((stored_names(&history).as_str(), history.gap), (expected, None), "{tables:?}");
    }
}

#[test]
fn a_taken_name_is_a_gap_until_a_truncation_gives_all_columns_their_present_names() {
    for (tables, meanwhile, present) in [
        (&["a b", "a c", "a c b"], "a b b__1", "a c b"),
        (&["a b", "a c", "a c B"], "a b B__1", "a c B"),
        (&["a b", "x -", "x - b"], "a b__1", "x b"),
        (&["a b b__1", "a b b__1", "a - b__1 b"], "a b__1 b__2", "a b__1 b"),
        (&["a b new", "a - new", "a - b"], "a new", "a b"),
        (&["a b new", "a old b", "a - b"], "a new", "a b"),
    ] {
        let mut history = history(tables);
        assert_eq!((stored_names(&history).as_str(), history.gap), (meanwhile, Some(20)), "{tables:?}");

        history.truncate(15, 0);
        history.announce(&table(tables[2]), 30, 0);
        assert_eq!(history.gap, Some(20), "{tables:?}");

        history.truncate(31, 0);
        history.announce(&table(tables[2]), 40, 0);
        assert_eq!((stored_names(&history).as_str(), history.gap), (present, None), "{tables:?}");
        assert_eq!(history.descriptions.outdated_at(), Some(31), "{tables:?}");
    }
}

#[test]
fn a_folder_without_rows_takes_the_present_names() {
    let mut history = History::default();
    for (names, position) in ["a b", "x -", "x - b", "x - b"].into_iter().zip(0..) {
        history.announce_before_first_row(&table(names), position, 0);
    }

    assert_eq!((stored_names(&history).as_str(), history.gap), ("x b", None));
    assert_eq!((history.descriptions.list.len(), history.descriptions.outdated_at()), (1, Some(1)));
}

#[test]
fn any_other_truncation_keeps_the_first_names() {
    let mut history = history(&["a b", "a c"]);
    history.truncate(11, 0);

    assert_eq!(stored_names(&history), "a b");
}

#[test]
fn a_name_in_the_files_of_an_earlier_release_is_taken() {
    let mut first = table("a");
    first.description.earlier = Some(EarlierEvents { former: vec!["b".to_owned()], ..EarlierEvents::default() });

    let mut history = History::default();
    history.announce(&first, 0, 0);
    history.announce(&table("a b"), 1, 0);

    assert_eq!((stored_names(&history).as_str(), history.gap), ("a b__1", Some(1)));
}

#[test]
fn a_rename_that_changes_a_transformed_field_is_a_gap() {
    for (before, after, gap) in
        [("a b extra", "a c extra", None), ("a x", "a c", Some(10)), ("a", "a c", Some(10)), ("A B", "A C", Some(10))]
    {
        let mut history = History::default();
        history.announce(&transformed("a b"), 0, 0);
        history.check_fields(1, before.split(' '));
        history.announce(&transformed("a c"), 10, 0);

        history.check_fields(2, before.split(' '));
        history.check_fields(11, after.split(' '));
        assert_eq!(history.gap, gap, "{before}");
    }
}

#[test]
fn a_rename_before_the_first_row_changes_no_transformed_field() {
    let mut history = History::default();
    history.announce(&transformed("a b"), 0, 0);
    history.announce(&transformed("a c"), 1, 0);
    history.check_fields(2, ["a", "x"].into_iter());

    assert_eq!(history.gap, None);
}

#[test]
fn a_lost_history_is_a_gap_only_if_a_column_is_renamed() {
    for (before, next, gap) in
        [(&["a b"][..], "a b c", None), (&["a b"], "a c", Some(50)), (&["a b", "a c"], "a c", Some(10))]
    {
        let mut history = History::continued(None, history(before).summary(), None, 0);
        history.announce(&table(next), 50, 0);

        assert_eq!(history.gap, gap, "{before:?} {next}");
        assert_eq!((history.descriptions.outdated_at(), history.descriptions.past_start()), (Some(50), Some(0)));
    }
}

#[test]
fn another_topic_continues_a_history_only_at_higher_positions() {
    let stored = History::decode(&history(&["a", "b"]).encode());

    for (topic_id, base, count) in [(None, 0, 2), (Some("new"), BASE_STEP, 2), (Some("new"), 0, 0)] {
        let history = History::continued(stored.clone(), None, topic_id.map(str::to_owned), base);
        assert_eq!(history.descriptions.list.len(), count, "{topic_id:?} {base}");
    }
}

#[test]
fn a_restore_returns_to_the_description_before_its_lost_records() {
    let mut history = history(&["a b", "b a"]);
    assert!(history.period_at(99, "").renamer().is_some());

    history.restore(10, 99, 0);
    assert!(history.period_at(99, "").renamer().is_none());
}

#[test]
fn a_partitioner_finds_a_column_by_each_name_that_it_was_stored_under() {
    let mut history = history(&["a b", "x c", "x c b"]);
    history.truncate(21, 0);
    let field = |position, name: &str| history.period_at(position, "").fields.get(name).cloned();

    assert_eq!(field(20, "b").as_deref(), Some("c"));
    assert_eq!(field(21, "b"), None);
    assert_eq!(field(21, "a").as_deref(), Some("x"));
}

#[test]
fn rows_keys_and_old_rows_get_the_stored_names() {
    let values = || vec![Value::Int32(1), Value::Int32(2), Value::Int32(3)];
    let with_names = |names: [&str; 3], key: &str| {
        let old = schema(names);
        let mut row = Schema::clone(&old);
        row.fields.extend(Schema::structure([("__before", Arc::clone(&old))]).fields);

        let row = Arc::new(row);
        let value = Value::structure(Arc::clone(&row), [values(), vec![Value::structure(old, values())]].concat());
        let key = Value::structure(schema([key]), vec![Value::Int32(1)]);
        SinkRecord { value_schema: Some(row), key, ..record("t", 0, 11, value) }
    };

    // The description lacks the third field, whose name the files use for the second.
    let mut renamed = with_names(["x", "a", "b"], "x");
    history(&["a b", "x a"]).period_at(11, "__before").renamer().unwrap().apply(&mut renamed);

    let expected = with_names(["a", "b", "b__1"], "a");
    assert_eq!(renamed.value_schema, expected.value_schema);
    assert_eq!((renamed.key, renamed.value), (expected.key, expected.value));
}
