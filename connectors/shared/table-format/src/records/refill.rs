//! How a source with `preset=changes` frames a *refill*, in which it sends all rows of a table again. It is a stored
//! format.
//!
//! The refill's truncation has the mark [`ResyncMark::Begin`]. Its rows, and the changes among them, have none. An
//! announcement with one of the end marks follows them. A consumer that knows no marks applies the truncation, and skips
//! the announcement.
//!
//! A repair without a truncation is framed too. Its mark is on the [announcement](super::TableAnnouncement) that precedes the
//! first wrong event, and its rows apply to the old ones. A [`HoldEnd`](super::HoldEnd) follows them.
//!
//! # Invariant 23
//! During a resynchronization, or the repair after a migration, readers get a whole table.
//!
//! - The source frames the rows (`connectors/shared/debezium/src/refills.rs`, and `announcements` beside it). The worker says when
//!   a repair has ended (`daemon/reconciler/src/planning/repair_end.rs`).
//! - Each sink keeps them out of sight until the end mark: `connectors/iceberg/src/table/change_log/refill.rs` and
//!   `connectors/shared/file-sink/src/sink/refill.rs`. An SQL sink does so only after a truncation
//!   (`connectors/shared/jdbc/src/sink/refills.rs`).
//! - A view of files skips an unfinished refill (`daemon/views/src/refill.rs`).
//! - A current Iceberg table may keep its rows if the refill is [in step](RefillMark::is_in_step), and then stays whole
//!   and current (`connectors/iceberg/src/table/change_log/resend.rs`).
//! - The catalog does not pair the previous table with later moments of the others (invariant 24).
//!
//! *Exceptions:* those in `docs/reference/table-changes.md`, `docs/reference/iceberg-tables.md` and
//! `docs/reference/change-files.md`, such as a new mask.

use super::{announcement, delete_limit::DeleteLimit, header_text, resync::ResyncMark, text_header};
use levada_connector_api::{Header, Headers, RawHeader, Schema, SchemaType, declare_extensions};

/// The further header of a truncation whose refill may delete any number of rows.
const UNLIMITED_HEADER: &str = "__levada.unlimited";
/// The further header of a truncation that a right copy may skip.
const IN_STEP_HEADER: &str = "__levada.in-step";

declare_extensions! {
    /// Asks a started sink task whether it keeps a table's rows during a refill. Only then does it get the end markers.
    pub TakesRefillEnds = "takes_refill_ends" {} -> bool;
}

/// A record's part in a refill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefillMark {
    /// On a truncation or an announcement. Readers keep the old rows until the end. A truncation discards the rows of an
    /// unfinished refill, and takes effect at once if it has no mark.
    Begin,
    /// On a record without a value, whose key no row has. The records since the last truncation are the whole table.
    /// Without an unfinished refill, it means nothing. Only a target that loses its old rows for good applies the limit.
    End(DeleteLimit),
}

impl RefillMark {
    /// The mark in a record's headers.
    pub fn of(headers: &Headers) -> Option<Self> {
        Self::of_resync(ResyncMark::of(headers)?)
    }

    /// The mark of a record in the log.
    pub fn of_raw(headers: &[RawHeader]) -> Option<Self> {
        Self::of_resync(ResyncMark::of_raw(headers)?)
    }

    fn of_resync(mark: ResyncMark) -> Option<Self> {
        if mark == ResyncMark::Begin { Some(Self::Begin) } else { mark.delete_limit().map(Self::End) }
    }

    /// The headers of the truncation of a refill that will end with this limit.
    pub fn begin(limit: DeleteLimit) -> Vec<Header> {
        let unlimited = (limit == DeleteLimit::UNLIMITED).then(|| text_header(UNLIMITED_HEADER, "rows"));
        [ResyncMark::Begin.header()].into_iter().chain(unlimited).collect()
    }

    /// Whether a truncation says that its refill may delete any number of rows.
    pub fn is_unlimited(headers: &Headers) -> bool {
        header_text(headers, UNLIMITED_HEADER).is_some()
    }

    /// The header for [`Self::is_in_step`].
    pub fn in_step_header() -> Header {
        text_header(IN_STEP_HEADER, "rows")
    }

    /// Whether a truncation says that its refill is *in step*: the table has a key, its earlier events are not known to
    /// be wrong, and each row up to the end marker has the values of its place in the stream.
    ///
    /// A consumer may then apply the rows on top of its own, and delete the others at the end marker. One that takes the
    /// truncation instead must note itself that its table is partial, because the cuts do not say so.
    pub fn is_in_step(headers: &Headers) -> bool {
        header_text(headers, IN_STEP_HEADER).is_some()
    }

    /// The headers that give a record this mark.
    pub fn headers(self) -> Headers {
        match self {
            Self::Begin => vec![ResyncMark::Begin.header()].into(),
            // A consumer that knows no marks skips a record without a value only if it announces a schema.
            Self::End(limit) => {
                let no_columns = Schema::new(SchemaType::Struct);
                vec![announcement(&no_columns), ResyncMark::end(limit).header()].into()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::announcement::announced_schema;

    #[test]
    fn marks_round_trip_and_an_end_is_an_announcement() {
        let ends = [DeleteLimit::OnePercent, DeleteLimit::Rows(7), DeleteLimit::UNLIMITED].map(RefillMark::End);

        for mark in ends.into_iter().chain([RefillMark::Begin]) {
            assert_eq!(RefillMark::of(&mark.headers()), Some(mark));
            assert_eq!(announced_schema(&mark.headers()).is_some_and(|row| row.is_ok()), mark != RefillMark::Begin);
        }
    }
}
