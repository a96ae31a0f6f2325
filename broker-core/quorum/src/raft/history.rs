//! Detects and resolves a fork of the metadata log.
//!
//! Raft assumes that a voter never loses an entry. One that is restored from a backup does, and together with a lagging voter it forms a
//! majority that commits other entries in place of committed ones. The member that has the original entries must then give them up before it
//! takes part: the consensus takes committed entries for equal without comparing them.

use std::collections::BTreeMap;
use std::path::Path;

use levada_env::Env;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{LogId, RaftLogReader, Vote};
use serde::{Deserialize, Serialize};

use super::entries::NodeId;
use super::log_store::LogStore;
use super::quorum::{RaftError, to_raft_error};
use super::state_machine::StateMachine;
use crate::image::MetadataImage;

/// Which leader wrote each entry of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The first known entry of each leader, in order.
    starts: Vec<LogId<NodeId>>,
    /// Exclusive.
    end_index: u64,
}

impl History {
    /// The history of consecutive entries.
    pub(super) fn of(ids: impl IntoIterator<Item = LogId<NodeId>>) -> Self {
        let mut history = Self::default();
        for id in ids {
            if history.starts.last().is_none_or(|last| last.leader_id != id.leader_id) {
                history.starts.push(id);
            }
            history.end_index = id.index + 1;
        }
        history
    }

    /// The term of the last entry; `None` without entries.
    pub fn last_term(&self) -> Option<u64> {
        self.starts.last().map(|last| last.leader_id.term)
    }

    /// The first index at which both logs have an entry, and from different leaders.
    fn first_conflict(&self, other: &Self) -> Option<u64> {
        let writer = |history: &Self, index: u64| {
            let start = history.starts.iter().rfind(|start| start.index <= index);
            start.filter(|_| index < history.end_index).map(|start| start.leader_id)
        };
        let differs = |index: &u64| writer(self, *index).zip(writer(other, *index)).is_some_and(|(a, b)| a != b);
        self.starts.iter().chain(&other.starts).map(|start| start.index).filter(differs).min()
    }
}

/// The files of a member that does not take part yet.
pub struct StoredLog {
    log: LogStore,
    /// Index of the last entry in the snapshot.
    snapshot_index: Option<u64>,
    addresses: BTreeMap<i32, String>,
}

impl StoredLog {
    /// Reads the directory of the consensus.
    pub async fn open(env: &Env, dir: &Path) -> Result<Self, RaftError> {
        let mut log = LogStore::open(env, dir).await?;
        let mut machine = StateMachine::open(env, dir, MetadataImage::default(), None).await?;
        let snapshot_index = machine.applied_state().await.map_err(to_raft_error)?.0.map(|last| last.index);
        let next = snapshot_index.map_or(0, |index| index + 1);
        if let Some(committed) = log.committed_index().filter(|committed| *committed >= next) {
            let entries = log.try_get_log_entries(next..=committed).await.map_err(to_raft_error)?;
            machine.apply(entries).await.map_err(to_raft_error)?;
        }
        let image = machine.applied().committed.load_full();
        let addresses =
            image.brokers.values().filter_map(|broker| Some((broker.id, broker.endpoints.first()?.address())));
        Ok(Self { log, snapshot_index, addresses: addresses.collect() })
    }

    /// Where the nodes were when this member stopped, by node id.
    pub fn addresses(&self) -> &BTreeMap<i32, String> {
        &self.addresses
    }

    /// All entries, committed or not.
    pub fn history(&self) -> History {
        self.log.history(u64::MAX)
    }

    /// Removes the entries that contradict what the running cluster has `committed`.
    pub async fn yield_to(mut self, committed: &History) -> Result<(), RaftError> {
        let Some(index) = self.history().first_conflict(committed) else { return Ok(()) };
        if self.snapshot_index.is_some_and(|last| last >= index) {
            return Err(RaftError::Forked);
        }
        if let Some(last) = self.log.committed_index().filter(|last| *last >= index) {
            tracing::error!(
                changes = last + 1 - index,
                "the cluster has lost metadata changes that this node saw committed: a voter may have been restored from a backup. This \
                 node follows the cluster; check recently changed topics, settings and ACLs"
            );
        }
        // First: a former leader would otherwise resume its term without an election, and with a log that no longer justifies it.
        if let Some(vote) = self.log.read_vote().await.map_err(to_raft_error)? {
            self.log.save_vote(&Vote { committed: false, ..vote }).await.map_err(to_raft_error)?;
        }
        Ok(self.log.rewind(index).await?)
    }
}

#[cfg(test)]
mod tests {
    use openraft::CommittedLeaderId;

    use super::*;

    /// Entries from `first` on, by their terms.
    fn history(first: u64, terms: &[u64]) -> History {
        History::of(terms.iter().zip(first..).map(|(term, index)| LogId::new(CommittedLeaderId::new(*term, 1), index)))
    }

    #[test]
    fn logs_conflict_from_the_first_shared_index_with_different_leaders() {
        let own = history(0, &[1, 1, 2, 2, 2]);
        for (other, conflict) in [
            (history(0, &[1, 1, 2]), None),
            (history(0, &[1, 1, 2, 2, 2, 3]), None),
            (history(7, &[5]), None),
            (history(0, &[1, 1, 1, 3]), Some(2)),
            (history(0, &[1, 1, 2, 3]), Some(3)),
            (history(3, &[3, 3, 3]), Some(3)),
        ] {
            assert_eq!((own.first_conflict(&other), other.first_conflict(&own)), (conflict, conflict), "{other:?}");
        }
    }
}
