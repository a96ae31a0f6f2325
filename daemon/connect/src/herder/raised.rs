//! Errors that a running connector raises by itself, outside of any call.

use super::command::{Done, Outcome};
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

    pub(super) fn get(&self) -> Option<&Failure> {
        self.0.get()
    }
}
