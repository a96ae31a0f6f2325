//! Tiered storage: the closed segments of a partition, as objects in a store (`docs/adr/0022-tiered-storage.md`). It
//! enforces invariant 13.
//!
//! | Module | Job |
//! |---|---|
//! | `keys`, `codec`, `object`, `manifest` | the formats, without I/O |
//! | `bucket` | requests with timeouts and limits |
//! | `archive`, `log_start` | read and write the manifests and the log start offset of one partition |
//! | `cache`, `read_ahead`, `reader`, `search` | reads of uploaded records, by offset and by time |
//! | `problems`, `tier` | what the partitions of a node share |
//! | `remote_log` | a replica's view of its manifest, after a comparison with its log |
//! | `offload` | deletes local segments after a check of their objects |
//! | `upload`, `audit`, `rebuild`, `garbage`, `publisher` | the leader's work |
//! | `clones` | stops deletions while a node runs twice |
//! | `pinned` | the manifests that checkpoints keep |
//!
//! No start, election, append or local read waits for this crate.
#![deny(clippy::unwrap_used, clippy::indexing_slicing)]

mod archive;
mod audit;
mod bucket;
mod cache;
mod clones;
mod codec;
mod error;
mod garbage;
mod keys;
mod log_start;
mod manifest;
mod object;
mod offload;
mod pinned;
mod problems;
mod publisher;
mod read_ahead;
mod reader;
mod rebuild;
mod remote_log;
mod search;
#[cfg(test)]
mod tests;
mod throttle;
mod tier;
mod upload;

pub use archive::stored_offsets;
pub use bucket::{Bucket, Transfers};
pub use cache::{Consumer, Pending};
pub use clones::CloneWatch;
pub use error::TierError;
pub use offload::offload;
pub use pinned::{PinnedManifest, StoredPartition};
pub use problems::{Problems, Stall, Subject, Work};
pub use publisher::Publisher;
pub use reader::RemoteRead;
pub use rebuild::Rebuild;
pub use remote_log::{RemoteLog, RemoteSizes, Resumption, UploadedEnd};
pub use throttle::Throttle;
pub use tier::{Tier, TierMetrics};
pub use upload::Leader;
