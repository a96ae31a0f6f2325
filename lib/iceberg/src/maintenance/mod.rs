//! Keeps a table fast without another engine: rewrites small and mostly deleted files, and expires snapshots.
//!
//! Manifests are merged by every commit. A file is deleted in only two cases: the catalog has confirmed the expiry of
//! the last snapshot that references it, or has definitely rejected the commit that would have added it.

mod expire;
mod maintain;
mod plan;
mod retention;
mod rewrite;
mod step;

pub use step::{Maintained, Maintenance};
