//! Lets a renamed table of a change log keep its topic only where that makes no difference to anyone.
//!
//! Suppose that `public.invoices` moves to the schema `hr`, and a sink reads `shop[.]public[.].*`.
//!
//! 1. The source asks whether the table may stay in `shop.public.invoices`, although its name now has `shop.hr.invoices`.
//! 2. [`requests`] reads the keys of the source and of all sinks, and the ACLs of the two topics.
//! 3. [`rules`] finds that the sink selects only the first. So the table ends in that topic, and is new in the second.
//!
//! Without that sink, the table keeps its topic. [`saves`] then rejects a later connector that matches only `shop.hr.invoices`,
//! because it would miss the table.

mod requests;
mod rules;
mod saves;
mod tables;

pub(crate) use requests::{serve, with_resolved_chain};
pub(crate) use saves::reject_missed_topic;
pub use tables::tables_by_topic;
