//! Detects that a plugin's files have changed.

use levada_env::FileIdentity;
use serde::{Deserialize, Serialize};
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    io,
    path::PathBuf,
};

/// Changes when one of a plugin's files is written or replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Revision(u64);

impl Revision {
    pub(super) fn of(files: &[PathBuf]) -> io::Result<Self> {
        files.iter().try_fold(Self::default(), |revision, file| {
            // The device number is omitted, because it may change when the machine restarts.
            let FileIdentity { inode, len, changed_ns, .. } = FileIdentity::of(file)?;
            Ok(revision.with((file, inode, len, changed_ns)))
        })
    }

    /// Combines this revision with `more`, so that the result changes when either does.
    pub(super) fn with(self, more: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        (self, more).hash(&mut hasher);
        Self(hasher.finish())
    }
}
