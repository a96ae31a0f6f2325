//! What a source with a preset tells its sinks through a table's topic (ADR 17 and 26). All of it is a stored format.
//!
//! | Preset | What its records carry |
//! |---|---|
//! | `mirror` | Each row schema has a [`Description`] of the table. An [`announcement()`] brings a new schema when no row does, and [`ResyncMark`] marks the records that replace all rows. |
//! | `changes` | A [`TableAnnouncement`] describes the table whenever that changes. A [`RefillMark`] frames the records that readers must not see in part. |
//! | `table` | [`keyed_rows`] names the key and the owner of each row. |

mod announcement;
mod column_schema;
mod constants;
mod declared;
mod delete_limit;
mod description;
mod descriptions;
mod distinct_rows;
mod earlier_events;
mod event;
mod headers;
mod hold_end;
pub mod indexes;
pub mod keyed_rows;
mod open_refill;
mod refill;
mod resync;
mod table_announcement;

pub use announcement::{ANNOUNCEMENT_HEADER, StoredSchema, announced_schema, announcement, is_announcement};
pub use column_schema::{ELEMENTS_TEXT_OF, EVENT_FIELD_NAME, TEXT_OF, event_field_name};
pub use constants::Constants;
pub use declared::{DeclaredType, Family, Partition};
pub use delete_limit::{DeleteLimit, TooManyDeletes};
pub use description::{ColumnDescription, Description, MaskKind, counterpart};
pub use descriptions::{Descriptions, OUTDATED_KEY, ReportDescriptions, StoredColumn, StoredDescription};
pub use distinct_rows::DistinctRows;
pub use earlier_events::{Conversion, EarlierEvents, PastStart};
pub use event::{is_repair, is_snapshot, operation};
pub use headers::{header_text, text_header};
pub use hold_end::HoldEnd;
pub use open_refill::OpenRefill;
pub use refill::{RefillMark, TakesRefillEnds};
pub use resync::ResyncMark;
pub use table_announcement::{TableAnnouncement, TakesAnnouncements};

/// The tables in which a JDBC sink keeps its state.
pub const JDBC_STATE_TABLES: [&str; 4] = ["connect_offsets", "levada_tables", "levada_position", "levada_consistency"];
