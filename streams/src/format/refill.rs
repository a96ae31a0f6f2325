//! The records and marks with which a CDC source announces a table, or frames a refill, in which it sends all its rows again.

use crate::headers::Headers;
use serde_json::Value;

const HEADER: &str = "__levada.reload";
const ANNOUNCEMENT_HEADER: &str = "__levada.schema";

/// Whether a record only tells sinks about its table: an announcement, or the end of a refill. It is neither a row nor an
/// event, whatever its key, and has no time.
pub(crate) fn is_marker(value: Option<&[u8]>, headers: &Headers) -> bool {
    value.is_none() && (headers.last(ANNOUNCEMENT_HEADER).is_some() || RefillMark::of(headers) == Some(RefillMark::End))
}

/// A record's part in a refill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefillMark {
    /// On a truncation that may wait for the end. One without a mark has none, or must take effect at once. On an
    /// announcement, it concerns only the sinks that can keep a previous table.
    Begin,
    /// The records since the last truncation are the whole table. Without an unfinished refill, it means nothing.
    End,
}

impl RefillMark {
    /// A header converter has written the mark as text, or as JSON with or without a schema.
    pub(crate) fn of(headers: &Headers) -> Option<Self> {
        let bytes = headers.last(HEADER)?;
        let json = serde_json::from_slice::<Value>(bytes).unwrap_or_default();
        let text = json.get("payload").unwrap_or(&json).as_str().or_else(|| str::from_utf8(bytes).ok())?;

        // An end can continue with a limit, which is for targets that lose their old rows for good. The end of a
        // hold, `release`, follows no read of all rows, and so is not among these marks.
        match text.split('-').next()? {
            "begin" => Some(Self::Begin),
            "end" => Some(Self::End),
            _ => None,
        }
    }
}
