//! Records of a topic for people: pages from either end, by offset or time; searches that go on where the last one stopped; new ones.

mod page;
mod part;
mod produce;
mod query;
mod readable;
mod span;

pub(crate) use page::{FoundHeader, RecordReader};
pub use page::{FoundRecord, Page};
pub use part::{Format, Part};
pub(super) use produce::send;
pub(crate) use produce::{NewRecord, RecordWriter, Written};
pub(crate) use query::{Cursor, Query, Start};
pub use readable::readable;
pub(super) use span::Span;
