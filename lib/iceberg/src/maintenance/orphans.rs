//! Deletes the files that this crate wrote for a table and that no snapshot references, as after a crash.
//!
//! No commit may add such a file afterwards. Usually its age ensures that. An erasure cannot wait so long, and first
//! commits a fence: an empty snapshot that fails the commits in flight, and a property that later ones check.

use super::step::Step;
use crate::{
    Change, Error, Result,
    catalog::CatalogError,
    file_name::{self, MAX_COMMIT_AGE_MS, MIN_ORPHAN_AGE_MS},
    new_snapshot_id,
    properties::{ORPHAN_FENCE, Properties},
};
use std::collections::{BTreeMap, HashMap, HashSet};

/// The files that may be orphans.
#[derive(Default)]
struct Candidates {
    /// Their locations by their unique names, because a location can be spelled in several ways.
    files: HashMap<String, String>,
    /// The snapshots and manifests whose files are already excluded.
    seen_snapshots: HashSet<i64>,
    seen_manifests: HashSet<String>,
}

impl Step<'_> {
    /// Files of other writers and other tables are never candidates. If any manifest cannot be read, nothing is deleted.
    pub(super) fn remove_orphans(&mut self) -> Result<()> {
        if !Properties(&self.table.metadata.properties).retention()?.enabled {
            return Ok(());
        }
        let Some(before_ms) = self.orphan_cutoff_ms() else { return Ok(()) };

        self.delete_orphans(before_ms)?;

        // A failed listing must not hide a failed deletion, which is worse.
        if self.options.erasure.is_some() && self.failed_deletion.is_none() {
            self.abort_uploads(before_ms)?;
        }
        Ok(())
    }

    fn delete_orphans(&mut self, before_ms: i64) -> Result<()> {
        let mut candidates = self.files_before(before_ms)?;
        if candidates.files.is_empty() {
            return Ok(());
        }
        self.reload()?;
        self.exclude_referenced(&mut candidates)?;

        if self.options.erasure.is_some() && !candidates.files.is_empty() {
            self.fence(&mut candidates)?;
        }
        self.done.orphan_files = self.delete(candidates.files.into_values().collect());
        Ok(())
    }

    /// An aborted upload never becomes a file, so this needs no fence.
    fn abort_uploads(&self, before_ms: i64) -> Result<()> {
        let (metadata, storage) = (&self.table.metadata, &self.table.storage);
        let directory = self.table.properties().directory(&metadata.location, "data");

        for upload in storage.abandoned_uploads(&directory).map_err(Error::Unlisted)? {
            self.check_cancelled()?;
            if file_name::created_ms(&upload.key, &metadata.table_uuid).is_some_and(|at_ms| at_ms < before_ms) {
                storage.abort_upload(&directory, &upload)?;
            }
        }
        Ok(())
    }

    /// Only files from before this time are candidates. `None` leaves them to a later search.
    fn orphan_cutoff_ms(&self) -> Option<i64> {
        let metadata = &self.table.metadata;
        if let Some(erasure) = self.options.erasure {
            // Nothing was deleted before the first commit, and a fence must not take that commit's place.
            return metadata.head(self.options.branch).map(|_| erasure.superseded_before_ms);
        }

        // A table whose first snapshot is recent is not worth two listings.
        let now_ms = self.options.now_ms;
        let first = metadata.snapshots.iter().find(|snapshot| snapshot.sequence_number == 1);
        let is_new = first.is_some_and(|first| now_ms.saturating_sub(first.timestamp_ms) < MAX_COMMIT_AGE_MS);
        (!is_new).then_some(now_ms.saturating_sub(MIN_ORPHAN_AGE_MS))
    }

    fn files_before(&self, before_ms: i64) -> Result<Candidates> {
        let metadata = &self.table.metadata;
        let mut candidates = Candidates::default();

        for kind in ["data", "metadata"] {
            let directory = self.table.properties().directory(&metadata.location, kind);
            for name in self.table.storage.file_names(&directory).map_err(Error::Unlisted)? {
                if file_name::created_ms(&name, &metadata.table_uuid).is_some_and(|at_ms| at_ms < before_ms) {
                    let location = format!("{directory}/{name}");
                    candidates.files.insert(name, location);
                }
            }
        }
        Ok(candidates)
    }

    fn exclude_referenced(&self, candidates: &mut Candidates) -> Result<()> {
        let Candidates { files, seen_snapshots, seen_manifests } = candidates;
        let manifests = self.table.manifests();
        let mut keep = |location: &str| drop(files.remove(file_name::of(location)));

        for snapshot in self.table.metadata.snapshots.iter().filter(|it| seen_snapshots.insert(it.snapshot_id)) {
            self.check_cancelled()?;
            snapshot.manifest_list.as_deref().into_iter().for_each(&mut keep);
            for manifest in manifests.read_list(snapshot)?.iter().filter(|it| seen_manifests.insert(it.path.clone())) {
                self.check_cancelled()?;
                keep(&manifest.path);
                for entry in manifests.read_entries(manifest)?.iter().filter(|entry| entry.is_live()) {
                    keep(&entry.file.path);
                }
            }
        }
        Ok(())
    }

    /// After its success, no commit has added or can add one of the remaining candidates.
    fn fence(&mut self, candidates: &mut Candidates) -> Result<()> {
        // The files may be those of a slow commit of this process, which would be fenced at each attempt.
        let turn = self.take_turn()?;
        if turn.is_none() && self.options.turn.is_some() {
            return Err(Error::Conflict("a long commit has delayed the search for orphan files".to_owned()));
        }
        self.exclude_referenced(candidates)?;

        let metadata = &self.table.metadata;
        let times = candidates.files.keys().filter_map(|name| file_name::created_ms(name, &metadata.table_uuid));
        let Some(newest_ms) = times.max() else { return Ok(()) };
        let fence_ms = Properties(&metadata.properties).orphan_fence_ms()?.max(newest_ms);

        // Without the permission, each attempt would add another snapshot.
        self.table.storage.check_deletion(&self.table.properties().directory(&metadata.location, "data"))?;

        let change = Change {
            snapshot_id: new_snapshot_id(),
            set_properties: BTreeMap::from([(ORPHAN_FENCE.to_owned(), fence_ms.to_string())]),
            ..Change::default()
        };
        let staged = self.table.stage(self.options.branch, &change, self.commit_ms())?;
        match self.commit(&staged.commit) {
            Ok(refreshed) => refreshed,
            // The commit may have succeeded: if a proxy resends the request, it conflicts with itself.
            Err(error @ (CatalogError::Unknown(_) | CatalogError::Conflict(_))) => Err(error.into()),
            Err(rejected) => {
                self.table.discard(staged);
                Err(rejected.into())
            }
        }
    }
}
