//! What the progress of a table's read allows its announcements to say.

/// How far a source has read a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reading {
    /// Its rows were sent, and no read is pending.
    Done,
    /// The configuration leaves it out of all snapshots.
    Never,
    /// Its rows are sent again beside the stream, without a truncation.
    Resend,
    /// A read of all its rows has yet to begin.
    Awaited,
    /// Readers have no previous table to keep: this is its first read, or its truncation has taken effect.
    First,
    /// It is between the marks of a refill.
    Refill,
}

impl Reading {
    pub(super) fn allows_begin(self) -> bool {
        !matches!(self, Self::First | Self::Refill)
    }

    /// The rows of a running read may have former columns, and an awaited read announces the table by itself.
    pub(super) fn allows_findings(self) -> bool {
        matches!(self, Self::Done | Self::Never | Self::Resend)
    }

    pub(super) fn allows_end(self) -> bool {
        matches!(self, Self::Done | Self::Never)
    }
}
