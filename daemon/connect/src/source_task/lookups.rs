//! Decides which of a task's lookups of offsets read the offsets topic to its end.
//!
//! That read takes several requests, and an import looks up each of its files. So only the first lookup of a poll reads. The
//! others still see every commit that the task has been told of, because it is told between polls.

use parking_lot::Mutex;

/// The lookups of one task, which may come from any of its threads.
#[derive(Default)]
pub(super) struct Lookups(Mutex<State>);

#[derive(Default)]
struct State {
    is_polling: bool,
    /// Changes whenever the reads so far stop counting.
    epoch: u64,
    is_caught_up: bool,
}

/// How a lookup gets its offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lookup {
    /// From what has been read of the topic.
    Replayed,
    /// By reading the topic. [`Lookups::caught_up`] then takes the epoch.
    Read { epoch: u64 },
}

impl Lookups {
    /// Runs a poll, whose lookups share one read.
    pub(super) fn during_poll<T>(&self, poll: impl FnOnce() -> T) -> T {
        self.0.lock().begin_epoch(true);
        let polled = poll();
        self.0.lock().begin_epoch(false);
        polled
    }

    /// Has the next lookup read the topic again.
    pub(super) fn expire(&self) {
        let mut state = self.0.lock();
        let is_polling = state.is_polling;
        state.begin_epoch(is_polling);
    }

    pub(super) fn next(&self) -> Lookup {
        let state = self.0.lock();
        if state.is_caught_up { Lookup::Replayed } else { Lookup::Read { epoch: state.epoch } }
    }

    /// Notes that a read which began in this epoch has succeeded.
    pub(super) fn caught_up(&self, epoch: u64) {
        let mut state = self.0.lock();
        state.is_caught_up |= state.is_polling && state.epoch == epoch;
    }
}

impl State {
    fn begin_epoch(&mut self, is_polling: bool) {
        *self = Self { is_polling, epoch: self.epoch + 1, is_caught_up: false };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes `count` lookups, and returns how many of them read the topic.
    fn reads(lookups: &Lookups, count: usize) -> usize {
        let mut reads = 0;
        for _ in 0..count {
            if let Lookup::Read { epoch } = lookups.next() {
                reads += 1;
                lookups.caught_up(epoch);
            }
        }
        reads
    }

    #[test]
    fn only_the_lookups_of_one_poll_share_a_read() {
        let lookups = Lookups::default();

        for _ in 0..2 {
            assert_eq!(reads(&lookups, 3), 3);
            assert_eq!(lookups.during_poll(|| reads(&lookups, 200)), 1);
        }

        lookups.during_poll(|| {
            assert_eq!(reads(&lookups, 2), 1);
            lookups.expire();
            assert_eq!(reads(&lookups, 2), 1);
        });
    }

    #[test]
    fn a_read_that_began_before_a_poll_does_not_count_for_it() {
        let lookups = Lookups::default();
        let Lookup::Read { epoch } = lookups.during_poll(|| lookups.next()) else { panic!("nothing has been read") };

        lookups.during_poll(|| {
            lookups.caught_up(epoch);
            assert_eq!(reads(&lookups, 2), 1);
        });
    }
}
