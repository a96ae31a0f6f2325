//! A pipeline's status for a reader that polls: current healths, totals, and only the tables that it shows.
//!
//! The status of a table is costly, and a pipeline can have 10,000. So `surveys` keeps the last full status for a time that
//! grows with its tables, or until a health changes. `survey` orders and counts the tables once, and selects from them.

mod survey;
mod surveys;

pub(crate) use surveys::Surveys;
pub use surveys::{get, list};
