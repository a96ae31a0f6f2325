//! The header that marks the records of a resynchronization.

use super::{delete_limit::DeleteLimit, header_text, headers::raw_header_text, text_header};
use levada_connector_api::{Header, Headers, RawHeader};

pub(super) const HEADER: &str = "__levada.reload";
/// The start of a mark that has a number of rows. Earlier releases do not know it, and so keep the old rows.
const END_WITHIN: &str = "end-within:";

/// A record's part in a resynchronization, which replaces all rows of a table.
///
/// The source resynchronizes a table whose changes cannot be applied by key. A sink collects the new rows out of its
/// readers' sight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResyncMark {
    /// An event that may not fit the target, and that a later resynchronization supersedes. A mirroring sink skips it.
    Skip,
    /// An announcement that starts a resynchronization, and discards an unfinished one.
    Begin,
    /// A snapshot row or a change event, which applies to the new rows.
    Row,
    /// An announcement that the new rows are complete. They replace the old ones in one transaction.
    End,
    /// Like `End`, but the sink discards the new rows if over 1 % of the old ones would disappear.
    EndWithinLimit,
    /// Like `End`, but the sink discards the new rows if more than this many old ones would disappear.
    EndWithin(u64),
}

impl ResyncMark {
    /// The mark that ends a resynchronization with this limit.
    pub fn end(limit: DeleteLimit) -> Self {
        match limit {
            DeleteLimit::UNLIMITED => Self::End,
            DeleteLimit::OnePercent => Self::EndWithinLimit,
            DeleteLimit::Rows(rows) => Self::EndWithin(rows),
        }
    }

    /// The limit of the resynchronization that it ends, or `None` if it ends none.
    pub fn delete_limit(self) -> Option<DeleteLimit> {
        match self {
            Self::Skip | Self::Begin | Self::Row => None,
            Self::End => Some(DeleteLimit::UNLIMITED),
            Self::EndWithinLimit => Some(DeleteLimit::OnePercent),
            Self::EndWithin(rows) => Some(DeleteLimit::Rows(rows)),
        }
    }

    /// The mark in a record's headers.
    pub fn of(headers: &Headers) -> Option<Self> {
        Self::parse(header_text(headers, HEADER)?)
    }

    /// The mark of a record in the log.
    pub fn of_raw(headers: &[RawHeader]) -> Option<Self> {
        Self::parse(&raw_header_text(headers, HEADER)?)
    }

    fn parse(text: &str) -> Option<Self> {
        Some(match text {
            "skip" => Self::Skip,
            "begin" => Self::Begin,
            "row" => Self::Row,
            "end" => Self::End,
            "end-within-limit" => Self::EndWithinLimit,
            other => Self::EndWithin(other.strip_prefix(END_WITHIN)?.parse().ok()?),
        })
    }

    /// The header that gives a record this mark.
    pub fn header(self) -> Header {
        let name = match self {
            Self::Skip => "skip",
            Self::Begin => "begin",
            Self::Row => "row",
            Self::End => "end",
            Self::EndWithinLimit => "end-within-limit",
            Self::EndWithin(rows) => &format!("{END_WITHIN}{rows}"),
        };
        text_header(HEADER, name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_mark_that_each_header_converter_writes() {
        let of = |text: &'static str| ResyncMark::of_raw(&[RawHeader { key: HEADER.into(), value: Some(text.into()) }]);
        for text in ["end-within:5", r#""end-within:5""#, r#"{"schema":{"type":"string"},"payload":"end-within:5"}"#] {
            assert_eq!(of(text), Some(ResyncMark::EndWithin(5)));
        }
        assert_eq!(of("append"), None);
    }
}
