//! Connectors that this worker does not start because they are suspected of crashing its process (invariant 10).
//!
//! The node decides at its start whom to hold. A held connector and its tasks are FAILED until a user restarts, changes or deletes it.

use super::actor::Actor;
use crate::worker::Failure;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::Notify;

/// The [`ThreadLabel`](levada_env::crash::ThreadLabel) of a validation. Other threads that run a connector's code have its name.
pub const VALIDATION_LABEL: &str = "";

/// The held connectors.
#[derive(Debug, Default)]
pub struct Holds {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The reason for each connector.
    held: BTreeMap<String, String>,
    /// The reason to hold every stored connector, until their names are known.
    all: Option<String>,
}

impl Holds {
    /// Holds the connectors of `held`, each for its reason, and with `all` every other connector that exists at the start.
    pub fn new(held: BTreeMap<String, String>, all: Option<String>) -> Self {
        Self { state: Mutex::new(State { held, all }), changed: Notify::new() }
    }

    /// Resolves when [`Self::held`] has changed.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The held connectors with their reasons.
    pub fn held(&self) -> BTreeMap<String, String> {
        self.state.lock().held.clone()
    }

    /// Takes note of the connectors that exist at the start.
    pub(super) fn adopt(&self, names: &[String]) {
        let mut state = self.state.lock();
        let before = state.held.clone();
        state.held.retain(|name, _| names.contains(name));
        if let Some(reason) = state.all.take() {
            for name in names {
                state.held.entry(name.clone()).or_insert_with(|| reason.clone());
            }
        }
        if state.held != before {
            self.changed.notify_one();
        }
    }

    /// Fails if the connector is held.
    pub(super) fn check(&self, name: &str) -> Result<(), Failure> {
        self.state.lock().held.get(name).map_or(Ok(()), |reason| {
            Err(Failure::connect(format!(
                "the connector is held to end a crash loop: {reason}. To release it, change its configuration or restart it: \
                 `levada connectors restart {name}`, or POST /connectors/{name}/restart?includeTasks=true"
            )))
        })
    }
}

impl Actor {
    /// Lets a held connector and its tasks start again.
    pub(super) fn release_hold(&mut self, name: &str) {
        if self.options.holds.state.lock().held.remove(name).is_none() {
            return;
        }
        self.options.holds.changed.notify_one();
        tracing::info!(connector = name, "connector released from its crash loop hold");
        if let Some(slot) = self.slots.get_mut(name) {
            slot.restart = true;
            for task in slot.tasks.values_mut() {
                task.restart = true;
            }
        }
    }
}
