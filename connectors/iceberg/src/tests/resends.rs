//! During a refill in step, a current table that is not known to be wrong keeps its rows and follows its source.

use super::{
    current,
    fixture::{TABLE, partition},
    history,
    replaced_columns::Sink,
};
use levada_table_format::records::OpenRefill;
use std::sync::atomic::Ordering;

const RESEND: &str = "resend - id=0,v=0";
const OLD_ROWS: [&str; 2] = ["1|1|r|0", "2|2|r|1"];

fn with_old_rows(keys: &'static [(&'static str, &'static str)]) -> Sink {
    let mut sink = Sink::new(keys);
    sink.send(0, "r id id=1,v=1");
    sink.send(1, "r id id=2,v=2");
    sink
}

fn open_refill(sink: &Sink) -> Option<OpenRefill> {
    OpenRefill::of(&sink.group[&partition(0)].1)
}

#[test]
fn changes_show_at_once_and_the_end_deletes_the_rows_that_were_not_resent() {
    let steps: [(&str, &[&str]); 6] = [
        (RESEND, &OLD_ROWS),
        ("c id id=3,v=3", &["1|1|r|0", "2|2|r|1", "3|3|c|3"]),
        // A read that begins again has to bring that row too.
        (RESEND, &["1|1|r|0", "2|2|r|1", "3|3|c|3"]),
        ("r id id=1,v=1", &["1|1|r|5", "2|2|r|1", "3|3|c|3"]),
        ("c id id=4,v=4", &["1|1|r|5", "2|2|r|1", "3|3|c|3", "4|4|c|6"]),
        ("end", &["1|1|r|5", "4|4|c|6"]),
    ];

    for restarts in [false, true] {
        let mut sink = with_old_rows(&current::KEYS);

        for (offset, (line, expected)) in (2..).zip(steps) {
            sink.send(offset, line);
            assert_eq!(sink.warehouse.rows(TABLE), expected, "after {line}");
            assert_eq!(matches!(open_refill(&sink), Some(OpenRefill::InStep(_))), line != "end", "after {line}");

            if restarts {
                sink.restart();
            }
        }
        assert!(!sink.gaps.is_stored.load(Ordering::Relaxed));
    }
}

#[test]
fn a_gap_other_columns_and_a_history_stage_it() {
    for (keys, has_gap, truncation) in [
        (&current::KEYS[..], true, RESEND),
        (&current::KEYS[..], false, "resend - id=0,v=0,w=0"),
        (&history::KEYS[..], false, RESEND),
    ] {
        let mut sink = with_old_rows(keys);
        sink.gaps.is_stored.store(has_gap, Ordering::Relaxed);

        sink.send(2, truncation);
        sink.send(3, "r id id=1,v=7");

        assert_eq!(sink.warehouse.rows(TABLE), OLD_ROWS);
        assert_eq!(open_refill(&sink), Some(OpenRefill::Staged(2)));
    }
}

#[test]
fn a_table_that_begins_with_it_is_partial_until_the_end() {
    let mut sink = Sink::new(&current::KEYS);

    sink.send(0, RESEND);
    sink.send(1, "r id id=1,v=1");
    assert_eq!(open_refill(&sink), Some(OpenRefill::Staged(0)));

    sink.send(2, "end");
    assert_eq!(open_refill(&sink), None);
    assert_eq!(sink.warehouse.rows(TABLE), ["1|1|r|1"]);
}

#[test]
fn after_a_later_hold_or_truncation_an_end_marker_deletes_nothing() {
    for (line, expected) in [("wrong id id=0,v=0", &OLD_ROWS[..]), ("t - id=0,v=0", &[])] {
        let mut sink = with_old_rows(&current::KEYS);

        sink.send(2, RESEND);
        sink.send(3, line);
        assert_ne!(open_refill(&sink), Some(OpenRefill::InStep(2)));

        sink.send(4, "end");
        assert_eq!(sink.warehouse.rows(TABLE), expected);
        assert_eq!(open_refill(&sink), None);
    }
}

#[test]
fn the_end_of_a_hold_publishes_what_was_withheld_and_ends_no_resend() {
    let mut sink = with_old_rows(&current::KEYS);
    sink.send(2, RESEND);
    sink.send(3, "release");
    assert_eq!(sink.warehouse.rows(TABLE), OLD_ROWS);

    sink.send(4, "wrong id id=0,v=0");
    sink.send(5, "u id id=1,v=9");
    assert_eq!(sink.warehouse.rows(TABLE), OLD_ROWS);

    sink.send(6, "release");
    assert_eq!(sink.warehouse.rows(TABLE), ["1|9|u|5", "2|2|r|1"]);
}
