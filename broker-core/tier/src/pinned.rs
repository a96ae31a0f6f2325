//! The copy of a manifest that a checkpoint keeps, so that it shares the partition's objects (invariant 18).

use std::ops::Range;
use std::sync::Arc;

use levada_broker_log::{PartitionLog, TieredLog};
use uuid::Uuid;

use crate::archive::Archive;
use crate::error::TierError;
use crate::garbage::garbage_of;
use crate::manifest::{Manifest, Writer};
use crate::remote_log::{RemoteLog, Resumption};
use crate::tier::Tier;

/// A manifest as it was at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PinnedManifest {
    /// 0 if the partition had none.
    pub number: i64,
    /// Its log start offset.
    pub start_offset: i64,
    /// The end of the objects that belong to the log's history, or 0.
    pub end_offset: i64,
    /// The content of its object.
    pub root: Vec<u8>,
}

impl PinnedManifest {
    /// `None` until the replica has read a manifest.
    pub fn of(remote: &RemoteLog) -> Option<Self> {
        let view = remote.view()?;
        let manifest = &view.manifest;
        Some(Self {
            number: manifest.number,
            start_offset: manifest.log_start_offset(),
            end_offset: view.end_offset,
            root: manifest.encode(),
        })
    }
}

/// The objects of one partition, as a checkpoint sees them.
#[derive(Debug)]
pub struct StoredPartition<'a> {
    tier: &'a Tier,
    archive: Archive,
    pinned: Option<&'a PinnedManifest>,
}

impl<'a> StoredPartition<'a> {
    /// Sends no request.
    pub fn new(tier: &'a Tier, topic_id: Uuid, partition: i32, pinned: Option<&'a PinnedManifest>) -> Self {
        Self { tier, archive: tier.archive(topic_id, partition), pinned }
    }

    /// The key and the content that the pinned manifest had, and the prefix of its objects.
    pub fn pinned_object(&self) -> Option<(String, Vec<u8>, String)> {
        let (pinned, keys) = (self.pinned.filter(|pinned| pinned.number > 0)?, &self.archive.keys);
        Some((keys.manifest(pinned.number), pinned.root.clone(), keys.data()))
    }

    async fn manifest(&self) -> Result<Arc<Manifest>, TierError> {
        match self.pinned {
            Some(pinned) => self.archive.with_pages(pinned.number, &pinned.root, None).await,
            None => Ok(Arc::new(Manifest::none())),
        }
    }

    /// The part of the manifest that holds the log's records from `start` on.
    async fn shared(&self, start: i64) -> Result<Manifest, TierError> {
        let mut manifest = Arc::unwrap_or_clone(self.manifest().await?);
        manifest.cut(self.pinned.map_or(0, |pinned| pinned.end_offset));
        manifest.advance_start(start);
        if manifest.is_empty() {
            manifest.restart_at(start);
        }
        Ok(manifest)
    }

    /// The newest manifest. A damaged one must not prevent a restore, so it counts as empty.
    async fn newest(&self) -> Result<Arc<Manifest>, TierError> {
        let number = self.archive.newest_number().await?;
        match self.archive.manifest(number, None).await {
            Err(error) if error.is_loss() => {
                Ok(Arc::new(Manifest::in_place_of(number, Manifest::none().writer, Vec::new())))
            }
            newest => newest,
        }
    }

    /// Where the uploaded records end now.
    pub async fn newest_end(&self) -> Result<i64, TierError> {
        self.newest().await.map(|newest| newest.end_offset())
    }

    /// Lets an empty log continue after the shared records from `start` on. Returns the keys of the objects that the store lacks.
    pub async fn attach(&self, log: &PartitionLog, start: i64) -> Result<Vec<String>, TierError> {
        let manifest = self.shared(start).await?;
        let Some(last) = manifest.objects().next_back().copied() else {
            // Only a tiered log stores its start. Otherwise it would take that of the original's manifest, which may be older.
            if self.pinned.is_some() {
                TieredLog(log).begin();
            }
            return Ok(Vec::new());
        };
        Resumption::at(self.tier, &self.archive, &manifest, &last, None, start).await?.apply(log).await?;
        let missing = self.archive.missing(manifest.objects().copied().collect()).await?;
        Ok(missing.iter().map(|object| object.key(&self.archive.keys)).collect())
    }

    /// Makes the shared objects those of the newest manifest, for a log with these `offsets`. The objects with later records
    /// are set aside, and the leaders up to `leader_epoch` are fenced.
    pub async fn take_over(&self, offsets: Range<i64>, leader_epoch: i32) -> Result<(), TierError> {
        let (mut next, newest) = (self.shared(offsets.start).await?, self.newest().await?);
        next.keep_aside(newest.objects_from(offsets.end).chain(newest.set_aside()).copied());
        (next.number, next.writer) = (next.number.max(newest.number) + 1, Writer { leader_epoch, process: 0 });
        self.archive.commit(next, self.tier.random_id()).await.map(drop)
    }

    /// Deletes the objects that were garbage already at the pinned manifest, which must be that of the oldest checkpoint.
    pub async fn delete_garbage(&self) -> Result<(), TierError> {
        // The newest one too, because the number of a lost manifest may be used again.
        let (oldest, newest) = (self.manifest().await?, self.archive.newest(None).await?);
        let (was_garbage, is_garbage, mut keys) = (garbage_of(&oldest), garbage_of(&newest), Vec::new());
        let visit = |key: String| keys.extend((was_garbage(&key) && is_garbage(&key)).then_some(key));
        self.archive.bucket.list(&self.archive.keys.data(), visit).await?;
        for key in keys {
            self.archive.bucket.delete(&key).await?;
        }
        Ok(())
    }
}
