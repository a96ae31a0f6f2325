//! The handle through which the owner of a job takes its result.

use parking_lot::{Condvar, Mutex};
use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

/// A pure computation. Dropping it discards its result.
#[must_use = "an inline job runs only when it is joined"]
pub struct Job<T>(Placement<T>);

enum Placement<T> {
    /// The mutex only makes the job `Sync`.
    Inline(Mutex<Box<dyn FnOnce() -> T + Send>>),
    Pooled(Arc<Outcome<T>>),
}

/// What a pool's thread shares with the owner of a job.
struct Outcome<T> {
    result: Mutex<Option<thread::Result<T>>>,
    finished: Condvar,
    _reservation: Reservation,
}

/// Bytes that count against a pool's limit until this is dropped.
pub(crate) struct Reservation {
    total_bytes: Arc<AtomicUsize>,
    bytes: usize,
}

impl Reservation {
    /// Adds `bytes` to the total, unless it would exceed `max_bytes`.
    pub(crate) fn new(total_bytes: &Arc<AtomicUsize>, bytes: usize, max_bytes: usize) -> Option<Self> {
        let room = max_bytes.checked_sub(bytes)?;
        let before = total_bytes.fetch_add(bytes, Ordering::Relaxed);
        let reservation = Self { total_bytes: Arc::clone(total_bytes), bytes };

        (before <= room).then_some(reservation)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.total_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl<T: Send + 'static> Job<T> {
    /// A job that runs when it is joined.
    pub fn inline(work: impl FnOnce() -> T + Send + 'static) -> Self {
        Self(Placement::Inline(Mutex::new(Box::new(work))))
    }

    /// A job, and the function that a pool's thread has to call for it.
    pub(crate) fn pooled(
        reservation: Reservation,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> (Self, impl FnOnce() + Send + 'static) {
        let outcome =
            Arc::new(Outcome { result: Mutex::new(None), finished: Condvar::new(), _reservation: reservation });
        let job = Self(Placement::Pooled(Arc::clone(&outcome)));

        let run = move || {
            let result = catch_unwind(AssertUnwindSafe(work));
            *outcome.result.lock() = Some(result);
            outcome.finished.notify_one();
        };
        (job, run)
    }

    /// Whether [`Self::join`] would wait for another thread.
    pub fn is_pending(&self) -> bool {
        matches!(&self.0, Placement::Pooled(outcome) if outcome.result.lock().is_none())
    }

    /// Blocks until the job has its result. A panic of the job continues in the caller (invariant 10).
    pub fn join(self) -> T {
        let outcome = match self.0 {
            Placement::Inline(work) => return work.into_inner()(),
            Placement::Pooled(outcome) => outcome,
        };

        let mut result = outcome.result.lock();
        loop {
            match result.take() {
                Some(Ok(value)) => return value,
                Some(Err(panic)) => resume_unwind(panic),
                None => outcome.finished.wait(&mut result),
            }
        }
    }
}
