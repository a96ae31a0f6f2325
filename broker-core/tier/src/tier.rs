//! What the tiered partitions of a node share: the store, the cache, the limit on uploads, and the list of problems.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_broker_config::TieredStorage;
use levada_broker_log::TopicPartition;
use levada_env::time::Duration;
use levada_env::{Env, Instant};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use uuid::Uuid;

use crate::archive::Archive;
use crate::bucket::{Bucket, Transfers};
use crate::cache::Cache;
use crate::error::TierError;
use crate::keys::{Keys, topic_prefix};

/// The objects that are built and uploaded at a time, each in memory.
const UPLOADS: usize = 2;
/// The objects of a deleted topic that are deleted at a time.
const DELETIONS: usize = 8;
/// A partition is reported once its work has failed for this long.
const REPORT_AFTER: Duration = Duration::from_secs(5);

/// A partition whose work with the store keeps failing.
#[derive(Debug, Clone)]
pub struct Stall {
    /// The partition.
    pub partition: TopicPartition,
    /// The time of the first failure.
    pub since: Instant,
    /// The last failure.
    pub error: TierError,
}

/// The counters of a node's tiered storage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TierMetrics {
    /// Downloads for consumers.
    pub fetch: Transfers,
    /// Uploads, and the requests for manifests and deletions. Only uploads count bytes.
    pub copy: Transfers,
    /// The memory of the read cache.
    pub cache_bytes: usize,
    /// The number of [`Tier::stalls`].
    pub stalled_partitions: usize,
}

/// The tiered storage of a node.
#[derive(Debug)]
pub struct Tier {
    /// The node's settings.
    pub config: TieredStorage,
    pub(crate) env: Env,
    pub(crate) cache: Arc<Cache>,
    pub(crate) uploads: Semaphore,
    /// Identifies this start of the node in manifests.
    pub(crate) process: i64,
    cluster_id: String,
    bucket: Arc<Bucket>,
    failures: Mutex<BTreeMap<TopicPartition, Stall>>,
    stopping: watch::Sender<bool>,
}

impl Tier {
    /// Sends no request.
    pub fn new(env: Env, config: TieredStorage, cluster_id: &str) -> Arc<Self> {
        Arc::new(Self {
            cache: Cache::new(config.cache_bytes),
            uploads: Semaphore::new(UPLOADS),
            process: env.rng.next_u64() as i64,
            cluster_id: cluster_id.to_owned(),
            bucket: Arc::new(Bucket::new(&config, cluster_id)),
            failures: Mutex::default(),
            stopping: watch::Sender::new(false),
            config,
            env,
        })
    }

    pub(crate) fn archive(&self, topic_id: Uuid, partition: i32) -> Archive {
        Archive { bucket: Arc::clone(&self.bucket), keys: Keys::new(&self.cluster_id, topic_id, partition) }
    }

    pub(crate) fn random_id(&self) -> i64 {
        self.env.rng.next_u64() as i64
    }

    /// Ends the background work.
    pub fn stop(&self) {
        self.stopping.send_replace(true);
    }

    /// Resolves after [`Self::stop`].
    pub async fn stopped(&self) {
        let _ = self.stopping.subscribe().wait_for(|stopping| *stopping).await;
    }

    /// Frees the cached records that nobody reads any more.
    pub fn release_idle_memory(&self) {
        self.cache.release_idle();
    }

    /// Records how a partition's latest work with the store has ended, and logs a change.
    pub fn report(&self, partition: &TopicPartition, failure: Option<&TierError>) {
        let mut failures = self.failures.lock();
        let before = failures.remove(partition);
        let Some(error) = failure else { return };
        if before.as_ref().is_none_or(|before| std::mem::discriminant(&before.error) != std::mem::discriminant(error)) {
            tracing::warn!(%partition, %error, "tiered storage has failed; retrying");
        }
        let since = before.map_or_else(Instant::now, |before| before.since);
        failures.insert(partition.clone(), Stall { partition: partition.clone(), since, error: error.clone() });
    }

    pub(crate) fn failure(&self, partition: &TopicPartition) -> Option<TierError> {
        self.failures.lock().get(partition).map(|stall| stall.error.clone())
    }

    /// The partitions that the operator should know of.
    pub fn stalls(&self) -> Vec<Stall> {
        self.failures.lock().values().filter(|stall| stall.since.elapsed() >= REPORT_AFTER).cloned().collect()
    }

    /// The counters at this moment.
    pub fn metrics(&self) -> TierMetrics {
        let (fetch, copy) = self.bucket.transfers();
        TierMetrics { fetch, copy, cache_bytes: self.cache.used(), stalled_partitions: self.stalls().len() }
    }

    /// Deletes all objects of a deleted topic. Returns whether there were any.
    pub async fn purge(&self, topic_id: Uuid) -> Result<bool, TierError> {
        let (prefix, mut after) = (topic_prefix(&self.cluster_id, topic_id), String::new());
        loop {
            let page = self.bucket.list_page(&prefix, &after).await?;
            for keys in page.keys.chunks(DELETIONS) {
                let mut deletions = JoinSet::new();
                for key in keys {
                    let (bucket, key) = (Arc::clone(&self.bucket), key.clone());
                    deletions.spawn(async move { bucket.delete(&key).await });
                }
                deletions.join_all().await.into_iter().collect::<Result<(), _>>()?;
            }
            after = page.keys.last().cloned().unwrap_or(after);
            if !page.is_truncated {
                return Ok(!after.is_empty());
            }
        }
    }
}
