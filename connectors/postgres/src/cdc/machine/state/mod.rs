//! What the start, the snapshot and the stream share, and what a restart needs to know.

pub(super) mod announcements;
pub(super) mod capture;
pub(super) mod commits;
pub(super) mod ledger;
pub(super) mod members;
pub(super) mod start_plan;
pub(super) mod table_schemas;
pub(super) mod tables;
pub(super) mod transactions;
