//! A CDC source's reads of a table. Each row is a number, which is also its time.

use levada_streams::{
    Consumed, Headers, Json, Materialized, StreamsBuilder, TestRecord, TimeWindows, TopologyTestDriver,
};
use serde_json::{Value, json};
use std::time::Duration;

/// Writes the table's changes to `changes`, and counts its rows in windows of 10 ms.
fn driver(store: Materialized) -> TopologyTestDriver {
    let builder = StreamsBuilder::new();
    let topic = Consumed::cdc("rows").with_timestamps(|record| record.value::<Json<i64>>().map_or(0, |time| time.0));
    let changes = builder.table::<Json<i64>, Json<i64>>(topic, store).to_stream();

    changes.to("changes");
    let windows = TimeWindows::of_size_with_no_grace(Duration::from_millis(10));
    changes.filter(|_, row| row.is_some()).group_by(|_, _| 0_i64).windowed_by(windows).count("counts");
    TopologyTestDriver::new(builder.build().unwrap()).unwrap()
}

fn pipe(driver: &TopologyTestDriver, key: Option<i64>, event: Value) {
    driver.input_topic::<Option<Json<i64>>, Json<Value>>("rows").pipe(key.map(Json), Json(event), 0).unwrap();
}

fn rows(driver: &TopologyTestDriver, op: &str, rows: impl IntoIterator<Item = (i64, i64)>) {
    for (key, row) in rows {
        pipe(driver, Some(key), json!({"op": op, "after": row}));
    }
}

fn truncate(driver: &TopologyTestDriver, is_of_snapshot: bool) {
    pipe(driver, None, json!({"op": "t", "source": {"snapshot": is_of_snapshot.to_string()}}));
}

fn changes(driver: &TopologyTestDriver) -> Vec<(i64, Option<i64>)> {
    let records = driver.output_topic::<Json<i64>, Option<Json<i64>>>("changes").read_key_values().unwrap();
    records.into_iter().map(|(key, row)| (key.0, row.map(|row| row.0))).collect()
}

#[test]
fn a_resync_forwards_only_changed_new_and_missing_rows() {
    for store in [Materialized::named("rows"), Materialized::named("rows").with_history(Duration::from_secs(9))] {
        let driver = driver(store);
        rows(&driver, "c", (0..600).map(|id| (id, id)));
        assert_eq!(changes(&driver).len(), 600);

        // The first attempt is interrupted, and has seen a row that the second one lacks.
        truncate(&driver, true);
        rows(&driver, "r", [(0, 0)]);
        truncate(&driver, true);
        rows(&driver, "u", [(1, 700)]);
        rows(&driver, "r", (3..600).map(|id| (id, id)).chain([(2, 701), (600, 702)]));
        assert_eq!(changes(&driver), [(1, Some(700)), (2, Some(701)), (600, Some(702)), (0, None)]);

        rows(&driver, "r", [(5, 5)]);
        assert_eq!(changes(&driver), []);

        truncate(&driver, false);
        rows(&driver, "c", [(5, 5)]);
        assert_eq!(changes(&driver).len(), 601);
    }
}

#[test]
fn the_end_marker_of_a_refill_is_no_row() {
    let driver = driver("rows".into());
    rows(&driver, "c", [(1, 1), (2, 2)]);
    assert_eq!(changes(&driver).len(), 2);

    for key in [None, Some(Json(0))] {
        let headers = Headers::new().with("__levada.reload", "end");
        let marker = TestRecord { key, value: None, timestamp: 0, headers };
        driver.input_topic::<Option<Json<i64>>, Option<Json<Value>>>("rows").pipe_record(&marker).unwrap();
    }

    assert_eq!(changes(&driver), []);
    assert_eq!(driver.dropped_records(), 0);
}

#[test]
fn an_announcement_is_no_row_and_its_end_marker_deletes_nothing() {
    let driver = driver("rows".into());
    let announce = |key: Option<i64>, mark: &str| {
        let headers = Headers::new().with("__levada.schema", "v1:{}").with("__levada.reload", mark);
        let record = TestRecord { key: key.map(Json), value: None, timestamp: 0, headers };
        driver.input_topic::<Option<Json<i64>>, Option<Json<Value>>>("rows").pipe_record(&record).unwrap();
    };

    announce(Some(0), "");
    rows(&driver, "c", [(1, 1), (2, 2)]);
    assert_eq!(changes(&driver), [(1, Some(1)), (2, Some(2))]);

    for key in [None, Some(1)] {
        announce(key, "begin");
        rows(&driver, "u", [(2, 3)]);
        announce(key, "end");
    }

    assert!(changes(&driver).iter().all(|change| *change == (2, Some(3))));
    assert_eq!(driver.dropped_records(), 0);
}

#[test]
fn a_first_read_reaches_windows_in_the_order_of_time() {
    let driver = driver("rows".into());
    rows(&driver, "r", (300..600).rev().map(|id| (id, id)));
    rows(&driver, "c", [(600, 600)]);
    rows(&driver, "r", (0..300).map(|id| (id, id)));

    assert_eq!(changes(&driver), (0..=600).map(|id| (id, Some(id))).collect::<Vec<_>>());
    assert_eq!(driver.dropped_records(), 0);
}

#[test]
fn waiting_changes_keep_the_order_of_their_key_and_take_corrections() {
    let driver = driver("rows".into());
    rows(&driver, "r", [(1, 50), (2, 60)]);
    rows(&driver, "d", [(1, 0)]);
    truncate(&driver, true);
    rows(&driver, "r", [(2, 40)]);

    assert_eq!(changes(&driver), [(2, Some(40)), (1, Some(50)), (1, None)]);
}

#[test]
fn a_replay_counts_a_row_once_whose_key_a_repair_or_a_resync_has_changed() {
    let driver = driver("rows".into());
    rows(&driver, "r", [(1, 50)]);

    pipe(&driver, Some(1), json!({"op": "d", "source": {"snapshot": "incremental"}}));
    rows(&driver, "r", [(2, 50)]);

    truncate(&driver, true);
    rows(&driver, "r", [(3, 50)]);

    assert_eq!(changes(&driver), [(1, None), (3, Some(50))]);
}

#[test]
fn equal_inserts_are_events_except_one_that_a_read_has_delivered() {
    let driver = driver("rows".into());
    rows(&driver, "r", [(1, 50)]);
    rows(&driver, "c", [(1, 50), (1, 50), (2, 51), (2, 52)]);
    assert_eq!(changes(&driver), [(1, Some(50)), (1, Some(50)), (2, Some(51)), (2, Some(52))]);

    rows(&driver, "c", [(2, 52), (2, 52)]);
    assert_eq!(changes(&driver), [(2, Some(52)); 2]);
}
