//! The state of one child that its threads and its proxies share.

use super::{
    calls::{Calls, Watched},
    cause::Cause,
};
use crate::{
    pool::Pool,
    protocol::{Message, Peer, Reply, host_failure},
    spec::{HostSpec, Limits, Load},
};
use levada_connector_api::{ConnectorError, Result};
use levada_env::{Instant, child::Socket};
use parking_lot::Mutex;
use serde_json::Value as Json;
use std::{collections::HashMap, sync::Arc};

/// The runtime's context of a started object.
pub(crate) trait Listener: Send + Sync {
    /// The task's index; `None` for a connector.
    fn task(&self) -> Option<usize>;

    /// Fails the object outside of a call. Must not block.
    fn raise_error(&self, error: ConnectorError);

    /// Applies a notification. Must not block.
    fn notified(&self, message: &mut Message) -> Result<()>;

    /// Serves a request.
    fn requested(&self, message: &mut Message) -> Result<Reply>;
}

pub(crate) struct Process {
    pub(crate) name: String,
    pub(crate) pid: u32,
    pub(crate) limits: Limits,
    pub(crate) is_jvm: bool,
    pub(crate) peer: Peer,
    pub(super) pool: Pool,
    pub(super) calls: Mutex<Calls>,
    pub(super) ending: Mutex<Ending>,
    listeners: Mutex<Listeners>,
}

/// The progress of a child's termination.
#[derive(Default)]
pub(super) struct Ending {
    /// Whether the child is certain to terminate.
    has_begun: bool,
    /// The reason to kill the child now.
    pub(super) kill: Option<Cause>,
    /// Since when the child is expected to exit, and why.
    pub(super) exit: Option<(Instant, Cause)>,
}

#[derive(Default)]
struct Listeners {
    /// Each object's listener, and whether the object is still running.
    by_object: HashMap<u32, (Arc<dyn Listener>, bool)>,
    has_started_any: bool,
}

impl Process {
    pub(super) fn new(spec: HostSpec, pid: u32, socket: Socket) -> Self {
        Self {
            name: spec.name,
            pid,
            limits: spec.limits,
            is_jvm: matches!(spec.load, Load::Java { .. }),
            peer: Peer::new(socket),
            pool: Pool::default(),
            calls: Mutex::default(),
            ending: Mutex::default(),
            listeners: Mutex::default(),
        }
    }

    /// Makes a call. The call returns at the latest when its deadline expires and the child is killed.
    pub(crate) fn call(&self, call: Watched, params: Json, data: &[u8]) -> Result<Reply> {
        let (object, method) = (call.object, call.method);
        let is_newly_cancelled = call.cancellation.as_ref().is_some_and(|cancellation| cancellation.take_unsent());
        let key = self.calls.lock().begin(call, Instant::now());
        if is_newly_cancelled {
            self.peer.notify(object, "cancel", Json::Null);
        }
        let outcome = self.peer.call(object, method, params, data);
        self.calls.lock().end(key);
        outcome
    }

    /// Runs blocking work on a background thread, for a caller that must not block. An example is a write to a child
    /// that does not read.
    pub(crate) fn in_background(&self, job: impl FnOnce() + Send + 'static) {
        if let Err(error) = self.pool.run(job) {
            self.kill_for(Cause::NoThread(error));
        }
    }

    pub(crate) fn is_alive(&self) -> bool {
        !self.ending.lock().has_begun
    }

    /// Whether at least one object was started in the child, and all started objects have stopped.
    pub(crate) fn has_finished(&self) -> bool {
        let listeners = self.listeners.lock();
        listeners.has_started_any && !listeners.by_object.values().any(|(_, is_running)| *is_running)
    }

    pub(crate) fn kill(&self) {
        self.kill_for(Cause::Killed);
    }

    /// Asks the child to exit.
    pub(crate) fn release(&self) {
        self.expect_exit(Cause::Released);
        self.peer.finish_writing();
    }

    pub(super) fn kill_for(&self, cause: Cause) {
        let mut ending = self.ending.lock();
        ending.has_begun = true;
        ending.kill.get_or_insert(cause);
    }

    pub(super) fn expect_exit(&self, cause: Cause) {
        let mut ending = self.ending.lock();
        ending.has_begun = true;
        ending.exit.get_or_insert((Instant::now(), cause));
    }

    /// Fails every call and every running object, once the child is reaped.
    pub(super) fn ended(&self, message: &str) {
        // Set this first, so that any restart that the errors below trigger gets a new child.
        self.ending.lock().has_begun = true;
        let listeners = std::mem::take(&mut self.listeners.lock().by_object);
        self.peer.close(message);
        for (listener, _) in listeners.into_values().filter(|(_, is_running)| *is_running) {
            listener.raise_error(host_failure(message));
        }
    }

    /// Delivers the messages for an object that is about to start.
    pub(crate) fn listen(&self, object: u32, listener: Arc<dyn Listener>) {
        let mut listeners = self.listeners.lock();
        listeners.has_started_any = true;
        listeners.by_object.insert(object, (listener, true));
    }

    /// Notes that the child's end no longer fails this object.
    pub(crate) fn set_stopped(&self, object: u32) {
        if let Some((_, is_running)) = self.listeners.lock().by_object.get_mut(&object) {
            *is_running = false;
        }
    }

    pub(crate) fn forget(&self, object: u32) {
        // Drop the runtime's context only after the lock is released.
        let removed = self.listeners.lock().by_object.remove(&object);
        drop(removed);
    }

    pub(super) fn listener(&self, object: u32) -> Option<Arc<dyn Listener>> {
        self.listeners.lock().by_object.get(&object).map(|(listener, _)| Arc::clone(listener))
    }
}
