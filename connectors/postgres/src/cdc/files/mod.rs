//! The files that a reader uses: the signal file, and the spill files of large transactions.

mod spill;

pub(crate) use crate::signal::SignalFile;
pub(crate) use spill::SpillFiles;
