//! Keeps a table fast without another engine: rewrites small and mostly deleted files, expires snapshots and schemas, and
//! removes orphan files.
//!
//! Manifests are merged by every commit. A file is deleted in only three cases: the catalog has confirmed the expiry of
//! the last snapshot that references it, the commit that would have added it has definitely failed, or this crate wrote
//! it days ago and no snapshot references it.

mod deleted_share;
mod expire;
mod maintain;
mod merge;
mod orphans;
mod plan;
mod retention;
mod rewrite;
mod schemas;
mod step;

pub use deleted_share::DeletedShare;
pub use step::{Erasure, Maintained, Maintenance};
