//! What the two kinds of table with `preset=changes` share.
//!
//! A [`LogWriter`] takes the records of one topic. It follows each `announcement`, stages each `refill` or takes it as a
//! `resend`, and leaves the changes themselves to its [`LogMode`]. The `link` numbers those, and finds each `loss` among them.
//!
//! An announcement's `description` is stored in the table, and renames its columns. `naming` renames the table itself.

pub(super) mod alteration;
mod announcement;
mod definition;
mod description;
mod link;
mod loss;
mod naming;
pub(super) mod refill;
mod resend;
mod skips;
mod writer;

pub(super) use link::{LogLink, LogMode, LogSink, LogTarget};
pub(super) use loss::Loss;
pub(super) use writer::{LogWriter, number, table_name};
