//! The work with the store that is failing, for `levada why` and the metrics (invariant 11).

use std::collections::BTreeMap;
use std::fmt;
use std::mem::discriminant;

use levada_broker_log::{TopicPartition, encode_uuid};
use levada_env::Instant;
use levada_env::time::Duration;
use parking_lot::Mutex;
use uuid::Uuid;

use crate::error::TierError;

/// Work is reported once it has failed for this long.
const REPORT_AFTER: Duration = Duration::from_secs(5);
/// A failing read is forgotten once no consumer has repeated it for this long.
const FORGET_READ_AFTER: Duration = Duration::from_secs(30);

/// Whose objects a problem concerns.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// A partition with a replica on this node.
    Partition(TopicPartition),
    /// A deleted topic, whose name is no longer known.
    DeletedTopic(Uuid),
    /// All objects of the cluster.
    Store,
}

impl From<&TopicPartition> for Subject {
    fn from(partition: &TopicPartition) -> Self {
        Self::Partition(partition.clone())
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partition(partition) => partition.fmt(f),
            Self::Store => f.write_str("the cleanup of the store"),
            Self::DeletedTopic(id) => write!(f, "deleted topic {}", encode_uuid(*id)),
        }
    }
}

/// A kind of work, the most urgent first. A success clears only the failure of its own kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// A new leader's search for uploaded records that it lacks.
    Resume,
    /// Reading manifests, and uploading.
    Manifest,
    /// Comparing the manifest with the store.
    Audit,
    /// Deleting local segments.
    Offload,
    /// Deleting objects.
    Delete,
    /// Keeping the objects of another history.
    SetAside,
}

/// Work with the store that keeps failing.
#[derive(Debug, Clone)]
pub struct Stall {
    /// Whose work it is.
    pub subject: Subject,
    /// The time of the first failure.
    pub since: Instant,
    /// The last failure.
    pub error: TierError,
}

/// The latest offset of a partition that consumers cannot read.
#[derive(Debug)]
struct FailingRead {
    offset: i64,
    repeated: Instant,
    stall: Stall,
}

/// The problems of one node.
#[derive(Debug, Default)]
pub struct Problems {
    failures: Mutex<BTreeMap<(Subject, Work), Stall>>,
    failing_reads: Mutex<BTreeMap<TopicPartition, FailingRead>>,
}

impl Problems {
    /// Records how the latest attempt has ended, and logs a change.
    pub fn report(&self, subject: impl Into<Subject>, work: Work, failure: Option<&TierError>) {
        let (mut failures, subject) = (self.failures.lock(), subject.into());
        let before = failures.remove(&(subject.clone(), work));
        let Some(error) = failure else { return };
        if work != Work::SetAside && before.as_ref().is_none_or(|it| discriminant(&it.error) != discriminant(error)) {
            tracing::warn!(partition = %subject, ?work, %error, "tiered storage has failed; retrying");
        }
        let since = before.map_or_else(Instant::now, |before| before.since);
        failures.insert((subject.clone(), work), Stall { subject, since, error: error.clone() });
    }

    /// Forgets the failures of work that has ended.
    pub fn forget(&self, has_ended: impl Fn(&Subject) -> bool) {
        self.failures.lock().retain(|(subject, _), _| !has_ended(subject));
    }

    /// Records how a consumer's read has ended. Only a success at the same offset clears a failure, because other objects
    /// may be intact.
    pub(crate) fn report_read(&self, partition: &TopicPartition, offset: i64, failure: Option<&TierError>) {
        let (mut reads, now) = (self.failing_reads.lock(), Instant::now());
        let before = reads.get(partition).map(|read| (read.offset, read.stall.since));
        if let Some(error) = failure {
            let since = before.map_or(now, |(_, since)| since);
            let stall = Stall { subject: partition.into(), since, error: error.clone() };
            reads.insert(partition.clone(), FailingRead { offset, repeated: now, stall });
        } else if before.is_some_and(|(failed, _)| failed == offset) {
            reads.remove(partition);
        }
    }

    pub(crate) fn forget_idle_reads(&self) {
        self.failing_reads.lock().retain(|_, read| read.repeated.elapsed() < FORGET_READ_AFTER);
    }

    /// Why the partition's manifest cannot be read or written.
    pub(crate) fn failure(&self, partition: &TopicPartition) -> Option<TierError> {
        self.failures.lock().get(&(partition.into(), Work::Manifest)).map(|stall| stall.error.clone())
    }

    /// What the operator should know of: for each subject, one failure for each remedy.
    pub fn stalls(&self) -> Vec<Stall> {
        let (failures, reads, mut stalls) = (self.failures.lock(), self.failing_reads.lock(), BTreeMap::new());
        let lasting = failures.values().filter(|stall| stall.since.elapsed() >= REPORT_AFTER);
        let repeated = reads.values().filter(|read| read.repeated >= read.stall.since + REPORT_AFTER);
        for stall in lasting.chain(repeated.map(|read| &read.stall)) {
            stalls.entry((&stall.subject, stall.error.advice())).or_insert(stall);
        }
        stalls.into_values().cloned().collect()
    }
}
