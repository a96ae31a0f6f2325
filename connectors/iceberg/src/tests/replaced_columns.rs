//! A record with a column's new type leaves the published rows whole until their refill, or until a user accepts the gap.

use super::{
    current,
    fixture::{TABLE, TOPIC, Warehouse, partition},
    history,
    refills::marked,
};
use crate::task::IcebergTask;
use levada_connector_api::{
    Diagnostic, DiagnosticKind, SinkTaskContext,
    extension::{Extension, Response, respond},
    testkit::{GroupOffsets, SinkRun},
};
use levada_table_format::{calls::HasOpenGap, records::OpenRefill};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

const OLD_ROWS: [&str; 2] = ["1|1|r|0", "2|2|r|1"];

/// The gaps that a worker stores.
#[derive(Default)]
pub(super) struct Gaps {
    pub is_stored: AtomicBool,
    is_dismissed: AtomicBool,
}

impl SinkTaskContext for Gaps {
    fn connector(&self) -> &'static str {
        "test"
    }

    fn task(&self) -> usize {
        0
    }

    fn request_commit(&self) {}

    fn set_retry_backoff(&self, _backoff: Duration) {}

    fn cancelled(&self) -> bool {
        false
    }

    fn set_diagnostics(&self, diagnostics: Vec<Diagnostic>) {
        let has_gap = diagnostics.iter().any(|report| report.kind == DiagnosticKind::GAP);
        self.is_stored.fetch_or(has_gap, Ordering::Relaxed);
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        if name != HasOpenGap::NAME {
            return Ok(None);
        }

        let is_open = self.is_stored.load(Ordering::Relaxed) && !self.is_dismissed.load(Ordering::Relaxed);
        respond(request, |HasOpenGap { .. }| Ok(is_open))
    }
}

/// A sink whose worker responds to [`HasOpenGap`].
pub(super) struct Sink {
    pub warehouse: Warehouse,
    keys: &'static [(&'static str, &'static str)],
    pub gaps: Arc<Gaps>,
    pub group: GroupOffsets,
    run: SinkRun,
}

impl Sink {
    pub(super) fn new(keys: &'static [(&'static str, &'static str)]) -> Self {
        let warehouse = Warehouse::new();
        let mut sink =
            Self { run: warehouse.task(keys), warehouse, keys, gaps: Arc::default(), group: GroupOffsets::new() };
        sink.restart();
        sink
    }

    /// A sink that has got an update with another type. If it `crashes`, it has done so before reporting that.
    fn retyped(keys: &'static [(&'static str, &'static str)], crashes: bool) -> Self {
        let mut sink = Self::new(keys);
        sink.run.put(&[marked(TOPIC, 0, "r id id=1,v=1"), marked(TOPIC, 1, "r id id=2,v=2")]).unwrap();
        sink.commit();

        if crashes {
            sink.run.put(&[marked(TOPIC, 2, "u id id=1,v=a")]).unwrap();
            sink.restart();
            sink.commit();
        }
        sink.send(2, "u id id=1,v=a");
        sink.restart();
        sink.send(3, "c id id=3,v=c");

        assert_eq!(sink.warehouse.rows(TABLE), OLD_ROWS);
        assert!(sink.gaps.is_stored.load(Ordering::Relaxed));
        sink
    }

    pub(super) fn restart(&mut self) {
        self.run = self.warehouse.task(self.keys);
        self.run.task = Box::new(IcebergTask::with_catalog(Arc::clone(&self.warehouse.catalog) as _));
        self.run.task.start(Arc::clone(&self.gaps) as _, self.warehouse.config(self.keys)).unwrap();
        self.run.open(&[partition(0)], &[partition(0)], &self.group).unwrap();
    }

    fn commit(&mut self) {
        self.run.commit(&mut self.group).unwrap();
    }

    pub(super) fn send(&mut self, offset: i64, line: &str) {
        self.run.put(&[marked(TOPIC, offset, line)]).unwrap();
        self.commit();
    }
}

#[test]
fn the_old_values_stay_until_the_refill_has_ended() {
    for (keys, expected) in [(&current::KEYS[..], 2), (&history::KEYS[..], 7)] {
        for crashes in [false, true] {
            let mut sink = Sink::retyped(keys, crashes);

            for (offset, line) in (4..).zip(["end", "begin - id=0,v=", "r id id=1,v=a", "r id id=2,v=b"]) {
                sink.send(offset, line);
                assert_eq!(sink.warehouse.rows(TABLE), OLD_ROWS, "after {line}");
            }

            sink.send(8, "end");
            let rows = sink.warehouse.rows(TABLE);
            assert_eq!(rows.len(), expected);
            assert!(rows.iter().any(|row| row.starts_with("2|b|r|7")), "{rows:?}");
        }
    }
}

#[test]
fn a_dismissal_publishes_all_rows_with_the_new_column() {
    let changes = ["1|a|u|2|null", "2|null|r|1|2", "3|c|c|3|null"];

    for (keys, replaced) in [(&current::KEYS[..], None), (&history::KEYS[..], Some("1|null|r|0|1"))] {
        let mut sink = Sink::retyped(keys, false);
        assert!(OpenRefill::of(&sink.group[&partition(0)].1).is_some());

        sink.gaps.is_dismissed.store(true, Ordering::Relaxed);
        sink.commit();

        let mut expected: Vec<_> = changes.into_iter().chain(replaced).collect();
        expected.sort_unstable();
        assert_eq!(sink.warehouse.rows(TABLE), expected);
        assert!(OpenRefill::of(&sink.group[&partition(0)].1).is_none());

        let table = sink.warehouse.table(TABLE).unwrap();
        assert!(!table.metadata().head("main").unwrap().summary.contains_key("deleted-data-files"));
    }
}
