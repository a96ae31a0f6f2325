//! Notices partitions that are added to the topics of a producer.

use crate::{
    BoxFuture, Transport,
    metadata::{self, Topic},
};
use levada_env::time;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{runtime::Handle, task::AbortHandle};

/// Time between two checks, and the deadline of each.
const INTERVAL: Duration = Duration::from_secs(10);

/// Decides whether the new partitions of a topic can be used yet. If not, the next check calls it again.
pub type GrowthCheck = Arc<dyn Fn(Topic) -> BoxFuture<'static, bool> + Send + Sync>;

/// Checks the partition counts of some topics every ten seconds in the background, until it is dropped.
pub struct PartitionWatch {
    shared: Arc<Shared>,
    runtime: Handle,
    task: Option<AbortHandle>,
}

struct Shared {
    transport: Arc<dyn Transport>,
    check: Option<GrowthCheck>,
    topics: Mutex<BTreeMap<Arc<str>, Topic>>,
    has_grown: AtomicBool,
}

impl PartitionWatch {
    /// A watch without topics, which will run on `runtime`.
    pub fn new(transport: Arc<dyn Transport>, runtime: Handle, check: Option<GrowthCheck>) -> Self {
        let shared = Shared { transport, check, topics: Mutex::default(), has_grown: AtomicBool::new(false) };
        Self { shared: Arc::new(shared), runtime, task: None }
    }

    /// Watches `topic` from now on.
    pub fn add(&mut self, topic: Topic) {
        self.shared.topics.lock().insert(topic.name.clone(), topic);
        if self.task.is_none() {
            let shared = self.shared.clone();
            let task = self.runtime.spawn(async move {
                loop {
                    time::sleep(INTERVAL).await;
                    let names = shared.topics.lock().keys().cloned().collect();
                    shared.refresh(names).await;
                }
            });
            self.task = Some(task.abort_handle());
        }
    }

    /// Checks one topic at once.
    pub fn refresh(&self, topic: &str) -> BoxFuture<'static, ()> {
        let (shared, names) = (self.shared.clone(), vec![topic.into()]);
        Box::pin(async move { shared.refresh(names).await })
    }

    /// Returns all watched topics if any of them has gained partitions since the last call. Cheap enough to call for
    /// each record.
    #[inline]
    pub fn take_growth(&self) -> Option<Vec<Topic>> {
        let has_grown = &self.shared.has_grown;
        (has_grown.load(Ordering::Relaxed) && has_grown.swap(false, Ordering::AcqRel))
            .then(|| self.shared.topics.lock().values().cloned().collect())
    }
}

impl Drop for PartitionWatch {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl Shared {
    async fn refresh(&self, names: Vec<Arc<str>>) {
        let names: Vec<&str> = names.iter().map(|name| &**name).collect();
        let found = metadata::topics(&*self.transport, &names, false, INTERVAL).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot check for new partitions");
            Vec::new()
        });
        for topic in found {
            let has_grown =
                self.topics.lock().get(&topic.name).is_some_and(|known| known.partitions < topic.partitions);
            if !has_grown {
                continue;
            }
            if let Some(check) = &self.check
                && !check(topic.clone()).await
            {
                continue;
            }
            tracing::info!(topic = %topic.name, partitions = topic.partitions, "the topic has new partitions");
            self.topics.lock().insert(topic.name.clone(), topic);
            self.has_grown.store(true, Ordering::Release);
        }
    }
}
