//! Keeps a table fast without another engine: rewrites small and mostly deleted files, and expires snapshots.
//!
//! Manifests are merged by every commit. A file is deleted only after the catalog has confirmed that the last snapshot that
//! names it has expired, or has definitely rejected the commit that would have added it.

mod expire;
mod maintain;
mod plan;
mod retention;
mod rewrite;
mod step;

pub use step::{Maintained, Maintenance};
