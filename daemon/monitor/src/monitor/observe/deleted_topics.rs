//! Ends the metrics that running tasks have for deleted topics. The broker's own end with its metadata.

use crate::monitor::{job::Job, observation::WorkerObservation};
use levada_env::time::{self, Duration};
use std::collections::BTreeSet;

/// The bounds of the pause between two listings.
const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(300);
/// Within those bounds, the pause is this many times the listing's duration, so a large cluster is asked less often.
const PAUSE_FACTOR: u32 = 100;
const LISTING_TIMEOUT: Duration = Duration::from_secs(10);

/// Compares each listing of the topics with the last one.
#[derive(Default)]
pub(crate) struct DeletedTopics {
    listed: BTreeSet<String>,
}

impl Job for DeletedTopics {
    async fn run(&mut self, seen: &WorkerObservation) {
        let monitor = &*seen.monitor;
        if monitor.view().running_tasks().is_empty() {
            return;
        }
        let Ok(Ok(topics)) = time::timeout(LISTING_TIMEOUT, monitor.herder.bus.list_topics()).await else { return };

        let deleted = self.replace(topics);
        for metrics in monitor.view().running_tasks().iter().filter_map(|(_, task)| task.metrics()) {
            metrics.forget_topics(&deleted);
        }
    }

    fn pause(&self, took: Duration) -> Duration {
        (took * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE)
    }
}

impl DeletedTopics {
    /// Takes a new listing, and returns the topics that have left it. One that was never listed may be on a connector's own
    /// cluster, or hidden from the worker.
    fn replace(&mut self, topics: Vec<String>) -> Vec<String> {
        let earlier = std::mem::replace(&mut self.listed, topics.into_iter().collect());
        earlier.into_iter().filter(|topic| !self.listed.contains(topic)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_deleted_once_when_it_leaves_the_listing() {
        let mut job = DeletedTopics::default();
        let mut after = |topics: &[&str]| job.replace(topics.iter().map(|topic| (*topic).to_owned()).collect());

        assert_eq!(after(&["a", "b"]), [""; 0]);
        assert_eq!(after(&["b", "c"]), ["a"]);
        assert_eq!(after(&["b", "c"]), [""; 0]);
    }
}
