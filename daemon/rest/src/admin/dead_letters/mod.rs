//! Dead letter queues as people work on them: what failed and why, and records sent again, each once.
//!
//! A letter is sent again in three steps. [`marks`] says in a compacted topic that it is being sent, the record is written, and the
//! mark becomes final. After a crash between the steps the target topic tells whether the record arrived: it carries the letter's place
//! in a header.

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
pub use resend::Resend;
pub(crate) use resend::{Choice, LetterChange, ResendRequest, Resender};
pub use snapshot_offer::SnapshotOffer;
pub(crate) use superseded::{CdcSource, KeyOrder};
pub use unsent::UnsentCounts;
pub(crate) use unsent::queue_of;
