//! Extension calls to an instance of a connector, for callers that block: a verification, and the
//! [queries](super::queries).
//!
//! A plugin process enforces their deadlines by itself. A library in the daemon cannot be killed, so each call into it
//! runs on a thread that can be abandoned (invariant 10).

use super::{Factory, PluginCalls, ProcessSettings, factory::Instance};
use crate::task::AbandonedThreads;
use levada_connector_api::{ConnectorError, Result, extension::Response};
use parking_lot::Mutex;
use std::sync::Arc;

/// The number of hanging calls at which a library gets no further ones. They do not count against the worker's limit,
/// because a page that polls a status would soon exhaust that for all connectors.
const MAX_HANGING_CALLS: usize = 8;

/// The deadlines of the calls into one library in the daemon. They are those that it would have in a process.
#[derive(Clone, Debug)]
pub(super) struct LibraryCalls {
    of_connector: PluginCalls,
    of_check: PluginCalls,
}

impl LibraryCalls {
    pub(super) fn new(settings: &ProcessSettings) -> Self {
        let of_connector = PluginCalls::new(Arc::new(AbandonedThreads::new(MAX_HANGING_CALLS)), settings.call_timeout);
        let of_check = of_connector.with_deadline("task.call.timeout.ms", settings.task_call_timeout);
        Self { of_connector, of_check }
    }

    /// Makes one call to an instance of its own.
    pub(super) fn request(&self, factory: &Factory, name: &str, request: &[u8]) -> Response {
        let (factory, name, request) = (factory.clone(), name.to_owned(), request.to_vec());
        within(&self.of_connector, "extension", move || factory.instance()?(&name, &request))
    }

    /// Creates the instance that holds the check of a verification.
    pub(super) fn session(&self, factory: &Factory) -> Result<Instance> {
        let factory = factory.clone();
        let instance = within(&self.of_connector, "create", move || factory.instance())?;

        let session = Session { calls: self.clone(), instance: Mutex::new(Some(instance)) };
        Ok(Box::new(move |name, request| session.extension(name, request)))
    }
}

/// An instance that serves several calls. It moves to the thread of each, so an abandoned thread keeps it.
struct Session {
    calls: LibraryCalls,
    instance: Mutex<Option<Instance>>,
}

impl Session {
    fn extension(&self, name: &str, request: &[u8]) -> Response {
        let mut idle = self.instance.lock();
        let instance = idle.take().ok_or_else(|| ConnectorError::fatal("an earlier call has not returned"))?;

        let (name, request) = (name.to_owned(), request.to_vec());
        let (response, instance) =
            within(&self.calls.of_check, "extension", move || Ok((instance(&name, &request), instance)))?;
        *idle = Some(instance);
        response
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let Some(instance) = self.instance.get_mut().take() else { return };
        let release = move || {
            drop(instance);
            Ok(())
        };

        if let Err(error) = within(&self.calls.of_connector, "release", release) {
            tracing::warn!(%error, "a library did not end its check");
        }
    }
}

/// Runs `body` within the deadline of `calls`. The library's own errors keep their kinds.
fn within<T: Send + 'static>(
    calls: &PluginCalls,
    what: &'static str,
    body: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    calls.call_blocking(what, move || Ok(body())).map_err(|failure| ConnectorError::fatal(failure.text()))?
}
