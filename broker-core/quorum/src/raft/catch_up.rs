//! How far a member is behind the committed metadata log.

use std::fmt;

use parking_lot::Mutex;

use super::peers::PeerRequest;

/// The progress of a node that has not applied all committed metadata yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CatchUp {
    /// The number of log entries that this node has applied.
    pub applied_entries: u64,
    /// The number of committed entries, as the controller last reported it.
    pub committed_entries: u64,
    /// The bytes that have arrived of a snapshot, or 0 if none is being received.
    pub snapshot_bytes: u64,
}

impl fmt::Display for CatchUp {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { applied_entries, committed_entries, snapshot_bytes } = self;
        write!(out, "this node is catching up with the cluster's metadata: ")?;
        write!(out, "it has applied {applied_entries} of {committed_entries} entries")?;
        if *snapshot_bytes > 0 {
            write!(out, ", and has received {} KiB of a snapshot", snapshot_bytes.div_ceil(1024))?;
        }
        Ok(())
    }
}

/// Follows what the leader sends.
#[derive(Debug, Default)]
pub(super) struct CatchUpTracker(Mutex<CatchUp>);

impl CatchUpTracker {
    pub(super) fn note(&self, request: &PeerRequest) {
        let (committed, snapshot_bytes) = match request {
            PeerRequest::Append(append) => (append.leader_commit, 0),
            PeerRequest::Snapshot(chunk) => (chunk.meta.last_log_id, chunk.offset + chunk.data.len() as u64),
            PeerRequest::Vote(_) | PeerRequest::Submit(_) => return,
        };
        if let Some(committed) = committed {
            *self.0.lock() = CatchUp { applied_entries: 0, committed_entries: committed.index + 1, snapshot_bytes };
        }
    }

    /// `None` if the node has applied everything that it knows to be committed.
    pub(super) fn progress(&self, applied_entries: u64) -> Option<CatchUp> {
        let known = *self.0.lock();
        (applied_entries < known.committed_entries).then_some(CatchUp { applied_entries, ..known })
    }
}
