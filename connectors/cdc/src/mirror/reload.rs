//! The header that marks the records of a reload.

use super::{header_text, text_header};
use levada_connector_api::{Header, Headers};

const HEADER: &str = "__levada.reload";

/// A record's part in a reload, which replaces all rows of a table.
///
/// The source reloads a table whose changes cannot be applied by key. A sink collects the new rows out of its readers' sight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reload {
    /// An event that may not fit the target, and that a later reload supersedes. A mirroring sink skips it.
    Skip,
    /// An announcement that starts a reload, and discards an unfinished one.
    Begin,
    /// A snapshot row or a change event, which applies to the new rows.
    Row,
    /// An announcement that the new rows are complete. They replace the old ones in one transaction.
    End,
    /// Like `End`, but nothing shows that many rows are gone. The sink discards the new rows if they are too few.
    EndWithinLimit,
}

impl Reload {
    const ALL: [Self; 5] = [Self::Skip, Self::Begin, Self::Row, Self::End, Self::EndWithinLimit];

    const fn name(self) -> &'static str {
        match self {
            Self::Skip => "skip",
            Self::Begin => "begin",
            Self::Row => "row",
            Self::End => "end",
            Self::EndWithinLimit => "end-within-limit",
        }
    }

    /// The mark in a record's headers.
    pub fn of(headers: &Headers) -> Option<Self> {
        let name = header_text(headers, HEADER)?;
        Self::ALL.into_iter().find(|mark| mark.name() == name)
    }

    /// The header that gives a record this mark.
    pub fn header(self) -> Header {
        text_header(HEADER, self.name())
    }
}
