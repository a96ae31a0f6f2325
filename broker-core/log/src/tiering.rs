//! What a tiered log knows of the object store, and the part of it that survives a restart: `tier-checkpoint`.
//!
//! The uploaded end is not stored. After each start, the replica must read a manifest before it deletes a segment
//! (invariant 13).

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::checkpoint::encode_uuid;
use crate::contents::{read_lines, sealed};
use crate::error::LogError;
use crate::log_offsets::LogOffsets;
use crate::partition_context::PartitionContext;

/// In the directory of a tiered partition.
const TIER_FILE: &str = "tier-checkpoint";

/// The content of [`TIER_FILE`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TierCheckpoint {
    pub(super) log_start: i64,
    /// The end of the records that this replica lacks because the store has them.
    pub(super) offloaded_end: i64,
}

#[derive(Debug)]
struct Ends {
    uploaded: i64,
    offloaded: i64,
}

/// The state of one log with regard to the object store.
#[derive(Debug)]
pub(super) struct Tiering {
    context: Arc<PartitionContext>,
    offsets: Arc<LogOffsets>,
    ends: Mutex<Ends>,
    stored: Mutex<Option<TierCheckpoint>>,
}

fn topic_id(context: &PartitionContext) -> String {
    context.topic_id().map_or_else(|| "-".to_owned(), encode_uuid)
}

/// Reads the checkpoint. One that is damaged, or belongs to another topic, counts as missing.
pub(super) fn read_checkpoint(context: &PartitionContext) -> io::Result<Option<TierCheckpoint>> {
    let parse = |lines: Vec<String>| {
        let mut words = lines.first()?.split(' ');
        let is_own = words.next()? == topic_id(context) || context.topic_id().is_none();
        let (log_start, offloaded_end) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        is_own.then_some(TierCheckpoint { log_start, offloaded_end })
    };
    Ok(read_lines(&*context.env.disk, &context.dir.join(TIER_FILE))?.and_then(parse))
}

impl Tiering {
    /// `had_earlier_records` is whether the leader epochs begin below the local start offset. Retention would have removed
    /// those epochs, so without a checkpoint the records count as offloaded (invariant 13).
    pub(super) fn new(
        context: &Arc<PartitionContext>,
        offsets: &Arc<LogOffsets>,
        stored: Option<TierCheckpoint>,
        had_earlier_records: bool,
    ) -> Self {
        if let Some(stored) = stored {
            offsets.begin_tiering(stored.log_start.min(offsets.start()));
        }
        let assumed = if had_earlier_records { offsets.start() } else { 0 };
        let offloaded = stored.map_or(assumed, |stored| stored.offloaded_end.min(offsets.start()));
        Self {
            context: Arc::clone(context),
            offsets: Arc::clone(offsets),
            ends: Mutex::new(Ends { uploaded: 0, offloaded }),
            stored: Mutex::new(stored),
        }
    }

    /// The offset below which the store is known to have this log's records.
    pub(super) fn uploaded_end(&self) -> i64 {
        self.ends.lock().uploaded
    }

    /// Sets the uploaded end, unless the log was truncated since it had this number of truncations.
    pub(super) fn set_uploaded_end(&self, end: i64, truncations: u64) {
        let mut ends = self.ends.lock();
        if self.offsets.truncations() == truncations {
            ends.uploaded = end;
        }
    }

    pub(super) fn offloaded_end(&self) -> i64 {
        self.ends.lock().offloaded
    }

    pub(super) fn set_offloaded_end(&self, end: i64) {
        self.ends.lock().offloaded = end;
    }

    /// Call this after the offsets were truncated to `end`. The leader sets the objects that reach past it aside.
    pub(super) fn truncated(&self, end: i64) {
        let mut ends = self.ends.lock();
        if ends.uploaded > end {
            ends.uploaded = 0;
        }
        ends.offloaded = ends.offloaded.min(end);
    }

    /// Writes the checkpoint of a tiered log, if it has changed. Runs on a disk thread.
    pub(super) fn store(&self) -> Result<(), LogError> {
        if !self.offsets.is_tiered() {
            return Ok(());
        }
        let mut stored = self.stored.lock();
        let current = TierCheckpoint { log_start: self.offsets.log_start(), offloaded_end: self.offloaded_end() };
        if *stored == Some(current) {
            return Ok(());
        }
        self.context.check_usable()?;
        let line = format!("{} {} {}", topic_id(&self.context), current.log_start, current.offloaded_end);
        let path = self.context.dir.join(TIER_FILE);
        match self.context.env.disk.write_file_atomic(&path, sealed([line].into_iter()).as_bytes()) {
            Ok(()) => *stored = Some(current),
            // Segments must be deleted on a full disk too. An earlier log start offset loses no record.
            Err(error) if LogError::is_full(&error) => {
                tracing::warn!(path = %path.display(), %error, "a checkpoint can't be written, keeping the old one");
            }
            Err(error) => return Err(self.context.write_failed("writing the tier checkpoint", &error)),
        }
        Ok(())
    }
}
