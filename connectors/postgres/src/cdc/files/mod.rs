//! The files that a reader uses: the signal file, and the spill files of large transactions.

mod signals;
mod spill;

pub(crate) use signals::SignalFile;
pub(crate) use spill::SpillFiles;
