//! The schedule that a seed determines: the size of the cluster and the faults.
//!
//! A schedule stays within what Levada promises to survive. One node at a time loses data, and only while the others have all of it.

use std::fmt;

use levada_env::{Rng, SeededRng};

/// Episodes in a schedule.
const EPISODES: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// All nodes lose power, and the victim stays off.
    PowerCut,
    /// All nodes lose power, and the victim returns with a backup from when it was stopped.
    RestoredBackup,
    /// The victim returns with a snapshot that was taken while it ran.
    RestoredSnapshot,
    /// A bit flips in one of the victim's segments.
    BitFlip,
    /// A bit flips on the journal's preferred leader, and a consumer reads it there. This fault chooses its own victim.
    DamagedLeader,
    /// The victim is off for longer than compaction keeps tombstones and transaction markers.
    LongAbsence,
    /// Each node in turn shuts down gracefully and starts again. This fault has no single victim.
    RollingRestart,
    NewAddress,
    /// All nodes return on new addresses.
    AllNewAddresses,
    FullDisk,
    HungDisk,
    /// All disks, or all but the victim's, take 500 ms for each sync, and the controller fails.
    SlowDisks,
    /// A round trip takes 200 ms on average, and the controller fails.
    LongLinks,
    /// The victim is killed and restarted while clients create and delete topics without a pause.
    MetadataChurn,
    /// The victim is off while the metadata log grows by megabytes.
    MetadataBacklog,
    /// The victim returns with an empty disk, and another node fails as soon as it is ready.
    ReplacedNode,
    /// A leader loses power as soon as it has acknowledged DeleteRecords.
    DeleteRecordsFailover,
    /// Nothing reaches the victim, but it can send.
    InboundPartition,
    /// The victim receives, but cannot send.
    OutboundPartition,
    /// The victim's machine is suspended, and later resumes where it was.
    Freeze,
}

impl Fault {
    pub(crate) const ALL: [Self; 20] = [
        Self::PowerCut,
        Self::RestoredBackup,
        Self::RestoredSnapshot,
        Self::BitFlip,
        Self::DamagedLeader,
        Self::LongAbsence,
        Self::RollingRestart,
        Self::NewAddress,
        Self::AllNewAddresses,
        Self::FullDisk,
        Self::HungDisk,
        Self::SlowDisks,
        Self::LongLinks,
        Self::MetadataChurn,
        Self::MetadataBacklog,
        Self::ReplacedNode,
        Self::DeleteRecordsFailover,
        Self::InboundPartition,
        Self::OutboundPartition,
        Self::Freeze,
    ];
}

/// A short second fault that overlaps an episode's. It may cost the majority, but destroys nothing that was synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disturbance {
    None,
    Kill(i32),
    PowerLoss(i32),
    Freeze(i32),
    OneWayCut { from: i32, to: i32 },
    SlowNetwork,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Episode {
    pub fault: Fault,
    pub victim: i32,
    pub disturbance: Disturbance,
}

#[derive(Debug)]
pub(crate) struct Schedule {
    pub seed: u64,
    pub nodes: i32,
    pub episodes: Vec<Episode>,
}

impl Schedule {
    pub(crate) fn new(seed: u64) -> Self {
        let rng = SeededRng::new(seed);
        let nodes = [3, 3, 3, 3, 4, 5][rng.below(6) as usize];
        let node = || 1 + rng.below(nodes as u64) as i32;
        let other_than = |id: i32| 1 + (id + rng.below(nodes as u64 - 1) as i32) % nodes;
        let episode = |index: usize| {
            // Consecutive seeds begin with different faults.
            let choice = if index == 0 { seed } else { rng.next_u64() };
            let (victim, from) = (node(), node());
            let disturbance = match rng.below(8) {
                0 => Disturbance::Kill(other_than(victim)),
                1 => Disturbance::PowerLoss(other_than(victim)),
                2 => Disturbance::Freeze(other_than(victim)),
                3 | 4 => Disturbance::OneWayCut { from, to: other_than(from) },
                5 => Disturbance::SlowNetwork,
                _ => Disturbance::None,
            };
            Episode { fault: Fault::ALL[(choice % Fault::ALL.len() as u64) as usize], victim, disturbance }
        };
        Self { seed, nodes, episodes: (0..EPISODES).map(episode).collect() }
    }

    /// Whether a node returns with old data. Its age must be below `delete.retention.ms`, which is a documented limit.
    pub(crate) fn restores_old_data(&self) -> bool {
        self.episodes.iter().any(|episode| matches!(episode.fault, Fault::RestoredBackup | Fault::RestoredSnapshot))
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "seed {} with {} nodes:", self.seed, self.nodes)?;
        self.episodes.iter().try_for_each(|episode| write!(out, "\n  {episode:?}"))
    }
}
