//! Errors that a running connector raises by itself, outside of any call.

use super::{
    actor::Actor,
    command::{Done, Outcome},
};
use crate::{task::TaskFailure, worker::Failure};
use levada_connector_api::ConnectorError;
use levada_telemetry::secrets;
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc::Sender;

/// The first error of one connector instance. Each instance has its own, so a late error cannot fail its successor.
#[derive(Clone, Default)]
pub(super) struct Raised(Arc<OnceLock<Failure>>);

impl Raised {
    /// The error handler for the instance's context. Must be created on the herder's runtime.
    pub(super) fn handler(&self, name: String, done: Sender<Done>) -> impl Fn(ConnectorError) + Send + Sync + use<> {
        let (raised, runtime) = (Arc::clone(&self.0), tokio::runtime::Handle::current());
        move |error| {
            let trace = secrets::masked(&TaskFailure::raised(&error).trace).into_owned();
            if raised.set(Failure { trace }).is_ok() {
                let (done, name) = (done.clone(), name.clone());
                runtime.spawn(async move { done.send(Done { name, outcome: Outcome::ErrorRaised }).await.is_ok() });
            }
        }
    }

    pub(super) fn is_set(&self) -> bool {
        self.0.get().is_some()
    }
}

impl Actor {
    /// Fails the connector if its running instance has raised an error. Its tasks keep running, as in Connect.
    pub(super) fn fail_if_raised(&mut self, name: &str) {
        let Some(slot) = self.slots.get(name).filter(|slot| slot.failed.is_none() && !slot.restart) else { return };
        let (Some(instance), Some(failure)) = (&slot.instance, slot.raised.0.get()) else { return };
        let is_current = self.entry(name).is_some_and(|entry| entry.config.as_ref() == Some(&instance.config));
        if is_current && slot.share.has_instance() {
            let (config, failure) = (instance.config.clone(), failure.clone());
            self.connector_failed(name, &config, failure);
        }
    }
}
