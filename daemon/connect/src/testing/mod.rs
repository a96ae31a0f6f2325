//! A log in memory and a worker without threads, for tests of the herder and of REST.

mod bus;
mod worker;

pub use bus::MemoryBus;
pub use worker::{FakeWorker, MAX_HANGING, registry};

use super::{
    herder::{Assignment, Placement, Plan, View, Workload},
    store::{OwnerCheck, StatusStore, WriteLease},
    validate::Converters,
    worker::{RestartPolicy, WorkerOptions},
};
use levada_bus::BusError;
use levada_connector_api::ConfigDef;
use levada_env::time::Duration;
use std::sync::Arc;

/// The statuses behind a view, so that a test can write one as a task would.
pub fn statuses(view: &View) -> &StatusStore {
    &view.statuses
}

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

/// Options without automatic restarts.
pub fn options() -> WorkerOptions {
    WorkerOptions {
        restart: RestartPolicy::Never,
        graceful_timeout: Duration::from_secs(1),
        ..WorkerOptions::default()
    }
}

/// The workload of a member that runs these tasks of the connector `c`.
pub fn workload(numbers: &[usize]) -> Workload {
    Workload::Member(Arc::new(assignment(numbers)))
}

/// Like [`workload`], with a write lease. `confirm` stands for the coordinator, which confirms the membership.
pub fn leased_workload(
    numbers: &[usize],
    bus: &Arc<MemoryBus>,
    confirm: impl Fn() -> Result<(), BusError> + Send + Sync + 'static,
) -> Workload {
    let check: OwnerCheck = Arc::new(move || Box::pin(std::future::ready(confirm())));
    let lease = Some(WriteLease::begin(bus.clone(), "id".to_owned(), check));

    Workload::Member(Arc::new(Assignment { lease, ..assignment(numbers) }))
}

fn assignment(numbers: &[usize]) -> Assignment {
    let tasks = numbers.iter().map(|number| ("c".to_owned(), *number)).collect();
    let plan = Plan { workers: vec![Placement { tasks, ..Placement::default() }], ..Plan::default() };
    Assignment { plan, ..Assignment::default() }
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
