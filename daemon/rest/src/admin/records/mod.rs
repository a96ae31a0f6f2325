//! Browses a topic's records: pages from either end, an offset or a time, resumable searches, and producing records.

mod content;
mod correction;
mod count;
mod json_reader;
mod page;
mod part;
mod produce;
mod query;
mod readable;
mod span;
mod unsent;

pub(super) use content::{Content, Contents};
pub(super) use count::Range;
pub(crate) use count::{Countable, RecordCounter};
pub use json_reader::JsonReader;
pub(crate) use page::{FoundHeader, RecordReader};
pub use page::{FoundRecord, Page};
pub use part::{Format, Part};
pub(super) use produce::send;
pub(crate) use produce::{NewRecord, RecordWriter, Written};
pub(crate) use query::{Cursor, Query, Start};
pub(super) use span::Span;
