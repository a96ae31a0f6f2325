//! Chooses between one `syncfs` and a sync of each file.
//!
//! One `syncfs` is much cheaper than many file syncs, but it writes all dirty data on the file system. With other busy
//! processes or page-cache topics, much of that data has no waiter. So both strategies are measured by the mean time
//! from write to durability. The faster one is used, and the other is periodically tried again.

use levada_env::Instant;
use levada_env::time::Duration;

/// The minimum number of partition syncs in a measurement.
const ENOUGH: u32 = 64;
/// The minimum duration of a measurement.
const LONG_ENOUGH: Duration = Duration::from_millis(100);
/// How long the faster strategy is used before the other is tried again.
const HOLD: Duration = Duration::from_secs(10);
/// One `syncfs` slower than this switches to individual syncs.
const SLOW: Duration = Duration::from_millis(500);
/// This many bytes of page-cache topics disable `syncfs` for [`HOLD`].
const WASTE_BYTES: u64 = 1 << 20;

/// How files are synced when enough of them wait at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SyncStrategy {
    /// By one sync of the file system.
    Together,
    /// Each file individually.
    Apart,
}

/// Measures both sync strategies and selects the faster one.
#[derive(Debug)]
pub(super) struct Pace {
    strategy: SyncStrategy,
    /// Until when `strategy` is kept, or `None` during a trial.
    hold_until: Option<Instant>,
    /// The current measurement: its start, its syncs and their total wait.
    since: Option<Instant>,
    syncs: u32,
    waited: Duration,
    /// The mean wait of each strategy in its last measurement.
    together: Option<Duration>,
    apart: Option<Duration>,
    /// Bytes written to page-cache topics, whose acknowledgements do not wait for a sync.
    unwaited: u64,
    waste_until: Option<Instant>,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            strategy: SyncStrategy::Together,
            hold_until: None,
            since: None,
            syncs: 0,
            waited: Duration::ZERO,
            together: None,
            apart: None,
            unwaited: 0,
            waste_until: None,
        }
    }
}

impl Pace {
    /// The strategy to use now.
    pub(super) fn strategy(&mut self, now: impl FnOnce() -> Instant) -> SyncStrategy {
        match self.waste_until {
            Some(until) if now() < until => return SyncStrategy::Apart,
            Some(_) => self.waste_until = None,
            None => {}
        }
        self.strategy
    }

    /// Records bytes whose acknowledgement does not wait for a sync.
    pub(super) fn written_without_sync(&mut self, bytes: u64, now: impl FnOnce() -> Instant) {
        self.unwaited += bytes;
        if self.unwaited >= WASTE_BYTES {
            self.unwaited = 0;
            self.waste_until = Some(now() + HOLD);
        }
    }

    /// Records the duration of one `syncfs`.
    pub(super) fn synced_together(&mut self, took: Duration, now: Instant) {
        if took > SLOW {
            tracing::debug!(?took, "a syncfs was slow, each file is synced individually for a while");
            self.together = Some(took);
            self.keep(SyncStrategy::Apart, now);
        }
    }

    /// Records that `partitions` partitions became durable after a total wait of `waited`, while enough files were
    /// waiting for `syncfs`.
    pub(super) fn durable(&mut self, strategy: SyncStrategy, partitions: u32, waited: Duration, now: Instant) {
        if strategy != self.strategy {
            return;
        }
        let since = *self.since.get_or_insert(now);
        self.syncs = self.syncs.saturating_add(partitions);
        self.waited = self.waited.saturating_add(waited);
        if self.syncs < ENOUGH || now.duration_since(since) < LONG_ENOUGH {
            return;
        }
        let mean = self.waited / self.syncs;
        match strategy {
            SyncStrategy::Together => self.together = Some(mean),
            SyncStrategy::Apart => self.apart = Some(mean),
        }
        self.restart_measurement();
        match (self.together, self.apart) {
            _ if self.hold_until.is_some_and(|until| now < until) => {}
            (Some(together), Some(apart)) if self.hold_until.is_none() => self.decide(together, apart, now),
            // Start a trial of the other strategy.
            _ => {
                self.strategy =
                    if strategy == SyncStrategy::Together { SyncStrategy::Apart } else { SyncStrategy::Together };
                self.hold_until = None;
            }
        }
    }

