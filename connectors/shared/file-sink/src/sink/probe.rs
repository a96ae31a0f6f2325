//! Finds out whether a task reaches its target, even if it has no record to write (invariant 11).

use super::{CatalogError, target::MAX_RECORD_BYTES, writers::WriterContext};
use levada_connector_api::{ConnectorError, Result};
use std::{
    sync::Arc,
    thread::{self, JoinHandle},
};

/// No file has this name, so only the target's response matters.
const NAME: &str = ".levada-check";

/// The attempts of one task. Each has its own thread, because the writers may be busy with long listings.
#[derive(Default)]
pub(super) struct Probe {
    attempt: Option<JoinHandle<Result<()>>>,
    /// The result of the last attempt that has ended.
    outcome: Option<Result<(), String>>,
}

impl Probe {
    /// Succeeds once the target has responded. Until then, it keeps an attempt running.
    pub(super) fn poll(&mut self, shared: &Arc<WriterContext>) -> Result<()> {
        if let Some(ended) = self.attempt.take_if(|attempt| attempt.is_finished()) {
            let result = ended.join().map_err(|_| ConnectorError::fatal("the check of the target panicked"))?;
            self.outcome = Some(result.map_err(|error| error.message));
        }

        let Some(catalog) = shared.target.catalog() else { return Ok(()) };
        let cause = match &self.outcome {
            _ if shared.has_completed_file() => return Ok(()),
            Some(Ok(())) => return Ok(()),
            Some(Err(message)) => message.clone(),
            None => format!("{} has not responded", catalog.root()),
        };

        if self.attempt.is_none() {
            let shared = Arc::clone(shared);
            let thread = thread::Builder::new().name("sink-file-probe".to_owned()).spawn(move || attempt(&shared));
            let failed = |error| ConnectorError::retriable(format!("could not start a thread: {error}"));
            self.attempt = Some(thread.map_err(failed)?);
        }
        Err(ConnectorError::retriable(cause))
    }
}

impl Drop for Probe {
    /// The thread must not outlive a plugin's task. Its request ends early when that task stops.
    fn drop(&mut self) {
        if self.attempt.take().is_some_and(|attempt| attempt.join().is_err()) {
            tracing::error!("the check of the target panicked");
        }
    }
}

fn attempt(shared: &WriterContext) -> Result<()> {
    match shared.target.catalog().map(|catalog| catalog.read_record(NAME, MAX_RECORD_BYTES)) {
        Some(Err(CatalogError::Failed(error))) => Err(error),
        // The target has accepted the credentials of a sink that may only write.
        Some(Ok(_) | Err(CatalogError::Denied)) | None => Ok(()),
    }
}
