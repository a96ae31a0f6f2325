//! Makes a stopped member the only voter of its quorum, for disaster recovery.
//!
//! The result is an ordinary snapshot past the end of the member's log, as if a leader had sent it. Writing it is the
//! single atomic step, because Raft discards a log that ends before its snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;
use std::path::Path;
use std::sync::Arc;

use levada_env::Env;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{CommittedLeaderId, LogId, Membership, RaftLogReader, SnapshotMeta, StoredMembership, Vote};

use super::entries::{Member, Snapshot};
use super::error::{RaftError, to_raft_error};
use super::frames;
use super::log_store::LogStore;
use super::snapshot::StoredImage;
use super::state_machine::StateMachine;
use crate::image::MetadataImage;

/// The files of a stopped member, with its whole log applied.
pub struct Survivor {
    log: LogStore,
    machine: StateMachine,
}

impl Survivor {
    /// Reads the Raft directory. Entries that are not known to be committed are included, because the lost voters may
    /// have committed them.
    pub async fn open(env: &Env, dir: &Path) -> Result<Self, RaftError> {
        let mut log = LogStore::open(env, dir).await?;
        let mut machine = StateMachine::open(env, dir, MetadataImage::default(), None).await?;
        let next = machine.applied_state().await.map_err(to_raft_error)?.0.map_or(0, |last| last.index + 1);
        let entries = log.try_get_log_entries(next..).await.map_err(to_raft_error)?;
        machine.apply(entries).await.map_err(to_raft_error)?;
        Ok(Self { log, machine })
    }

    /// The newest metadata that the member has.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.machine.applied().committed.load_full()
    }

    /// Replaces the metadata with `image`, and all members with `member`.
    pub async fn become_only_voter(&mut self, member: Member, image: &MetadataImage) -> Result<(), RaftError> {
        let last = self.machine.applied_state().await.map_err(to_raft_error)?.0.unwrap_or_default();
        let vote = self.log.read_vote().await.map_err(to_raft_error)?.unwrap_or_default();
        let (id, term) = (member.id, vote.leader_id.term.max(last.leader_id.term) + 1);
        let log_id = LogId::new(CommittedLeaderId::new(term, id), last.index + 1);
        let membership = Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, member)]));
        let meta = SnapshotMeta {
            last_log_id: Some(log_id),
            last_membership: StoredMembership::new(Some(log_id), membership),
            snapshot_id: format!("recovery-{term}-{}", log_id.index),
        };
        let mut bytes = Vec::new();
        frames::put(&mut bytes, &Snapshot { meta: meta.clone(), image: StoredImage::of(image) })?;
        // Save the vote first, because no entry may have a later term than the vote.
        self.log.save_vote(&Vote::new(term, id)).await.map_err(to_raft_error)?;
        self.machine.install_snapshot(&meta, Box::new(Cursor::new(bytes))).await.map_err(to_raft_error)?;
        self.log.purge(log_id).await.map_err(to_raft_error)?;
        self.log.save_committed(Some(log_id)).await.map_err(to_raft_error)
    }
}
