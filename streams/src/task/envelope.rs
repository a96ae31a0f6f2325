//! The metadata that a record in a repartition topic carries besides its key, value and the application's headers.
//!
//! The metadata travels in headers that the reading task removes, so operators and output topics never see it.

use super::RowTag;
use crate::headers::Headers;
use levada_kafka_wire::records::RecordHeader;
use std::borrow::Cow;

const WINDOW_END: &str = "__levada.window.end";
const TIME: &str = "__levada.time";
const TAG: &str = "__levada.row";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Envelope {
    /// The end of the key's window, in ms.
    pub window_end: Option<i64>,
    /// For an out-of-order record: the largest timestamp before it in its input partition, in ms. Lateness is measured
    /// against this time, so it does not depend on the progress of other partitions.
    pub time: Option<i64>,
    pub tag: Option<RowTag>,
}

impl Envelope {
    /// `headers` with the envelope added.
    pub(crate) fn wrap(self, headers: &Headers) -> Cow<'_, Headers> {
        [(WINDOW_END, self.window_end), (TIME, self.time), (TAG, self.tag.map(RowTag::encode))].into_iter().fold(
            Cow::Borrowed(headers),
            |headers, (name, value)| match value {
                Some(value) => Cow::Owned(headers.into_owned().with(name, value.to_be_bytes())),
                None => headers,
            },
        )
    }

    /// Removes the envelope from a record's headers.
    pub(crate) fn take(headers: &mut Vec<RecordHeader>) -> Self {
        let mut take = |name: &str| {
            let at = headers.iter().rposition(|header| header.key == name.as_bytes())?;
            Some(i64::from_be_bytes(*headers.remove(at).value?.first_chunk()?))
        };
        Self { window_end: take(WINDOW_END), time: take(TIME), tag: take(TAG).and_then(RowTag::decode) }
    }
}
