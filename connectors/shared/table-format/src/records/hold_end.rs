//! The end marker of a table that an announcement has withheld. It is a stored format.
//!
//! No read of all rows precedes it, so it must never pass for the [end of a refill](super::RefillMark::End): a consumer that
//! has missed such an end would delete the rows that it has not got since (invariant 15). So it has a mark of its own. A
//! consumer that does not know that mark skips the record as an announcement.

use super::{announcement, header_text, headers::raw_header_text, resync::HEADER, text_header};
use levada_connector_api::{Headers, RawHeader, Schema, SchemaType};

const OF_CAPTURED: &str = "release";
const OF_GONE: &str = "release-gone";

/// Lets the sinks that [take announcements](super::TakesAnnouncements) publish what they have withheld.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoldEnd {
    /// Whether the source no longer captures the table.
    pub is_gone: bool,
}

impl HoldEnd {
    /// The mark in a record's headers.
    pub fn of(headers: &Headers) -> Option<Self> {
        Self::parse(header_text(headers, HEADER)?)
    }

    /// The mark of a record in the log.
    pub fn of_raw(headers: &[RawHeader]) -> Option<Self> {
        Self::parse(&raw_header_text(headers, HEADER)?)
    }

    fn parse(text: &str) -> Option<Self> {
        matches!(text, OF_CAPTURED | OF_GONE).then(|| Self { is_gone: text == OF_GONE })
    }

    /// The headers that make a record without a value this marker.
    pub fn headers(self) -> Headers {
        let mark = text_header(HEADER, if self.is_gone { OF_GONE } else { OF_CAPTURED });
        vec![announcement(&Schema::new(SchemaType::Struct)), mark].into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{RefillMark, TableAnnouncement, announced_schema};

    #[test]
    fn it_is_skipped_as_an_announcement_and_ends_no_refill() {
        for is_gone in [false, true] {
            let headers = HoldEnd { is_gone }.headers();

            assert_eq!(HoldEnd::of(&headers), Some(HoldEnd { is_gone }));
            assert_eq!(RefillMark::of(&headers), None);
            assert!(announced_schema(&headers).is_some());
            assert!(TableAnnouncement::of(&headers).is_none());
        }
    }
}
