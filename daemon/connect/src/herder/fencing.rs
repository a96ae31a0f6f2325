//! Zombie fencing of exactly-once sources (KIP-618): no task of a new generation starts while one of the former can still commit.
//!
//! Each commit of task configurations begins a generation. The connector's owner fences the transactional ids of as many tasks as the last
//! `tasks-fencing-NAME` record counts, and then writes the new count. The tasks on all workers wait for that record.
//!
//! With the defaults, a group can mix nodes that have transactions and workers without a broker that have none. Such a worker never fences
//! as an owner, so a node whose tasks have waited for [`OWNER_TIME`] fences in its place.

use super::{
    actor::{Actor, version_of},
    command::{Done, Outcome},
    health_monitor::resolved,
    view::View,
};
use crate::{
    config_provider::Providers,
    store::{ConnectorEntry, State, StatusKey, WriteRight, fence_producer},
    task::TaskId,
    validate::ExactlyOnceSources,
    worker::{Admission, Failure},
};
use levada_bus::{Bus, BusError};
use levada_connector_api::Config;
use levada_env::time::{self, Duration};
use std::sync::Arc;
use tokio::{
    sync::{mpsc::Sender, oneshot},
    task::JoinSet,
};

/// Longest time of one try, during which nothing else happens to the connector, and the pause before the next.
const FENCE_TIME: Duration = Duration::from_secs(10);
const FENCE_RETRY: Duration = Duration::from_secs(1);
/// How long another worker leaves the fencing to the connector's owner.
const OWNER_TIME: Duration = Duration::from_secs(5);

/// How many tasks must be fenced. A single task that follows a single task fences it when it starts.
fn zombies(former: usize, wanted: usize) -> usize {
    if former == 1 && wanted == 1 { 0 } else { former }
}

impl Actor {
    /// Whether the connector's tasks run in generations.
    pub(super) fn has_generations(&self, entry: &ConnectorEntry) -> bool {
        let is_source = |config| self.view.kind(config) == "source";
        self.options.policy.exactly_once_sources != ExactlyOnceSources::Disabled
            && entry.config.as_ref().is_some_and(is_source)
    }

    /// Fences the former tasks apart from the herder.
    pub(super) fn begin_fencing(&self, name: &str, entry: &ConnectorEntry) {
        let count = zombies(self.view.config.read().task_count(name), entry.tasks.len());
        let id = |task| self.options.transactional_id(&TaskId { connector: name.into(), task });
        let ids = (0..count).map(id).collect();
        let is_retry = self.slots.get(name).is_some_and(|slot| slot.fencing_failed);
        let (bus, done, name, generation) =
            (Arc::clone(&self.bus), self.done.0.clone(), name.to_owned(), entry.generation);
        let (config, providers) = (entry.config.clone().unwrap_or_default(), self.options.providers.clone());
        let is_owner = self.slots.get(&name).is_some_and(|slot| slot.share.has_instance());
        let view = Arc::clone(&self.view);
        tokio::spawn(async move {
            if !is_owner && time::timeout(OWNER_TIME, fenced_or_replaced(&view, &name, generation)).await.is_ok() {
                let _ = done.send(Done { name, outcome: Outcome::Released }).await;
                return;
            }
            if is_retry {
                time::sleep(FENCE_RETRY).await;
            }
            let late = BusError::Timeout { action: "the fencing".to_owned(), after: FENCE_TIME };
            let result = time::timeout(FENCE_TIME, fence_all(bus, config, providers, ids)).await.unwrap_or(Err(late));
            let _ = done.send(Done { name, outcome: Outcome::Fenced { generation, result } }).await;
        });
    }

    /// Lets the tasks of `generation` start, unless there is a newer one by now.
    pub(super) async fn fenced(&mut self, name: &str, generation: u64, result: levada_bus::Result<()>) {
        let Some(entry) = self.entry(name).filter(|entry| entry.generation == generation) else { return };
        let Some(slot) = self.slots.get_mut(name).filter(|slot| slot.fences(entry.tasks.len())) else { return };
        let is_owner = slot.share.has_instance();
        let written = match result {
            Ok(()) => self.store.put_task_count(name, entry.tasks.len(), &self.view.workload().right()).await,
            Err(error) => Err(error),
        };
        let failed_before = std::mem::replace(&mut slot.fencing_failed, written.is_err());
        match written {
            Ok(changes) => self.changed(changes),
            Err(_) if failed_before => {}
            Err(error) => {
                let text =
                    format!("the former tasks could not be fenced, so no task starts; the worker retries: {error}");
                tracing::warn!(connector = name, "{text}");
                self.view.events.add(name, "warning", None, text.clone());
                // Invariant 11.
                if is_owner && !entry.tasks.is_empty() {
                    let (trace, version) = (Failure::connect(text).trace, version_of(&self.view, &entry));
                    self.view.statuses.put_safe(
                        StatusKey::Task(name.to_owned(), 0),
                        State::Failed,
                        Some(trace),
                        Some(version),
                    );
                }
            }
        }
    }

