//! Resolves the config providers of a connector again while it has a problem, and requests a restart once a value has
//! changed.
//!
//! Plugins have no common error for rejected credentials, so every problem counts. A healthy connector is
//! left alone, because a secret manager may publish a password before the server accepts it.

use super::{
    command::{Done, Outcome},
    view::View,
};
use crate::{
    config_provider::ValuesInUse,
    facts::ConnectorFacts,
    worker::{RestartPolicy, WorkerOptions},
};
use levada_backoff::Backoff;
use levada_connector_api::Config;
use levada_env::time::{self, Duration, Instant};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::mpsc::Sender;

/// The time between two polls. A poll contacts no server.
const PERIOD: Duration = Duration::from_secs(1);

/// The recent restarts of a connector.
#[derive(Clone, Copy)]
struct Restarted {
    last_at: Instant,
    /// The number of restarts before the last one.
    earlier: u32,
}

/// Polls until the task is aborted.
pub(super) async fn run(view: Arc<View>, options: Arc<WorkerOptions>, values: Arc<ValuesInUse>, done: Sender<Done>) {
    if options.providers.is_empty() {
        return;
    }
    view.wait_ready().await;

    let mut restarts = BTreeMap::<String, Restarted>::new();
    loop {
        time::sleep(PERIOD).await;
        let names = values.retain(|name| view.contains(name));

        let RestartPolicy::Retry { initial, max } = options.restart else { continue };
        let backoff = Backoff::new(initial, max);
        restarts.retain(|_, restarted| restarted.last_at.elapsed() <= max.saturating_mul(2));

        for name in names {
            // Values that keep changing must not become a stream of rejected attempts.
            let previous = restarts.get(&name).copied();
            if previous.is_some_and(|previous| previous.last_at.elapsed() < backoff.delay(previous.earlier)) {
                continue;
            }
            if !view.config_of(&name).is_ok_and(|config| wants_new_values(&config, &view.facts(&name))) {
                continue;
            }

            let parts = take_changed(Arc::clone(&values), Arc::clone(&options), name.clone()).await;
            if parts.is_empty() {
                continue;
            }

            let earlier = previous.map_or(0, |previous| previous.earlier.saturating_add(1));
            restarts.insert(name.clone(), Restarted { last_at: Instant::now(), earlier });
            // The send fails only after the herder has shut down.
            let _ = done.send(Done { name, outcome: Outcome::ValuesChanged(parts) }).await;
        }
    }
}

async fn take_changed(values: Arc<ValuesInUse>, options: Arc<WorkerOptions>, name: String) -> Vec<Option<usize>> {
    // Providers read files, which blocks.
    tokio::task::spawn_blocking(move || values.take_changed(&name, &options.providers)).await.unwrap_or_default()
}

fn wants_new_values(config: &Config, facts: &ConnectorFacts) -> bool {
    if crate::preset::is(config, "config.action.reload", "none") {
        return facts.has_failure;
    }
    facts.has_problem || facts.is_login_rejected
}

/// The wait before values that were rejected `since_change` after their rotation are tried again, because the server
/// may get a new password later than its provider does. There are two such attempts, so that no account is locked.
pub(super) fn retry_of_new_values(since_change: Duration, max_backoff: Duration) -> Option<Duration> {
    let due = [max_backoff / 10, max_backoff].into_iter().find(|due| *due > since_change)?;
    Some(due.saturating_sub(since_change))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_new_values_are_tried_twice_more() {
        let wait = |seconds| retry_of_new_values(Duration::from_secs(seconds), Duration::from_secs(300));

        assert_eq!(wait(1), Some(Duration::from_secs(29)));
        assert_eq!(wait(30), Some(Duration::from_secs(270)));
        assert_eq!(wait(300), None);
    }
}
