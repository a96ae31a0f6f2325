//! The headers by which a source with `preset=mirror` marks records (ADR 17). `levada-connector-cdc` defines them.

use levada_connector_api::RawHeader;

/// The header of a record without a key and a value, which announces a table's row schema.
pub(crate) const ANNOUNCEMENT: &str = "__levada.schema";
const RELOAD: &str = "__levada.reload";
/// The parameter of a row schema that describes its table in JSON.
pub const DESCRIPTION: &str = "__levada.table";

/// Whether a record only announces a schema, and so is not a row.
pub fn is_announcement(headers: &[RawHeader]) -> bool {
    headers.iter().any(|header| header.key.as_str() == ANNOUNCEMENT)
}

/// Whether a record belongs to a reload, or is superseded by one. A mirroring sink does not apply it to the visible table.
pub fn is_of_reload(headers: &[RawHeader]) -> bool {
    headers.iter().any(|header| header.key.as_str() == RELOAD)
}

/// Whether a record makes a mirroring sink replace all rows of its table.
pub fn ends_reload(headers: &[RawHeader]) -> bool {
    headers.iter().any(|RawHeader { key, value }| {
        key.as_str() == RELOAD && value.as_ref().is_some_and(|mark| mark.windows(3).any(|part| part == b"end"))
    })
}
