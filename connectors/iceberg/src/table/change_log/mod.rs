//! What the two kinds of table with `preset=changes` share.
//!
//! A [`LogWriter`] takes the records of one topic. It follows each `announcement`, stages each `refill` or takes it as a
//! `resend`, and leaves the changes themselves to its [`LogMode`]. The `link` numbers those, and finds each `loss` among them.

pub(super) mod alteration;
mod announcement;
mod definition;
mod link;
mod loss;
pub(super) mod refill;
mod resend;
mod skips;
mod writer;

pub(super) use link::{LogLink, LogMode, LogSink, LogTarget};
pub(super) use loss::Loss;
pub(super) use writer::{LogWriter, number, table_name};
