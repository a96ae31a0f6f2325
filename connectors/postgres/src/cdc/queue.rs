//! The queue from the reader's thread to the task's, bounded by bytes and records.

use super::machine::Delivery;
use crate::error::Error;
use std::{
    collections::VecDeque,
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::sync::Notify;

#[derive(Debug, Default)]
struct State {
    deliveries: VecDeque<Delivery>,
    records: usize,
    bytes: usize,
    /// How the reader ended.
    end: Option<Result<(), Error>>,
}

/// The queue.
#[derive(Debug)]
pub(super) struct Queue {
    state: Mutex<State>,
    filled: Condvar,
    emptied: Notify,
    max_records: usize,
    max_bytes: usize,
}

/// The result of [`Queue::pop`].
#[derive(Debug)]
pub(crate) enum Popped {
    /// Records.
    Delivery(Delivery),
    /// The wait timed out.
    Nothing,
    /// The reader has ended.
    End(Result<(), Error>),
}

impl Queue {
    /// Creates a queue with these bounds. One delivery always fits.
    pub(super) fn new(max_records: usize, max_bytes: usize) -> Self {
        Self { state: Mutex::default(), filled: Condvar::new(), emptied: Notify::new(), max_records, max_bytes }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a delivery, or returns it if the queue is full.
    pub(super) fn push(&self, delivery: Delivery) -> Result<(), Delivery> {
        let mut state = self.state();
        let full =
            state.bytes + delivery.bytes > self.max_bytes || state.records + delivery.records.len() > self.max_records;
        if full && !state.deliveries.is_empty() {
            return Err(delivery);
        }
        state.bytes += delivery.bytes;
        state.records += delivery.records.len();
        state.deliveries.push_back(delivery);
        drop(state);
        self.filled.notify_one();
        Ok(())
    }

    /// Waits until something was taken out.
    pub(crate) async fn emptied(&self) {
        self.emptied.notified().await;
    }

    /// Closes the queue with the reader's result.
    pub(super) fn end(&self, end: Result<(), Error>) {
        self.state().end = Some(end);
        self.filled.notify_one();
    }

    /// The next delivery, waiting up to `wait` for it.
    pub(super) fn pop(&self, wait: Duration) -> Popped {
        let idle = |state: &mut State| state.deliveries.is_empty() && state.end.is_none();
        let waited = self.filled.wait_timeout_while(self.state(), wait, idle);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let Some(delivery) = state.deliveries.pop_front() else {
            return state.end.take().map_or(Popped::Nothing, Popped::End);
        };
        state.bytes -= delivery.bytes;
        state.records -= delivery.records.len();
        drop(state);
        self.emptied.notify_one();
        Popped::Delivery(delivery)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(bytes: usize) -> Delivery {
        Delivery { records: Vec::new(), table_schemas: Vec::new(), copies: Vec::new(), offset: None, bytes }
    }

    #[test]
    fn one_delivery_always_fits_and_the_end_comes_last() {
        let queue = Queue::new(10, 100);
        queue.push(delivery(1000)).unwrap();
        assert!(queue.push(delivery(1)).is_err());
        queue.end(Ok(()));
        assert!(matches!(queue.pop(Duration::ZERO), Popped::Delivery(_)));
        assert!(matches!(queue.pop(Duration::ZERO), Popped::End(Ok(()))));
        assert!(matches!(queue.pop(Duration::ZERO), Popped::Nothing));
    }
}
