//! Limits how many writer threads encode [wide](super::batch::Batch::is_wide) files at the same time (invariant 9).

use std::sync::{Condvar, Mutex, PoisonError};

/// The task's memory for each thread that may do so.
const TURN_BYTES: usize = 64 << 20;

/// Counts the free turns.
#[derive(Debug)]
pub(super) struct Turns {
    free: Mutex<usize>,
    returned: Condvar,
}

/// A thread's permission to encode one job. It is never held while the thread waits for the target, so a slow or failing
/// upload holds up no other file.
pub(super) struct Turn<'a> {
    /// `None` for a job that needs no turn, and after [`Self::end`].
    held: Option<&'a Turns>,
}

impl Turns {
    /// The turns of a task with this memory.
    pub(super) fn new(memory_bytes: usize) -> Self {
        Self { free: Mutex::new((memory_bytes / TURN_BYTES).max(1)), returned: Condvar::new() }
    }

    /// Waits for a turn, if the job `is_wide`.
    pub(super) fn take(&self, is_wide: bool) -> Turn<'_> {
        if is_wide {
            let free = self.free.lock().unwrap_or_else(PoisonError::into_inner);
            *self.returned.wait_while(free, |free| *free == 0).unwrap_or_else(PoisonError::into_inner) -= 1;
        }
        Turn { held: is_wide.then_some(self) }
    }
}

impl Turn<'_> {
    /// Lets other threads encode during `work`.
    pub(super) fn pause<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let turns = self.held;
        self.end();

        let result = work();
        if let Some(turns) = turns {
            *self = turns.take(true);
        }
        result
    }

    /// Returns the turn for good.
    pub(super) fn end(&mut self) {
        let Some(turns) = self.held.take() else { return };

        // The allocator would keep the encoder's buffers for a second, in which the next threads get others.
        levada_env::memory::release_memory();

        *turns.free.lock().unwrap_or_else(PoisonError::into_inner) += 1;
        turns.returned.notify_one();
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wide_job_holds_its_turn_only_while_it_encodes() {
        let turns = Turns::new(16 << 20);
        let free = || *turns.free.lock().unwrap();

        let mut wide = turns.take(true);
        assert_eq!(turns.take(false).pause(free), 0, "a narrow job neither waits nor returns a turn");
        assert_eq!(wide.pause(free), 1);
        assert_eq!(free(), 0);

        wide.end();
        drop(wide);
        assert_eq!(free(), 1);
    }
}
