//! The plugin processes of this worker: one for each running connector and artifact, and a few for validations.

use super::revision::Revision;
use levada_connector_api::{ConnectorError, Result};
use levada_env::{Instant, time};
use levada_plugin_host::{Host, HostSpec, JavaPlugin, running_jvms};
use parking_lot::{Condvar, Mutex};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

/// Processes that validate at a time (invariant 9).
const MAX_VALIDATIONS: usize = 4;

/// How long a node that shuts down waits for its JVMs.
const JVM_SHUTDOWN_TIME: Duration = Duration::from_secs(5);

/// Lets the JVMs of stopped connectors run their shutdown hooks before the node's exit kills them.
pub async fn wait_for_jvms() {
    let began = Instant::now();
    while running_jvms() > 0 && began.elapsed() < JVM_SHUTDOWN_TIME {
        time::sleep(Duration::from_millis(10)).await;
    }
}

/// The limits of plugin processes.
#[derive(Clone, Debug)]
pub struct ProcessSettings {
    /// `plugin.process.memory.bytes`.
    pub memory_bytes: u64,
    /// `plugin.call.timeout.ms`.
    pub call_timeout: Duration,
    /// `task.call.timeout.ms`.
    pub task_call_timeout: Duration,
    /// `task.shutdown.graceful.timeout.ms`.
    pub stop_timeout: Duration,
}

/// The worker's plugin processes. This list outlives reloads. It keeps no process alive: a process ends when its last
/// connector, task or transform is dropped.
#[derive(Debug)]
pub(super) struct Processes {
    pub(super) settings: ProcessSettings,
    /// The Java plugins of the latest registry, which every JVM can load.
    pub(super) java_plugins: Mutex<Arc<[JavaPlugin]>>,
    shared: Mutex<Vec<Arc<Shared>>>,
    validations: Mutex<usize>,
    validation_ended: Condvar,
}

/// The process of one connector.
struct Shared {
    spec: HostSpec,
    revision: Revision,
    /// Locked while the process starts. That blocks no other connector (invariant 10).
    host: Mutex<Weak<Host>>,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.spec.name)
    }
}

/// A permit to run one validation.
pub(super) struct Turn<'a>(&'a Processes);

impl Processes {
    pub(super) fn new(settings: ProcessSettings) -> Self {
        Self {
            settings,
            java_plugins: Mutex::default(),
            shared: Mutex::default(),
            validations: Mutex::new(0),
            validation_ended: Condvar::new(),
        }
    }

    /// The running process for `spec`, or a new one. Blocks.
    pub(super) fn shared(&self, spec: &HostSpec, revision: Revision) -> Result<Arc<Host>> {
        let entry = self.entry(spec, revision);
        let mut known = entry.host.lock();
        if let Some(host) = known.upgrade().filter(|host| host.is_reusable()) {
            return Ok(host);
        }
        let host = Host::spawn(spec)?;
        *known = Arc::downgrade(&host);
        Ok(host)
    }

    /// Makes the connector's next instance or task start in a new process. The old process exits when its last object
    /// is dropped.
    pub(super) fn retire(&self, connector: &str) {
        self.shared.lock().retain(|entry| entry.spec.name != connector);
    }

    fn entry(&self, spec: &HostSpec, revision: Revision) -> Arc<Shared> {
        let mut all = self.shared.lock();
        // Locking cannot block here: if only this list refers to an entry, no other thread can hold the entry's lock.
        all.retain(|entry| Arc::strong_count(entry) > 1 || entry.host.lock().strong_count() > 0);
        if let Some(entry) = all.iter().find(|entry| entry.revision == revision && entry.spec == *spec) {
            return Arc::clone(entry);
        }
        let entry = Arc::new(Shared { spec: spec.clone(), revision, host: Mutex::default() });
        all.push(Arc::clone(&entry));
        entry
    }

    /// Waits until another validation may start its process.
    pub(super) fn validation_turn(&self) -> Result<Turn<'_>> {
        let mut running = self.validations.lock();
        self.validation_ended.wait_while_for(
            &mut running,
            |running| *running >= MAX_VALIDATIONS,
            self.settings.call_timeout / 2,
        );
        if *running >= MAX_VALIDATIONS {
            return Err(ConnectorError::retriable(format!(
                "{MAX_VALIDATIONS} other validations are still running; try again"
            )));
        }
        *running += 1;
        Ok(Turn(self))
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *self.0.validations.lock() -= 1;
        self.0.validation_ended.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validations_are_limited_in_number() {
        let time = Duration::from_millis(2);
        let processes = Processes::new(ProcessSettings {
            memory_bytes: 0,
            call_timeout: time,
            task_call_timeout: time,
            stop_timeout: time,
        });
        let mut turns: Vec<_> = (0..MAX_VALIDATIONS).map(|_| processes.validation_turn().unwrap()).collect();
        assert!(processes.validation_turn().is_err());
        turns.pop();
        assert!(processes.validation_turn().is_ok());
    }
}
