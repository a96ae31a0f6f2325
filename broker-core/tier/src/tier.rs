//! What the tiered partitions of a node share: the store, the cache, the limit on uploads, and the list of problems.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use levada_broker_config::TieredStorage;
use levada_env::time::Duration;
use levada_env::{Env, Instant};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use uuid::Uuid;

use crate::archive::Archive;
use crate::bucket::{ANY_PROBE, Bucket, Transfers};
use crate::cache::Caches;
use crate::error::TierError;
use crate::keys::{Keys, topic_prefix};
use crate::manifest::Writer;
use crate::object::ObjectEntry;
use crate::problems::Problems;

/// The objects that are built and uploaded at a time, each in memory.
const UPLOADS: usize = 2;
/// The objects of a deleted topic that are deleted at a time.
const DELETIONS: usize = 8;
/// The buffer of an upload is freed if no other upload takes it within this time.
const KEEP_BUFFER: Duration = Duration::from_secs(3);

/// The counters of a node's tiered storage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TierMetrics {
    /// Downloads for consumers.
    pub fetch: Transfers,
    /// Uploads, and the requests for manifests and deletions. Only uploads count bytes.
    pub copy: Transfers,
    /// The memory of the read cache.
    pub cache_bytes: usize,
    /// The partitions and deleted topics with [`Problems::stalls`].
    pub stalled_partitions: usize,
}

/// The tiered storage of a node.
#[derive(Debug)]
pub struct Tier {
    /// The node's settings.
    pub config: TieredStorage,
    pub(crate) env: Env,
    pub(crate) caches: Caches,
    pub(crate) uploads: Semaphore,
    /// Identifies this start of the node in manifests.
    pub(crate) process: i64,
    cluster_id: String,
    bucket: Arc<Bucket>,
    /// What is failing.
    pub problems: Problems,
    /// The buffers of finished uploads, because the page faults of a new one cost more than filling it.
    spare_buffers: Mutex<Vec<(Instant, Vec<u8>)>>,
    stopping: watch::Sender<bool>,
    /// The deleted topics that no checkpoint has.
    released_topics: Mutex<BTreeSet<Uuid>>,
}

impl Tier {
    /// Sends no request.
    pub fn new(env: Env, config: TieredStorage, cluster_id: &str) -> Arc<Self> {
        Arc::new(Self {
            caches: Caches::new(config.cache_bytes),
            uploads: Semaphore::new(UPLOADS),
            process: Writer::new_process(env.rng.next_u64()),
            cluster_id: cluster_id.to_owned(),
            bucket: Arc::new(Bucket::new(&config, cluster_id)),
            problems: Problems::default(),
            spare_buffers: Mutex::default(),
            released_topics: Mutex::default(),
            stopping: watch::Sender::new(false),
            config,
            env,
        })
    }

    pub(crate) fn archive(&self, topic_id: Uuid, partition: i32) -> Archive {
        Archive { bucket: Arc::clone(&self.bucket), keys: Keys::new(&self.cluster_id, topic_id, partition) }
    }

    /// The offsets of `objects` whose records the store lacks. Only objects with loss markers are downloaded.
    pub(crate) async fn holes(&self, archive: &Archive, objects: &[ObjectEntry]) -> Result<Vec<Range<i64>>, TierError> {
        let mut holes = Vec::new();
        for object in objects.iter().filter(|object| object.has_holes) {
            let _memory = self.uploads.acquire().await;
            holes.extend(object.holes(&archive.bucket.read(&object.key(&archive.keys), 0..object.batch_bytes).await?));
        }
        Ok(holes)
    }

    /// The store.
    pub fn bucket(&self) -> &Bucket {
        &self.bucket
    }

    /// Lets [`Self::purge`] delete the objects of these topics, which no checkpoint has any more.
    pub fn release_topics(&self, topics: BTreeSet<Uuid>) {
        *self.released_topics.lock() = topics;
    }

    pub(crate) fn random_id(&self) -> i64 {
        self.env.rng.next_u64() as i64
    }

    /// An empty buffer for the holder of a permit of [`Self::uploads`].
    pub(crate) fn take_buffer(&self) -> Vec<u8> {
        self.spare_buffers.lock().pop().map(|(_, buffer)| buffer).unwrap_or_default()
    }

