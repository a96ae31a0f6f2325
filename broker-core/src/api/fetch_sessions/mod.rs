//! Incremental fetch sessions (KIP-227).

mod cache;
mod session;

pub(super) use cache::FetchContext;
pub(crate) use cache::FetchSessionCache;
pub(super) use session::{PartitionFetch, PartitionKey, SessionError, TopicKey};
