//! Connects a task to the requests of its catalog and its storage.

use levada_connector_api::{Diagnostic, SinkTaskContext};
use levada_connector_support::problems::Problems;
use levada_iceberg::storage::Observer;
use std::sync::Arc;

/// Reports stalled requests as problems, and ends their retries when the task stops.
pub(crate) struct Watch {
    pub context: Arc<dyn SinkTaskContext>,
    pub problems: Arc<Problems>,
}

impl Observer for Watch {
    fn stalled(&self, message: &str) {
        self.problems.set("request", vec![Diagnostic::stalled(message)]);
    }

    fn resumed(&self) {
        self.problems.set("request", Vec::new());
    }

    fn cancelled(&self) -> bool {
        self.context.cancelled()
    }
}
