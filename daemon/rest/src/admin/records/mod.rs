//! Browses a topic's records: pages from either end, an offset or a time, resumable searches, and producing records.

mod contents;
mod count;
mod filter;
mod page;
mod produce;
mod query;
mod span;
mod unsent;

pub(super) use contents::Contents;
pub(super) use count::Range;
pub(crate) use count::{Countable, RecordCounter};
pub use filter::RecordFilter;
pub(crate) use page::{FoundHeader, Page, RecordReader};
pub(super) use produce::send;
pub(crate) use produce::{NewRecord, RecordWriter, Written};
pub(crate) use query::{Cursor, Query, Start};
pub(super) use span::Span;