    /// What the tasks of `entry` must ask once they have their transactional ids. Tasks of a single node need not ask.
    pub(super) fn admission(&self, name: &str, entry: &ConnectorEntry) -> Option<Admission> {
        let workload = self.view.workload();
        if workload.is_alone() || !self.has_generations(entry) {
            return None;
        }
        let (view, done) = (Arc::clone(&self.view), self.done.0.clone());
        let applicant = Arc::new(Applicant {
            name: name.to_owned(),
            generation: entry.generation,
            right: workload.right(),
            view,
            done,
        });
        Some(Admission(Arc::new(move || Box::pin(Arc::clone(&applicant).ask()))))
    }
}

/// Waits until the tasks of `generation` wait for no fencing any more.
async fn fenced_or_replaced(view: &View, name: &str, generation: u64) {
    let is_due = |entry: &ConnectorEntry| entry.generation == generation && entry.is_fencing_due;
    let _ =
        view.config_changed.subscribe().wait_for(|()| !view.config.read().connector(name).is_some_and(is_due)).await;
}

/// Fences with the client and the login of the connector's tasks. They can have transactions where the worker's own client has none:
/// as another user, or on Apache Kafka before 4.0.
async fn fence_all(
    bus: Arc<dyn Bus>,
    config: Config,
    providers: Providers,
    ids: Vec<String>,
) -> levada_bus::Result<()> {
    if ids.is_empty() {
        return Ok(());
    }
    let config = resolved(config, &["producer."], &providers).await.ok_or_else(|| BusError::Retriable {
        action: "the fencing".to_owned(),
        cause: "a placeholder in producer.override.* can't be resolved".to_owned(),
    })?;
    let bus = bus.for_connector(&config).unwrap_or(bus);
    let mut fencings = JoinSet::new();
    for id in ids {
        let bus = Arc::clone(&bus);
        fencings.spawn(async move { (fence_producer(&*bus, id.clone()).await, id) });
    }
    while let Some(joined) = fencings.join_next().await {
        match joined.map_err(|_| BusError::Closed)? {
            // The tasks are refused in the same way, so none has a transaction with this id.
            (Err(error @ BusError::Refused { .. }), id) => {
                tracing::warn!(transactional_id = id, %error, "a former task can't be fenced, and the connector continues");
            }
            (result, _) => result?,
        }
    }
    Ok(())
}

/// A task that has taken its transactional id. If it took the id after the fencing, only this check stops it.
struct Applicant {
    name: String,
    generation: u64,
    right: WriteRight,
    view: Arc<View>,
    done: Sender<Done>,
}

impl Applicant {
    async fn ask(self: Arc<Self>) -> levada_bus::Result<()> {
        let (reply, answer) = oneshot::channel();
        let asked = self.done.send(Done { name: self.name.clone(), outcome: Outcome::ReadAsked(reply) }).await;
        asked.map_err(|_| BusError::Revoked)?;
        if !answer.await.map_err(|_| BusError::Revoked)? {
            let (action, cause) = ("read of the config topic".to_owned(), "its end was not reached".to_owned());
            return Err(BusError::Retriable { action, cause });
        }
        let generation = self.view.config.read().connector(&self.name).map(|entry| entry.generation);
        if generation != Some(self.generation) {
            return Err(BusError::Revoked);
        }
        match &self.right {
            WriteRight::Plain => Ok(()),
            WriteRight::Missing => Err(BusError::Revoked),
            WriteRight::Fenced(lease) => lease.confirm().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_former_tasks_are_fenced_unless_one_follows_one() {
        assert_eq!([(0, 3), (1, 1), (1, 0), (1, 2), (3, 1), (3, 3)].map(|(a, b)| zombies(a, b)), [0, 0, 1, 1, 3, 3]);
    }
}
