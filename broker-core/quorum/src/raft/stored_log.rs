//! Resolves a fork of the metadata log.
//!
//! Raft assumes that a voter never loses an entry, but a voter restored from a backup does. Together with a lagging
//! voter, it can form a majority that overwrites committed entries. A member that has the original entries must then
//! discard them before it starts Raft, because Raft never compares committed entries.

use std::collections::BTreeMap;
use std::path::Path;

use levada_env::Env;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{RaftLogReader, Vote};

use super::error::{RaftError, to_raft_error};
use super::history::History;
use super::log_store::LogStore;
use super::state_machine::StateMachine;
use crate::image::MetadataImage;

/// The files of a member that has not started Raft yet.
pub struct StoredLog {
    log: LogStore,
    /// Index of the last entry in the snapshot.
    snapshot_index: Option<u64>,
    addresses: BTreeMap<i32, String>,
}

impl StoredLog {
    /// Reads the Raft directory.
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

    /// The nodes' addresses when this member stopped, by node id.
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
        // Mark the vote as uncommitted first. Otherwise a former leader would resume its term with a truncated log and
        // without an election.
        if let Some(vote) = self.log.read_vote().await.map_err(to_raft_error)? {
            self.log.save_vote(&Vote { committed: false, ..vote }).await.map_err(to_raft_error)?;
        }
        Ok(self.log.rewind(index).await?)
    }
}
