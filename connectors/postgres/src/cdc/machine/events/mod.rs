//! How rows become events, and how those leave the machine.

pub(super) mod incomplete;
pub(super) mod later_values;
pub(super) mod output;
pub(super) mod planner;
pub(super) mod repair;
