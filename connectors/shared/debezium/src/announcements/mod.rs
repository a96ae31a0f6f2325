//! With `preset=changes`, describes each table in its topic, in order with its rows. Pure.
//!
//! A source calls its [`Announcer`] at three kinds of place:
//!
//! | Place | Call | What is announced |
//! |---|---|---|
//! | Before a change with a new plan | [`Announcer::before_change`] | other columns, with the mark `begin` if they make the topic wrong |
//! | Before a read | [`Announcer::before_read`], [`Announcer::before_resync`], [`Announcer::before_rows`] | the table, also if it is empty or unchanged |
//! | Between two transactions | [`Announcer::due`], [`Announcer::reached`], [`Announcer::end_markers`] | what scans have found, what the worker [requests](Announcer::request), and the ends of repairs |
//!
//! The state belongs to the topic, which a table keeps through a rename. A column keeps its number, so a rename needs no mark.
//! The first announcement in a topic of an earlier release follows one of the previous table.
//!
//! The mark `begin` holds a table. A truncation ends that hold: it takes effect at once, or its refill has an end marker of
//! its own. Otherwise the end marker follows the worker's signal, or a scan that finds nothing to repair. A table that is gone
//! cannot be repaired. Its hold lasts until a user dismisses the worker's report of it, or another table has its name.

mod announcer;
mod description;
mod holds;
mod numbers;
mod previous;
mod reading;
mod states;
#[cfg(test)]
mod tests;

pub use announcer::{Announcer, DueTable, approve, read_marking};
pub use reading::Reading;
