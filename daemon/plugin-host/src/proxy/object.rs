//! An object in a child, from its creation to its release.

use crate::{
    host::Host,
    protocol::{Reply, decode, extension, is_host_failure, millis},
    spec::{Deadline, TaskSetup},
    supervisor::{Cancellation, Listener, Watched},
};
use levada_connector_api::{ConnectorError, Result, extension::Response};
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use std::sync::Arc;

pub(super) struct Object {
    pub(super) host: Arc<Host>,
    pub(super) id: u32,
    /// The deadline of the object's calls.
    deadline: Deadline,
    pub(super) cancellation: Option<Arc<Cancellation>>,
    /// False before the object is created and after it is released.
    exists: bool,
}

impl Object {
    /// Creates a connector or a stage.
    pub(super) fn create(host: &Arc<Host>, params: Json, deadline: Deadline) -> Result<Self> {
        let mut object = Self::reserve(host, host.process.limits.call);
        object.request("create", params)?;
        (object.exists, object.deadline) = (true, deadline);
        Ok(object)
    }

    /// Has this connector create a task.
    pub(super) fn create_task(&self, setup: &TaskSetup) -> Result<Self> {
        let limits = &self.host.process.limits;
        let mut task = Self::reserve(&self.host, setup.call_deadline.unwrap_or(limits.task_call));
        let params = json!({ "task": task.id, "stages": setup.stages, "stop_timeout_ms": millis(limits.stop.time) });
        self.request("task", params)?;
        task.exists = true;
        Ok(task)
    }

    fn reserve(host: &Arc<Host>, deadline: Deadline) -> Self {
        Self { host: Arc::clone(host), id: host.next_object(), deadline, cancellation: None, exists: false }
    }

    /// Connects the object to its context, and starts it.
    pub(super) fn start(
        &mut self,
        listener: Arc<dyn Listener>,
        cancellation: Option<Arc<Cancellation>>,
        params: Json,
    ) -> Result<Json> {
        self.cancellation = cancellation;
        self.host.process.listen(self.id, listener);
        self.request("start", params)
    }

    pub(super) fn call(&self, method: &'static str, params: Json, data: &[u8]) -> Result<Reply> {
        let call =
            Watched { object: self.id, method, deadline: self.deadline, cancellation: self.cancellation.clone() };
        self.host.call(call, params, data)
    }

    /// The cancellation of this task. As in Kafka Connect, a Java task may finish a slow stop after the runtime has
    /// abandoned it, because killing its JVM would end the connector's other tasks.
    pub(super) fn cancelled_when(&self, is_cancelled: impl Fn() -> bool + Send + Sync + 'static) -> Arc<Cancellation> {
        Cancellation::new(is_cancelled, !self.host.process.is_jvm)
    }

    /// A call without data.
    pub(super) fn request(&self, method: &'static str, params: Json) -> Result<Json> {
        self.call(method, params, &[]).map(|reply| reply.result)
    }

    /// A call with a typed result.
    pub(super) fn query<T: DeserializeOwned>(&self, method: &'static str, params: Json) -> Result<T> {
        decode(self.request(method, params)?, method)
    }

    /// An optional call, with the deadline of the object's other calls.
    pub(super) fn extension(&self, name: &str, request: &[u8]) -> Response {
        if !self.host.has_extensions() {
            return Ok(None);
        }
        extension::send(name, |params| self.call(extension::METHOD, params, request))
    }

    /// Logs the error of a trait method that cannot return one. If the child has ended, the contexts report that.
    pub(super) fn logged<T>(&self, method: &str, outcome: Result<T>) -> Option<T> {
        let log = |error: &ConnectorError| {
            if !is_host_failure(error) {
                tracing::warn!(connector = self.host.process.name, %error, trace = error.stack_trace(), "{method} failed");
            }
        };
        outcome.inspect_err(log).ok()
    }

    pub(super) fn stop(&self) {
        self.host.process.set_stopped(self.id);
        self.logged("stop", self.request("stop", Json::Null));
    }

    /// Drops the object in the child, and waits for the response.
    pub(super) fn release(&mut self) {
        if std::mem::take(&mut self.exists) {
            self.logged("release", self.request("release", Json::Null));
            self.host.process.forget(self.id);
        }
    }
}

/// The runtime may drop a proxy on a thread that must not block.
impl Drop for Object {
    fn drop(&mut self) {
        if !self.exists {
            return;
        }
        self.host.process.set_stopped(self.id);
        let (host, id, deadline) = (Arc::clone(&self.host), self.id, self.deadline);
        self.host
            .process
            .in_background(move || Self { host, id, deadline, cancellation: None, exists: true }.release());
    }
}

/// A task's object, or the error from creating it. `task` cannot return an error, so `start` returns it instead.
pub(super) struct TaskObject(Result<Object, Option<ConnectorError>>);

impl TaskObject {
    pub(super) fn of(connector: &Object, setup: &TaskSetup) -> Self {
        Self(connector.create_task(setup).map_err(Some))
    }

    pub(super) fn get(&mut self) -> Result<&mut Object> {
        self.0
            .as_mut()
            .map_err(|error| error.take().unwrap_or_else(|| ConnectorError::fatal("the task was never created")))
    }

    /// A call whose trait cannot return an error.
    pub(super) fn notify(&self, method: &'static str, params: Json, data: &[u8]) -> Option<Json> {
        let object = self.0.as_ref().ok()?;
        object.logged(method, object.call(method, params, data)).map(|reply| reply.result)
    }

    pub(super) fn extension(&self, name: &str, request: &[u8]) -> Response {
        self.0.as_ref().map_or(Ok(None), |object| object.extension(name, request))
    }

    /// Stops the task and releases its object, so that a successor never finds the task's locks or files in use.
    pub(super) fn stop(&mut self) {
        if let Ok(object) = &mut self.0 {
            object.stop();
            object.release();
        }
    }
}
