//! Turns a check's scan, which pushes all rows in one call, into pages that the worker pulls.
//!
//! The scan runs on a thread of its own, and waits while a full page is not taken. So the worker's pace is the scan's.

use crate::{
    ConnectorError, Result, SourceRecord,
    abi::{guard::caught, log},
    batch_codec::write_source_records,
    extension::{
        rows,
        verify::{ChangeKind, Page},
    },
    verify::{EventFilter, LoggedChange, Row},
};
use std::{
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread::{self, JoinHandle},
    time::Duration,
};

/// The size at which a page is full (invariant 9).
const MAX_PAGE_ROWS: usize = 2048;
const MAX_PAGE_BYTES: usize = 1 << 20;
/// How long a call waits for a full page. A slow query must not bring the call near its deadline.
const PAGE_WAIT: Duration = Duration::from_millis(200);

/// A running scan. Its thread owns a `T`, which is the check.
pub(super) struct Scan<T> {
    rows: Canceller,
    thread: JoinHandle<T>,
}

/// Ends the scan at its next row when it is dropped.
struct Canceller(Arc<Rows>);

/// The rows that the scan has read and the worker has not taken.
pub(super) struct Rows {
    /// The rows of a full page.
    capacity: usize,
    /// The rows of a source whose events the worker needs.
    pub filter: EventFilter,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    page: Page,
    data: Vec<u8>,
    events: Vec<SourceRecord>,
    is_cancelled: bool,
    /// The result of the scan, once it has ended.
    outcome: Option<Result<()>>,
}

impl<T: Send + 'static> Scan<T> {
    pub(super) fn start(
        mut check: T,
        page_rows: usize,
        read: impl FnOnce(&mut T, &Rows) -> Result<()> + Send + 'static,
    ) -> Result<Self> {
        let capacity = page_rows.clamp(1, MAX_PAGE_ROWS);
        let rows = Arc::new(Rows {
            capacity,
            filter: EventFilter::default(),
            state: Mutex::default(),
            changed: Condvar::new(),
        });

        let own = Arc::clone(&rows);
        let run = move || {
            let outcome = caught(|| log::during_call(|| read(&mut check, &own)));
            own.lock().outcome = Some(outcome);
            own.changed.notify_all();
            check
        };
        let thread = thread::Builder::new().name("verify-scan".to_owned()).spawn(run).map_err(|cause| {
            ConnectorError::retriable(format!("the plugin could not start a thread for a scan: {cause}"))
        })?;
        Ok(Self { rows: Canceller(rows), thread })
    }

    pub(super) fn filter(&self) -> &EventFilter {
        &self.rows.0.filter
    }

    /// The rows that have been read, with their data. A scan's error follows its last row.
    pub(super) fn next_page(&self) -> Result<(Page, Vec<u8>)> {
        let rows = &*self.rows.0;
        let is_filling = |state: &mut State| state.outcome.is_none() && !rows.is_full(state);
        let waited = rows.changed.wait_timeout_while(rows.lock(), PAGE_WAIT, is_filling);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);

        let mut page = std::mem::take(&mut state.page);
        if page.rows == 0 {
            page.is_last = state.outcome.take().transpose()?.is_some();
        }
        let mut data = std::mem::take(&mut state.data);
        let events = std::mem::take(&mut state.events);
        drop(state);
        rows.changed.notify_all();

        if !events.is_empty() {
            data.extend(write_source_records(&events, &[])?);
        }
        Ok((page, data))
    }

    /// Ends the scan at its next row, and returns the check.
    pub(super) fn end(self) -> Result<T> {
        drop(self.rows);
        self.thread.join().map_err(|_| ConnectorError::fatal("the thread of a scan has panicked"))
    }
}

impl Drop for Canceller {
    fn drop(&mut self) {
        self.0.lock().is_cancelled = true;
        self.0.changed.notify_all();
    }
}

impl Rows {
    pub(super) fn add_row(&self, row: &Row) -> Result<()> {
        self.add(row, |_| {})
    }

    pub(super) fn add_event(&self, event: Option<SourceRecord>, row: &Row) -> Result<()> {
        self.add(row, |state| match event {
            Some(event) => state.events.push(event),
            None => state.page.without_event.push(state.page.rows),
        })
    }

    pub(super) fn add_change(&self, position: i64, change: LoggedChange<'_>) -> Result<()> {
        let (kind, row) = match change {
            LoggedChange::Write(row) => (ChangeKind::Write, row),
            LoggedChange::Delete(row) => (ChangeKind::Delete, row),
            LoggedChange::Truncate => (ChangeKind::Truncate, &Row::default()),
        };
        self.add(row, |state| state.page.changes.push((position, kind)))
    }

    fn add(&self, row: &Row, add_details: impl FnOnce(&mut State)) -> Result<()> {
        let mut state = self.lock();
        rows::write(&mut state.data, row);
        add_details(&mut state);
        state.page.rows += 1;

        if self.is_full(&state) {
            self.changed.notify_all();
            let is_waiting = |state: &mut State| self.is_full(state) && !state.is_cancelled;
            state = self.changed.wait_while(state, is_waiting).unwrap_or_else(PoisonError::into_inner);
        }
        if state.is_cancelled { Err(ConnectorError::cancelled()) } else { Ok(()) }
    }

    fn is_full(&self, state: &State) -> bool {
        state.page.rows >= self.capacity || state.data.len() >= MAX_PAGE_BYTES
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
