//! The lag of groups in the last hour.

use super::GroupAdmin;
use levada_env::{
    Clock, Instant,
    time::{self, Duration},
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Weak},
};

/// Time between two samples.
const INTERVAL: Duration = Duration::from_secs(30);
/// With very many groups, sampling slows down so that it takes at most this fraction of the time.
const IDLE_FACTOR: u32 = 500;
/// Number of samples that are kept, which covers an hour.
const KEPT: usize = 120;

type Lags = VecDeque<(i64, i64)>;

/// Lag samples by group.
pub struct LagHistory {
    groups: Mutex<BTreeMap<String, Lags>>,
    watch: Mutex<Option<tokio::task::JoinHandle<()>>>,
}

impl Drop for LagHistory {
    fn drop(&mut self) {
        if let Some(watch) = self.watch.get_mut().take() {
            watch.abort();
        }
    }
}

impl LagHistory {
    /// An empty history that is never updated.
    pub fn new() -> Arc<Self> {
        Arc::new(Self { groups: Mutex::default(), watch: Mutex::default() })
    }

    /// Samples all groups on the current runtime until the history is dropped.
    pub fn follow(admin: Arc<GroupAdmin>, clock: Arc<dyn Clock>) -> Arc<Self> {
        let history = Self::new();
        let watch = tokio::spawn(watch(Arc::downgrade(&history), admin, clock));
        *history.watch.lock() = Some(watch);
        history
    }

    /// Time and lag, the oldest first.
    pub fn of(&self, group: &str) -> Vec<(i64, i64)> {
        self.groups.lock().get(group).map(|lags| lags.iter().copied().collect()).unwrap_or_default()
    }

    fn add(&self, now: i64, lags: &[(String, i64)]) {
        let mut groups = self.groups.lock();
        let names: BTreeSet<&String> = lags.iter().map(|(name, _)| name).collect();
        groups.retain(|name, _| names.contains(name));
        for (name, lag) in lags {
            let of_group = groups.entry(name.clone()).or_default();
            if of_group.len() >= KEPT {
                of_group.pop_front();
            }
            of_group.push_back((now, *lag));
        }
    }
}

async fn watch(history: Weak<LagHistory>, admin: Arc<GroupAdmin>, clock: Arc<dyn Clock>) {
    loop {
        let began = Instant::now();
        match admin.list().await {
            Ok(groups) => {
                let lags: Vec<_> = groups.into_iter().filter_map(|group| Some((group.name, group.lag?))).collect();
                let Some(history) = history.upgrade() else { return };
                history.add(clock.wall_ms(), &lags);
            }
            Err(error) => tracing::debug!(%error, "the lag of groups is not known"),
        }
        time::sleep(INTERVAL.max(began.elapsed() * IDLE_FACTOR)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_groups_are_dropped() {
        let history = LagHistory::new();
        for at in 0..KEPT as i64 + 5 {
            history.add(at, &[("a".to_owned(), at), ("b".to_owned(), 0)]);
        }
        assert_eq!((history.of("a").len(), history.of("a")[0]), (KEPT, (5, 5)));
        history.add(999, &[("a".to_owned(), 1)]);
        assert!(history.of("b").is_empty());
    }
}
