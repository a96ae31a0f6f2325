//! The first step of a reader, which its start decides and its state follows.

use crate::lsn::Lsn;

/// What a reader does first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StartPlan {
    /// Read the tables.
    Snapshot {
        /// Drop the slot, if it exists, and create a new one.
        recreate_slot: bool,
        /// Resume an interrupted snapshot.
        keep_progress: bool,
        /// Stream afterwards.
        stream: bool,
    },
    /// Stream from the stored position.
    Resume,
    /// Stream from the slot's position, and create the slot if necessary. No offset is stored.
    StreamFromSlot,
    /// Stream from the end of a gap, because the user accepts the loss.
    SkipGap {
        /// Where the stream starts; `None` if a new slot has to be created.
        to: Option<Lsn>,
        /// Describes what is skipped.
        warning: String,
    },
    /// All configured work is done.
    Nothing,
}
