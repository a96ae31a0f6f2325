//! Groups the reports of connectors by their cause, and recommends one action for each group. Pure.
//!
//! The REST API and `levada why` both call [`explain`]. It reads kinds, subjects and fixes, and no message.

mod actions;
mod assembly;
mod combining;
mod endpoint;
mod first_steps;
mod grouping;
mod harm;
mod report;
mod steps;
#[cfg(test)]
mod tests;
mod traits;
mod wording;

pub use assembly::explain;
pub use first_steps::FIRST_STEPS;
pub(crate) use report::AWAITING_RESUMPTION;
pub use report::ConnectorReports;