    /// Selects the faster strategy. `syncfs` wins even if it is up to 10% slower, because it needs about half the CPU
    /// time.
    fn decide(&mut self, together: Duration, apart: Duration, now: Instant) {
        let better = if together <= apart + apart / 10 { SyncStrategy::Together } else { SyncStrategy::Apart };
        tracing::debug!(
            ?together,
            ?apart,
            ?better,
            "how long records wait for one syncfs, and for a sync of each file"
        );
        self.keep(better, now);
    }

    fn keep(&mut self, strategy: SyncStrategy, now: Instant) {
        self.strategy = strategy;
        self.hold_until = Some(now + HOLD);
        self.restart_measurement();
    }

    fn restart_measurement(&mut self) {
        (self.since, self.syncs, self.waited) = (None, 0, Duration::ZERO);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// A machine with a given wait in milliseconds for each strategy.
    struct Machine {
        pace: Pace,
        now: Instant,
        together: u64,
        apart: u64,
    }

    impl Machine {
        fn new(together: u64, apart: u64) -> Self {
            Self { pace: Pace::default(), now: Instant::now(), together, apart }
        }

        /// Runs under load for `time`. Returns the percentage spent with `syncfs`.
        fn run(&mut self, time: Duration) -> u64 {
            let (mut together, mut rounds) = (0, 0);
            let end = self.now + time;
            while self.now < end {
                let now = self.now;
                let strategy = self.pace.strategy(|| now);
                let wait = if strategy == SyncStrategy::Together { self.together } else { self.apart };
                self.now += ms(10);
                self.pace.durable(strategy, 10, ms(wait) * 10, self.now);
                together += u64::from(strategy == SyncStrategy::Together);
                rounds += 1;
            }
            together * 100 / rounds
        }
    }

    #[test]
    fn the_faster_strategy_is_used_most_of_the_time() {
        assert!(Machine::new(5, 10).run(Duration::from_secs(60)) > 95);
        assert!(Machine::new(10, 5).run(Duration::from_secs(60)) < 5);
        assert!(
            Machine::new(104, 100).run(Duration::from_secs(60)) > 95,
            "a little longer is made up by what it saves"
        );
        assert!(Machine::new(115, 100).run(Duration::from_secs(60)) < 5);
    }

    #[test]
    fn a_change_is_noticed() {
        let mut machine = Machine::new(5, 10);
        machine.run(Duration::from_secs(20));
        machine.together = 50;
        machine.run(Duration::from_secs(12));
        assert!(machine.run(Duration::from_secs(60)) < 5);
        machine.together = 5;
        machine.run(Duration::from_secs(12));
        assert!(machine.run(Duration::from_secs(60)) > 95);
    }

    #[test]
    fn one_slow_syncfs_switches_to_individual_syncs() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        pace.synced_together(ms(400), now);
        assert_eq!(pace.strategy(|| now), SyncStrategy::Together);
        pace.synced_together(ms(501), now);
        assert_eq!(pace.strategy(|| now), SyncStrategy::Apart);
    }

    #[test]
    fn page_cache_writes_suspend_syncfs() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        pace.written_without_sync(WASTE_BYTES - 1, || now);
        assert_eq!(pace.strategy(|| now), SyncStrategy::Together);
        pace.written_without_sync(1, || now);
        assert_eq!(pace.strategy(|| now + ms(9999)), SyncStrategy::Apart);
        assert_eq!(pace.strategy(|| now + ms(10_000)), SyncStrategy::Together);
    }
}
