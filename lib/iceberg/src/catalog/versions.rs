//! A table's numbered metadata files, `metadata/vN.metadata.json`, and `version-hint.text`.
//!
//! The highest number is the current version, and creating the next file is the commit. The hint is for other readers, and
//! never chooses a version here. There is no lock, so a frozen writer blocks nobody.
//!
//! Old versions are deleted, so a stalled writer may succeed in creating a file whose number was used before. Versions
//! are deleted in ascending order. So if the writer's base version still exists after the write, the number that it
//! used was new.
//!
//! A store bills a listing like a write. So a writer that knows the last version asks only for that file, the next one
//! and the hint.

use crate::{
    catalog_error::CatalogError,
    storage::{Directories, StorageError},
};
use bytes::Bytes;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

const HINT: &str = "version-hint.text";
const PLAIN: &str = ".metadata.json";
const COMPRESSED: &str = ".gz.metadata.json";
/// Java's former name of a compressed file.
const COMPRESSED_OLD: &str = ".metadata.json.gz";
/// Earlier versions that are always kept, for readers that have just read the hint.
const MIN_KEPT: usize = 10;
/// Limits each loop that races with other writers.
const MAX_ATTEMPTS: usize = 20;
/// For this long after a check, a commit needs no other. Its conditional write detects a newer version, but would
/// leave a metadata file in a table that was dropped meanwhile.
const CONFIRMED_FOR: Duration = Duration::from_secs(2);
/// So much of a file is compared to recognize it. It begins with the table's UUID and the time of its commit.
const COMPARED_BYTES: usize = 16 << 10;

/// The location of each version.
pub(super) type Listed = BTreeMap<u64, String>;

/// A metadata file.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub number: u64,
    pub location: String,
    pub content: Bytes,
    /// Set if this process has written it.
    pub seen: Option<Sighting>,
}

/// When a version was last known to be the newest.
#[derive(Clone, Debug)]
pub(super) struct Sighting {
    pub at: Instant,
    /// The versions that later commits have to delete.
    pub versions: Listed,
}

impl Sighting {
    pub(super) fn is_recent(&self) -> bool {
        self.at.elapsed() < CONFIRMED_FOR
    }
}

/// A committed version.
#[derive(Debug)]
pub(super) struct Appended {
    pub version: Version,
    /// The result of [`Versions::publish`].
    pub published: Result<Listed, StorageError>,
}

/// The metadata directory of one table.
pub(super) struct Versions<'a> {
    storage: &'a dyn Directories,
    directory: String,
}

fn number_of(name: &str) -> Option<u64> {
    let digits =
        [COMPRESSED, PLAIN, COMPRESSED_OLD].iter().find_map(|end| name.strip_prefix('v')?.strip_suffix(end))?;
    digits.parse::<u32>().ok().map(u64::from)
}

impl<'a> Versions<'a> {
    pub(super) fn new(storage: &'a dyn Directories, table_location: &str) -> Self {
        Self { storage, directory: format!("{table_location}/metadata") }
    }

    fn at(&self, name: &str) -> String {
        format!("{}/{name}", self.directory)
    }

    pub(super) fn list(&self) -> Result<Listed, StorageError> {
        let names = self.storage.list(&self.directory, "v")?.files;
        Ok(names.iter().filter_map(|name| Some((number_of(name)?, self.at(name)))).collect())
    }

    /// `None` if the table does not exist.
    pub(super) fn current(&self) -> Result<Option<Version>, CatalogError> {
        for _ in 0..MAX_ATTEMPTS {
            let Some((number, location)) = self.list()?.pop_last() else { return Ok(None) };
            if let Some(content) = self.read(&location)? {
                return Ok(Some(Version { number, location, content, seen: None }));
            }
        }
        Err(CatalogError::Unavailable(format!("the newest metadata file in {} can't be opened", self.directory)))
    }

    /// Whether `known` is certainly the newest version. If not, only a listing can tell.
    pub(super) fn is_newest(&self, known: &Version) -> Result<bool, StorageError> {
        // Java continues after a failed deletion, so `known` may have outlasted its successor. Only the hint shows that.
        match self.ends_at(known.number, known).and_then(|ends| Ok(ends && self.hint()? == Some(known.number))) {
            // A policy may deny the request for a missing file, and still allow the listing.
            Err(error) if !error.is_transient() => Ok(false),
            outcome => outcome,
        }
    }

