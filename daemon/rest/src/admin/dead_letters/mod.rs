//! Operations on dead letter queues: listing failed records with their errors, and resending each at most once.
//!
//! A resend has three steps: a mark in a compacted topic claims the record ([`marks`]), the record is written, and the
//! mark is finalized. The resent record carries its queue position in a header, so after a crash between the steps the
//! target topic shows whether it arrived.

mod key_index;
mod list;
mod marks;
mod marks_log;
mod record;
mod resend;
mod snapshot_offer;
mod superseded;
mod unsent;

pub(crate) use list::DeadLetterQuery;
pub use list::{DeadLetterQueues, DeadLetters};
pub(super) use marks_log::MarksTopic;
pub use record::Origin;
pub(super) use record::SENT_FROM;
pub use resend::Resend;
pub(crate) use resend::{Choice, RecordEdit, ResendRequest, Resender};
pub use snapshot_offer::SnapshotOffer;
pub(crate) use superseded::{CdcSource, KeyOrder};
pub use unsent::UnsentCounts;
pub(crate) use unsent::queue_of;
