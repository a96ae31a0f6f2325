//! The work that only change logs need: finding their gaps, and following the rows that close them.

pub(crate) mod absence;
pub(crate) mod announcements;
pub(crate) mod dropped;
mod empty_topics;
pub(crate) mod end_markers;
pub(crate) mod new_target;
pub(crate) mod refilling;
pub(crate) mod resumption;
mod row_search;