    /// Keeps the memory of an uploaded object, unless the store still refers to it.
    pub(crate) fn return_buffer(&self, content: Bytes) {
        if content.is_unique() {
            let mut buffer = Vec::from(content);
            buffer.clear();
            self.spare_buffers.lock().push((Instant::now(), buffer));
        }
    }

    /// Notes the id of the cluster's probe, if it has one. Nothing is then written to a store without that probe, such as
    /// another bucket or a mount point without its mount (invariant 13).
    pub fn expect_store(&self, id: Option<i16>) {
        self.bucket.expect_probe(id);
    }

    /// The id of the store's probe. A store without a probe gets one, with a random id.
    pub async fn identify_store(&self) -> Result<i16, TierError> {
        let new_id = ANY_PROBE + 1 + self.env.rng.below((i16::MAX - ANY_PROBE) as u64) as i16;
        self.bucket.check_create_only(new_id).await?;
        self.bucket.read_probe().await
    }

    /// The id and the prefix of each topic that has objects. It takes at most one request for each.
    pub async fn stored_topics(&self) -> Result<Vec<(Uuid, String)>, TierError> {
        let (prefix, mut after, mut ids) = (format!("{}/", self.cluster_id), String::new(), BTreeSet::new());
        loop {
            let page = self.bucket.list_page(&prefix, &after).await?;
            let folders: Vec<&str> = page.keys.iter().filter_map(|key| key.split('/').nth(1)).collect();
            ids.extend(folders.iter().copied().filter_map(levada_broker_log::decode_uuid));
            let Some((folder, last)) = folders.last().zip(page.keys.last()).filter(|_| page.is_truncated) else {
                return Ok(ids.into_iter().map(|id| (id, topic_prefix(&self.cluster_id, id))).collect());
            };
            after = format!("{prefix}{folder}/~").max(last.clone());
        }
    }

    /// Ends the background work.
    pub fn stop(&self) {
        self.stopping.send_replace(true);
    }

    /// Resolves after [`Self::stop`].
    pub async fn stopped(&self) {
        let _ = self.stopping.subscribe().wait_for(|stopping| *stopping).await;
    }

    /// Frees the cached records, buffers and failures that nobody needs any more.
    pub fn release_idle_memory(&self) {
        self.caches.footers.release_idle();
        self.caches.chunks.release_idle();
        self.spare_buffers.lock().retain(|(returned, _)| returned.elapsed() < KEEP_BUFFER);
        self.problems.forget_idle_reads();
    }

    /// The counters at this moment.
    pub fn metrics(&self) -> TierMetrics {
        let (fetch, copy) = self.bucket.transfers();
        let cache_bytes = self.caches.footers.used() + self.caches.chunks.used();
        let stalled: BTreeSet<_> = self.problems.stalls().into_iter().map(|stall| stall.subject).collect();
        TierMetrics { fetch, copy, cache_bytes, stalled_partitions: stalled.len() }
    }

    /// Deletes all objects of a deleted topic. Returns whether there were any. A cluster that `is_fenced` may be a copy,
    /// whose original still needs them. So may one that does not know a manifest's writer.
    pub async fn purge(
        &self,
        topic_id: Uuid,
        is_fenced: bool,
        knows_writer: impl Fn(i64) -> bool,
    ) -> Result<bool, TierError> {
        if self.bucket.has_checkpoints && !self.released_topics.lock().contains(&topic_id) {
            return Ok(true);
        }
        // In another store, the prefix would appear empty.
        self.bucket.check_expected().await?;
        let (prefix, mut after) = (topic_prefix(&self.cluster_id, topic_id), String::new());
        loop {
            let page = self.bucket.list_page(&prefix, &after).await?;
            if is_fenced && !page.keys.is_empty() {
                return Err(TierError::NotPurged { prefix });
            }
            let partition_of = |key: &String| key.strip_prefix(&prefix)?.split('/').next()?.parse().ok();
            for partition in page.keys.iter().filter_map(partition_of).collect::<BTreeSet<i32>>() {
                match self.archive(topic_id, partition).newest(None).await {
                    Ok(it)
                        if it.writer.leader_epoch >= self.config.min_leader_epoch
                            && it.writer.is_foreign(&knows_writer) =>
                    {
                        return Err(TierError::NotPurged { prefix });
                    }
                    Err(error) if !error.is_loss() => return Err(error),
                    _ => {}
                }
            }
            if !self.bucket.may_delete() {
                return Ok(true);
            }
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
