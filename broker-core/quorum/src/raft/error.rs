//! Errors of the Raft quorum.

/// Why an operation of the quorum failed. The message is for the operator.
#[derive(Debug, thiserror::Error)]
pub enum RaftError {
    /// Its files can't be read or written.
    #[error("metadata log: {0}")]
    Disk(#[from] std::io::Error),
    /// Raft rejects the operation.
    #[error("metadata quorum: {0}")]
    Rejected(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The cluster has committed other metadata than this node's snapshot holds.
    #[error(
        "this node's metadata contradicts the running cluster's: a voter may have been restored from a backup. Move this data directory \
         aside, and start with --join"
    )]
    Forked,
}

pub(super) fn to_raft_error(error: impl std::error::Error + Send + Sync + 'static) -> RaftError {
    RaftError::Rejected(Box::new(error))
}