    /// Whether no version has followed `number`. A successor is deleted only after `witness`, which is that version or an
    /// earlier one. So it is looked for first.
    fn ends_at(&self, number: u64, witness: &Version) -> Result<bool, StorageError> {
        for extension in [PLAIN, COMPRESSED] {
            match self.storage.size(&self.at(&format!("v{}{extension}", number + 1))) {
                Err(StorageError::NotFound { .. }) => {}
                outcome => return outcome.map(|_| false),
            }
        }

        let expected = &witness.content[..witness.content.len().min(COMPARED_BYTES)];
        match self.storage.read_range(&witness.location, 0..expected.len() as u64) {
            Err(StorageError::NotFound { .. }) => Ok(false),
            outcome => outcome.map(|found| found == expected),
        }
    }

    fn read(&self, location: &str) -> Result<Option<Bytes>, StorageError> {
        match self.storage.read(location) {
            Err(StorageError::NotFound { .. }) => Ok(None),
            other => other.map(Some),
        }
    }

    /// Creates and publishes the version after `base`. `None` means that another writer was first.
    pub(super) fn append(
        &self,
        base: Option<&Version>,
        content: Bytes,
        is_compressed: bool,
    ) -> Result<Option<Appended>, CatalogError> {
        let number = base.map_or(1, |base| base.number + 1);
        let location = self.at(&format!("v{number}{}", if is_compressed { COMPRESSED } else { PLAIN }));
        let unknown = |cause: &dyn std::fmt::Display| {
            CatalogError::Unknown(format!("{location} may have been committed: {cause}"))
        };
        let is_ours = match self.storage.write_if_absent(&location, content.clone()) {
            Ok(true) => true,
            // The S3 client retries, so the existing file may be from an attempt whose response was lost.
            Ok(false) => self.read(&location).map_err(|error| unknown(&error))?.is_some_and(|found| found == content),
            Err(error) if !error.is_transient() && self.read(&location) == Ok(None) => return Err(error.into()),
            Err(error) => return Err(unknown(&error)),
        };
        let version = Version { number, location: location.clone(), content, seen: None };

        // The check after the hint also shows whether the base still exists. A writer that may have stalled checks
        // first, so that it does not point readers to a number that was used before.
        let mut published = None;
        if let Some(base) = base
            && let Some(seen) = &base.seen
            && is_ours
            && seen.is_recent()
        {
            let hinted = self.write_hint(number);
            if hinted.is_ok() && self.ends_at(number, base) == Ok(true) {
                let mut versions = seen.versions.clone();
                versions.insert(number, location);
                return Ok(Some(Appended { version, published: Ok(versions) }));
            }
            published = Some(hinted.and_then(|()| self.publish(number)));
        }

        // If a stalled writer creates the first version again, that file is harmless: the next load returns the
        // highest version.
        if let Some(base) = base
            && self.read(&base.location).map_err(|error| unknown(&error))?.as_ref() != Some(&base.content)
        {
            return Err(unknown(&"the table has changed many times during the commit"));
        }
        if !is_ours {
            return Ok(None);
        }
        Ok(Some(Appended { version, published: published.unwrap_or_else(|| self.publish(number)) }))
    }

    /// Points the hint to the newest version, which is at least `number`. Returns the versions as last listed.
    ///
    /// DuckDB reads exactly the hinted version. Concurrent writers may overwrite the hint with an older number, so each
    /// lists the versions again after its write.
    fn publish(&self, mut number: u64) -> Result<Listed, StorageError> {
        let mut listed = Listed::default();
        for _ in 0..MAX_ATTEMPTS {
            self.write_hint(number)?;
            listed = self.list()?;
            match listed.last_key_value() {
                Some((newest, _)) if *newest > number => number = *newest,
                _ => break,
            }
        }
        Ok(listed)
    }

    fn hint(&self) -> Result<Option<u64>, StorageError> {
        let hint = self.read(&self.at(HINT))?.unwrap_or_default();
        Ok(str::from_utf8(&hint).ok().and_then(|text| text.trim().parse().ok()))
    }

    fn write_hint(&self, number: u64) -> Result<(), StorageError> {
        self.storage.replace(&self.at(HINT), number.to_string().into())
    }

