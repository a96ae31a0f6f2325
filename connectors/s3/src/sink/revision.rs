//! Names the revisions of a target record in a bucket whose retention policy forbids replacing it. Pure.
//!
//! The numbers count down, so that the first page of a listing has the latest revision.

use levada_clouds::Cloud;

/// The object that holds a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Revision(u32);

impl Revision {
    /// The object with the record's own name, which is the only one in other buckets.
    pub(super) const ORIGINAL: Self = Self(u32::MAX);

    /// Whether a record can have later revisions. S3 locks only the versions of an object, so it can always be replaced.
    pub(super) fn may_exist_in(cloud: Cloud) -> bool {
        cloud != Cloud::S3
    }

    /// What the keys of a record's later revisions begin with.
    pub(super) fn prefix(name: &str) -> String {
        format!("{name}.revision-")
    }

    pub(super) fn of_key(name: &str, key: &str) -> Option<Self> {
        key.strip_prefix(&Self::prefix(name))?.parse().ok().map(Self)
    }

    pub(super) fn key(self, name: &str) -> String {
        if self == Self::ORIGINAL { name.to_owned() } else { format!("{}{:010}", Self::prefix(name), self.0) }
    }

    pub(super) fn next(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}
