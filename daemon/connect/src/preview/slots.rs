//! Isolates previews from the worker: each has a thread with a deadline (invariant 10), and only a few run at once.

use super::{Node, Preview, PreviewError, Request};
use crate::worker::{PluginCalls, VALIDATION_LABEL};
use levada_env::crash::ThreadLabel;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Previews at a time, including those that hang.
pub(super) const SLOTS: usize = 4;

/// The previews of one worker. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Slots(Arc<Semaphore>);

impl Default for Slots {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(SLOTS)))
    }
}

impl Slots {
    /// Runs a preview. A hung preview thread keeps its slot, but never prevents a task from starting.
    pub(crate) async fn run(&self, calls: &PluginCalls, node: Node, request: Request) -> Result<Preview, PreviewError> {
        let slot = Arc::clone(&self.0).try_acquire_owned().map_err(|_| PreviewError::Busy)?;
        let preview = move || {
            let (_slot, _label) = (slot, ThreadLabel::new(VALIDATION_LABEL));
            Ok(node.preview(&request))
        };
        let outcome = calls.uncounted().call("preview", preview).await;
        outcome.map_err(|failure| PreviewError::Failed(failure.text().to_owned()))?
    }
}