    /// Completes the commit of a writer that was killed before it had synced the directory and written the hint.
    pub(super) fn repair_hint(&self, number: u64) -> Result<(), StorageError> {
        if self.hint()? == Some(number) { Ok(()) } else { self.publish(number).map(drop) }
    }

    /// Deletes old versions, and returns the others: the newest one, and at least `earlier` before it.
    pub(super) fn delete_old(&self, mut listed: Listed, earlier: usize) -> Result<Listed, StorageError> {
        while listed.len() > earlier.max(MIN_KEPT) + 1
            && let Some((_, location)) = listed.pop_first()
        {
            self.storage.delete(&location)?;
        }
        Ok(listed)
    }

    /// Deletes all versions and the hint. Returns whether the table existed.
    pub(super) fn delete_all(&self) -> Result<bool, StorageError> {
        let versions = self.list()?;
        versions.values().chain([&self.at(HINT)]).try_for_each(|location| self.storage.delete(location))?;
        Ok(!versions.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{LocalAccess, LocalStorage};
    use std::fs;

    fn just_seen(version: Version) -> Version {
        let versions = Listed::from([(version.number, version.location.clone())]);
        Version { seen: Some(Sighting { at: Instant::now(), versions }), ..version }
    }

    #[test]
    fn any_change_of_a_known_version_is_noticed_without_a_listing() {
        let changes = [("v3.metadata.json", Some("next")), ("v3.gz.metadata.json", Some("next"))];
        let hints = [Some("1"), Some("200"), None].map(|content| (HINT, content));
        let replacements = [Some("another table"), Some("short"), None].map(|content| ("v2.metadata.json", content));

        for (name, content) in changes.into_iter().chain(hints).chain(replacements) {
            let (home, storage) = (tempfile::tempdir().unwrap(), LocalStorage::new(LocalAccess::UNRESTRICTED));
            let versions = Versions::new(&storage, home.path().to_str().unwrap());
            let first = just_seen(versions.append(None, "first".into(), false).unwrap().unwrap().version);
            let second = versions.append(Some(&first), "second".into(), false).unwrap().unwrap();
            assert_eq!(second.published, versions.list());
            assert_eq!(versions.is_newest(&second.version), Ok(true));

            let path = home.path().join("metadata").join(name);
            content.map_or_else(|| fs::remove_file(&path), |content| fs::write(&path, content)).unwrap();
            assert_eq!(versions.is_newest(&second.version), Ok(false), "{name}: {content:?}");
        }
    }

    #[test]
    fn javas_file_names_are_recognized() {
        let names = ["v1.metadata.json", "v20.gz.metadata.json", "v3.metadata.json.gz", HINT, "v.metadata.json"];
        assert_eq!(names.map(number_of), [Some(1), Some(20), Some(3), None, None]);
    }

    #[test]
    fn a_stalled_writer_never_commits_under_a_deleted_number() {
        let (home, storage) = (tempfile::tempdir().unwrap(), LocalStorage::new(LocalAccess::UNRESTRICTED));
        let versions = Versions::new(&storage, home.path().to_str().unwrap());
        let first = versions.append(None, "first".into(), false).unwrap().unwrap().version;
        let mut latest = first.clone();
        for round in 2..=20 {
            latest = versions.append(Some(&latest), format!("{round}").into(), false).unwrap().unwrap().version;
            if round == 5 {
                assert!(versions.append(Some(&first), "late".into(), false).unwrap().is_none());
            }
            versions.delete_old(versions.publish(latest.number).unwrap(), 0).unwrap();
        }
        assert_eq!(versions.list().unwrap().into_keys().collect::<Vec<_>>(), (10..=20).collect::<Vec<_>>());
        assert!(matches!(versions.append(Some(&first), "late".into(), false), Err(CatalogError::Unknown(_))));
        assert_eq!(versions.current().unwrap().unwrap().content, "20");

        // Even if the other commits took no time, the base is missing.
        let seen = just_seen(first);
        assert!(matches!(versions.append(Some(&seen), "late".into(), false), Err(CatalogError::Unknown(_))));
        assert_eq!(fs::read_to_string(home.path().join("metadata").join(HINT)).unwrap(), "20");

        versions.publish(3).unwrap();
        assert_eq!(fs::read_to_string(home.path().join("metadata").join(HINT)).unwrap(), "20");
    }
}
