//! Which directory a record belongs to, with the rules of Confluent's storage partitioners.

mod extract;
mod field;
mod partitioner;
mod pattern;

pub use crate::zone::Zone;
pub(crate) use extract::{RecordTime, TimestampExtractor};
pub(crate) use field::{FieldPath, field_text};
pub(crate) use partitioner::{FieldRule, Partitioner, TimeRule};
pub(crate) use pattern::DatePattern;
