//! How far a recovery skips ids, epochs and offsets. Pure.
//!
//! An earlier recovery of the same files may have used those after the first gap. An object store counts the recoveries. Without
//! one, only the clock distinguishes them, so the gaps grow with the age of the files, faster than a node usually uses them.

use levada_broker_quorum::cluster::take_over_all;
use levada_broker_quorum::{MetadataImage, MetadataRecord, recovered};

/// The offsets that a recovery skips in the topics of sinks. A target may have stored offsets that the lost nodes have assigned,
/// and would skip or overwrite the records that got them again.
const OFFSET_GAP: i64 = 1_000_000_000;
const OFFSETS_PER_SECOND: i64 = 10_000;
const PRODUCER_IDS_PER_SECOND: i64 = 1 << 20;
const SCHEMA_IDS_PER_SECOND: i32 = 10;
/// The age wraps around after 100 days, because schema ids and epochs have only 31 bits.
const AGE_PERIOD_SECONDS: i64 = 100 * 24 * 3600;

/// The gaps of one recovery.
#[derive(Debug, Clone, Copy)]
pub(super) struct Gaps {
    count: i16,
    age_seconds: i32,
}

impl Gaps {
    /// For the recovery with this number among those that the files do not know of.
    pub(super) fn counted(count: i16) -> Self {
        Self { count, age_seconds: 0 }
    }

    /// For files of this age.
    pub(super) fn timed(age_ms: i64) -> Self {
        Self { count: 1, age_seconds: (age_ms.max(0) / 1000 % AGE_PERIOD_SECONDS) as i32 }
    }

    pub(super) fn offsets(self) -> i64 {
        OFFSET_GAP * i64::from(self.count) + OFFSETS_PER_SECOND * i64::from(self.age_seconds)
    }

    /// The records that let `survivor` lead everything, after the gaps. See [`take_over_all`] for `last_epoch`.
    pub(super) fn records(
        self,
        image: &MetadataImage,
        survivor: i32,
        last_schema_id: i32,
        last_epoch: impl Fn(&str, i32) -> Option<i32>,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        for _ in 0..self.count {
            let image = image.apply(&records);
            records.extend(take_over_all(&image, survivor, &last_epoch).into_iter().map(|record| self.widened(record)));
            records.push(recovered::skip_schema_ids(&image, last_schema_id, SCHEMA_IDS_PER_SECOND * self.age_seconds));
            records.push(recovered::count_recovery(&image));
        }
        records
    }

    fn widened(self, mut record: MetadataRecord) -> MetadataRecord {
        match &mut record {
            MetadataRecord::ProducerIds { next, .. } => {
                *next = next.saturating_add(PRODUCER_IDS_PER_SECOND * i64::from(self.age_seconds));
            }
            MetadataRecord::PartitionState { partition, .. } => {
                partition.leader_epoch = partition.leader_epoch.saturating_add(self.age_seconds);
            }
            _ => {}
        }
        record
    }
}
