//! The versions of files under `preset=table`, which keep a table equal to its folder (invariant 15).
//!
//! The first pass through a file takes its `fingerprint`. From that and from what was sent under the file's name, `state`
//! decides whether the file continues, replaces or adds to the earlier rows. A `delivery` then sends the deletions and
//! the rows, and the crate's `ledger` stores the progress as source offsets. Nothing is kept for a single row, because its key is
//! its number in the file. The `review` finds the files that are read again, and `reports` end with the rows they are about.

mod delivery;
mod fingerprint;
mod keys;
mod reports;
mod review;
mod rhythm;
mod state;

pub(crate) use delivery::{Delivery, MAX_KEY_BYTES};
pub(crate) use fingerprint::{Fingerprint, RowHash, SAMPLE_ROWS, hash};
pub use keys::{OnChange, VersionKeys, VersionPolicy};
pub(crate) use reports::{ended_reports, tie_to_rows};
pub use review::Finished;
pub(crate) use review::{Outcome, Review};
pub(crate) use state::{Circumstances, Decision, FileState, Reading, decide};
