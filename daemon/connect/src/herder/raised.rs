//! Errors that a running connector raises by itself, outside of any call.

use crate::{task::TaskFailure, worker::Failure};
use levada_connector_api::ConnectorError;
use levada_telemetry::secrets;
use std::sync::{Arc, OnceLock};

/// The first error of one connector instance. Each instance has its own, so a late error cannot fail its successor.
#[derive(Clone, Default)]
pub(super) struct Raised(Arc<OnceLock<Failure>>);

impl Raised {
    /// Stores an error, and returns whether it is the first.
    pub(super) fn set(&self, error: &ConnectorError) -> bool {
        let trace = secrets::masked(&TaskFailure::raised(error).trace).into_owned();
        self.0.set(Failure { trace }).is_ok()
    }

    pub(super) fn get(&self) -> Option<&Failure> {
        self.0.get()
    }
}
