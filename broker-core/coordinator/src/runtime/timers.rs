//! The deadlines of all entities, and the one task that waits for the next of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_env::Instant;
use levada_env::time::sleep_until;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Service;

/// The deadlines in ascending order. An entity may have several entries; the service ignores the stale ones.
#[derive(Default)]
pub(crate) struct Timers {
    queue: Mutex<BTreeSet<(Instant, String)>>,
    sooner: Notify,
}

impl Timers {
    /// Schedules a tick of `entity` at `deadline`.
    pub(crate) fn arm(&self, deadline: Instant, entity: &str) {
        let mut queue = self.queue.lock();
        queue.insert((deadline, entity.to_owned()));
        let is_first = queue.first().is_some_and(|(first, name)| *first == deadline && name == entity);
        drop(queue);
        if is_first {
            self.sooner.notify_one();
        }
    }

    fn first(&self) -> Option<Instant> {
        self.queue.lock().first().map(|(deadline, _)| *deadline)
    }

    fn take_due(&self, now: Instant) -> Option<(Instant, String)> {
        let mut queue = self.queue.lock();
        if queue.first()?.0 > now {
            return None;
        }
        queue.pop_first()
    }
}

/// Ticks entities when they are due, until the coordinator stops.
pub(crate) async fn run_timers<S: Service>(service: Arc<S>) {
    let runtime = service.runtime();
    let mut active = runtime.watch_active();
    loop {
        while let Some((deadline, entity)) = runtime.timers.take_due(runtime.env.clock.now()) {
            service.tick(&entity, deadline);
        }
        let next = runtime.timers.first();
        tokio::select! {
            () = runtime.timers.sooner.notified() => {}
            () = sleep(next) => {}
            _ = active.wait_for(|active| !active) => return,
        }
    }
}

async fn sleep(until: Option<Instant>) {
    match until {
        Some(until) => sleep_until(until).await,
        None => std::future::pending().await,
    }
}
