//! Recognizes the records of a change log that describe its table, and so are no rows. Pure.
//!
//! A file takes its columns from its rows. An announcement gives their [names](super::descriptions), and may have a
//! [mark](super::refill).

use levada_connector_api::block::RecordRef;
use levada_table_format::records::{HoldEnd, RefillMark, announced_schema};

/// Whether a record is an announcement or an end marker.
pub(super) fn is_announcement(record: RecordRef<'_>) -> bool {
    record.value().is_null() && announced_schema(record.headers()).is_some()
}

/// Whether a record is an announcement without a mark. It leaves only a hole in the offsets, as a transaction's marker does.
pub(super) fn is_unmarked_announcement(record: RecordRef<'_>) -> bool {
    is_announcement(record) && RefillMark::of(record.headers()).is_none() && HoldEnd::of(record.headers()).is_none()
}
