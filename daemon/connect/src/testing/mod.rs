//! A log in memory and a worker without threads, for tests of the herder and of REST.

mod bus;
mod worker;

pub use bus::MemoryBus;
pub use worker::{FakeWorker, MAX_HANGING, registry};

use super::{
    control::Connectors,
    herder::{Herder, HerderHandle, Workload},
    monitor::{self, Monitor},
    validate::Converters,
    worker::{RestartPolicy, WorkerOptions},
};
use levada_connector_api::ConfigDef;
use levada_env::{RealClock, time::Duration};
use std::{ops::Deref, sync::Arc};

/// Knows `StringConverter` and `JsonConverter`.
pub struct FakeConverters;

impl Converters for FakeConverters {
    fn converter(&self, class: &str) -> Option<ConfigDef> {
        ["StringConverter", "JsonConverter"].iter().any(|known| class.ends_with(known)).then(ConfigDef::default)
    }

    fn list(&self) -> Vec<(String, &'static str)> {
        vec![("test.StringConverter".to_owned(), "converter")]
    }

    fn header_converter(&self, class: &str) -> Option<ConfigDef> {
        self.converter(class)
    }
}

/// A herder with the parts that build on it.
#[derive(Clone)]
pub struct TestHerder {
    /// Its monitor.
    pub monitor: Arc<Monitor>,
    /// Its connectors.
    pub connectors: Connectors,
}

impl Deref for TestHerder {
    type Target = HerderHandle;

    fn deref(&self) -> &HerderHandle {
        self.monitor.herder()
    }
}

/// Options without automatic restarts.
pub fn options() -> WorkerOptions {
    WorkerOptions {
        restart: RestartPolicy::Never,
        graceful_timeout: Duration::from_secs(1),
        ..WorkerOptions::default()
    }
}

/// A herder on `bus` with a fake worker. A second herder on the same bus simulates a restart.
pub async fn herder_with(bus: &Arc<MemoryBus>, options: WorkerOptions) -> (TestHerder, Arc<FakeWorker>) {
    herder_with_workload(bus, options, Workload::Alone).await
}

/// The same, on one of several nodes.
pub async fn herder_with_workload(
    bus: &Arc<MemoryBus>,
    options: WorkerOptions,
    workload: Workload,
) -> (TestHerder, Arc<FakeWorker>) {
    let bus: Arc<dyn levada_bus::Bus> = bus.clone();
    let call_timeout = options.call_timeout;
    let herder = Herder::prepare(options, bus, Arc::new(registry()), Arc::new(FakeConverters), Arc::new(RealClock));
    let herder = herder.on_workload(workload);
    let worker = Arc::new(FakeWorker::new(herder.reports(), call_timeout));
    let handle = herder.start(Arc::clone(&worker) as Arc<dyn super::worker::Worker>);
    let monitor = monitor::start(&handle);

    eventually(|| handle.view().is_ready()).await;
    (TestHerder { connectors: Connectors::new(Arc::clone(&monitor)), monitor }, worker)
}

/// Waits until `condition` holds. The test's own timeout bounds the wait.
pub async fn eventually(mut condition: impl FnMut() -> bool) {
    for _ in 0..20_000 {
        if condition() {
            return;
        }
        levada_env::time::sleep(Duration::from_millis(1)).await;
    }
    panic!("the condition never came true");
}
