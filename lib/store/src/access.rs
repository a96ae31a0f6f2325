//! Finds out which permissions a route lacks, by trying its operations.

use crate::{
    error::{Error, ErrorKind, Permission, Result},
    interface::Store,
    objects::{NextPage, WriteOptions},
    runtime::Observer,
};

/// No object has this name. It has no dot segment, which some stores reject.
const PROBE: &str = ".levada-check";

/// What a connector does below its prefix.
#[derive(Clone, Copy, Debug)]
pub enum Access<'a> {
    /// It lists the objects. This is enough to show that the bucket exists and accepts the credentials.
    List,
    /// It also reads them.
    Read,
    /// It also writes objects with these options.
    Write(&'a WriteOptions),
    /// It also deletes them.
    Delete(&'a WriteOptions),
}

impl Access<'_> {
    /// Tries the operations below `prefix`, and returns an error for each one that is denied or meets an outage. If the
    /// listing fails without a denial, that is the only error.
    ///
    /// No object is created or changed, because a bucket may notify a loader of each one.
    pub fn check(self, store: &dyn Store, observer: &dyn Observer, prefix: &str) -> Vec<Error> {
        let probe = format!("{prefix}{PROBE}");
        let listed = store.list(observer, &probe, &NextPage::After(String::new())).map(drop);
        let may_list = match listed {
            Err(error) if !is_denial(&error) => return vec![error],
            _ => listed.is_ok(),
        };
        let mut outcomes = vec![listed];

        // Without the permission to list, S3 denies the read of a missing object to everyone.
        if may_list && !matches!(self, Self::List) {
            outcomes.push(try_reading(store, observer, prefix, &probe));
        }
        if let Self::Write(options) | Self::Delete(options) = self {
            outcomes.push(store.try_writing(observer, &probe, options));
        }
        if matches!(self, Self::Delete(_)) {
            outcomes.push(try_deleting(store, observer, prefix));
        }

        let errors = outcomes.into_iter().filter_map(Result::err);
        errors.filter(|error| is_denial(error) || error.is_transient()).collect()
    }
}

/// Deletes an object below `prefix` that does not exist.
pub fn try_deleting(store: &dyn Store, observer: &dyn Observer, prefix: &str) -> Result<()> {
    store.delete(observer, &format!("{prefix}{PROBE}"))
}

fn is_denial(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Denied(_))
}

fn try_reading(store: &dyn Store, observer: &dyn Observer, prefix: &str, probe: &str) -> Result<()> {
    match store.read(observer, probe, 0..1) {
        // A policy that limits listings to the prefix can also hide that an object is missing.
        Err(error) if error.kind() == ErrorKind::Denied(Permission::Read) => {
            let listing = store.list(observer, prefix, &NextPage::After(String::new()))?;
            let existing = listing.objects.first().ok_or(error)?;
            store.head(observer, &existing.key).map(drop)
        }
        other => other.map(drop),
    }
}
