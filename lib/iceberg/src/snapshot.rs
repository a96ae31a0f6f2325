//! Builds a snapshot: its manifests, its manifest list and the commit that adds it.

use crate::{
    Change, Commit, Content, DataFile, Error, MAIN_BRANCH, RefKind, Result, Snapshot, SnapshotRef, Table, TableUpdate,
    manifest::{Entry, Manifest, ManifestWriter, Status, encode_list},
    summary, tiers,
};
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

/// Manifests are merged freely up to this many entries.
const SMALL_MANIFEST_ENTRIES: u64 = 64;

/// A snapshot whose files are written, and that is not committed yet.
#[derive(Debug)]
pub struct Staged {
    /// What to send to the catalog.
    pub commit: Commit,
    written: Vec<String>,
}

/// The manifests and new files of one partition spec and kind of content.
#[derive(Default)]
struct Group {
    added: Vec<Entry>,
    /// Manifests with a file that is removed.
    affected: Vec<Manifest>,
    unaffected: Vec<Manifest>,
}

impl Table {
    /// Prepares one attempt to commit `change` on top of the current metadata.
    ///
    /// Returns [`Error::Conflict`] if a position delete refers to a data file that is no longer live.
    pub fn stage(&self, branch: &str, change: &Change, now_ms: i64) -> Result<Staged> {
        self.stage_replacing(branch, change, &HashSet::new(), now_ms)
    }

    /// Deletes the manifests of a commit that was certainly not applied. Its data and delete files remain.
    pub fn discard(&self, staged: Staged) {
        self.delete_locations(staged.written.iter().map(String::as_str));
    }

    /// Stages a snapshot that removes the `replaced` files, which must be live. If there are any, the snapshot is a
    /// rewrite, which declares that the table's rows are unchanged.
    pub(crate) fn stage_replacing(
        &self,
        branch: &str,
        change: &Change,
        replaced: &HashSet<String>,
        now_ms: i64,
    ) -> Result<Staged> {
        let metadata = &*self.metadata;
        let reference = metadata.refs.get(branch).cloned().unwrap_or_default();
        if reference.kind == RefKind::Tag {
            return Err(Error::Invalid(format!("{branch:?} is a tag, which cannot be committed to; choose a branch")));
        }
        let parent = self.base(branch)?;
        let mut snapshot = Snapshot {
            snapshot_id: change.snapshot_id,
            parent_snapshot_id: parent.map(|parent| parent.snapshot_id),
            sequence_number: metadata.last_sequence_number.saturating_add(1),
            // Java rejects a snapshot log that runs backwards.
            timestamp_ms: now_ms.max(parent.map_or(0, |parent| parent.timestamp_ms)),
            schema_id: Some(metadata.current_schema_id),
            ..Snapshot::default()
        };
        let manifests = self.manifests().of_head(parent)?;
        self.check_targets(change, &manifests)?;
        let is_removed = |file: &DataFile| change.remove_all || replaced.contains(&file.path);
        let (mut groups, mut removed) = (BTreeMap::<(bool, i32), Group>::new(), Vec::new());
        for manifest in manifests {
            let before = removed.len();
            if change.remove_all || !replaced.is_empty() {
                let entries = self.manifests().entries(&manifest)?;
                removed.extend(
                    entries.iter().filter(|it| it.is_live() && is_removed(&it.file)).map(|it| Arc::clone(&it.file)),
                );
            }
            let group = groups.entry((manifest.has_deletes, manifest.spec_id)).or_default();
            if removed.len() > before { &mut group.affected } else { &mut group.unaffected }.push(manifest);
        }
        if !replaced.is_empty() && removed.len() != replaced.len() {
            return Err(Error::Conflict("a rewritten file is no longer in the table".to_owned()));
        }
        for file in &change.added {
            groups.entry((file.content != Content::Data, file.spec_id)).or_default().added.push(Entry {
                status: Status::Added,
                snapshot_id: snapshot.snapshot_id,
                sequence_number: snapshot.sequence_number,
                file_sequence_number: Some(snapshot.sequence_number),
                file: Arc::new(file.clone()),
            });
        }
        snapshot.summary = summary::of(change, &removed, !replaced.is_empty(), parent);

        // A new branch also requires that the main branch has not moved. Otherwise the snapshot that it starts from
        // could expire, and its files be deleted.
        let source = (branch != MAIN_BRANCH && metadata.head_id(branch).is_none()).then_some(MAIN_BRANCH);
        let mut staged =
            Staged { commit: Commit::on(metadata, [branch].into_iter().chain(source)), written: Vec::new() };
        match self.write_manifests(groups, &snapshot, &is_removed, &mut staged.written) {
            Ok(list) => snapshot.manifest_list = Some(list),
            Err(error) => {
                self.discard(staged);
                return Err(error);
            }
        }
        let reference = SnapshotRef { snapshot_id: snapshot.snapshot_id, ..reference };
        staged.commit.updates = vec![
            TableUpdate::AddSnapshot { snapshot },
            TableUpdate::SetSnapshotRef { ref_name: branch.to_owned(), reference },
        ];
        staged.commit = staged.commit.with_properties(change.set_properties.clone(), change.remove_properties.clone());
        Ok(staged)
    }

    /// Checks that the position deletes refer to live data files. A delete for a file that compaction has replaced
    /// would be lost, and its row would reappear.
    fn check_targets(&self, change: &Change, manifests: &[Manifest]) -> Result<()> {
        let mut targets: HashSet<&str> = change.added.iter().filter_map(DataFile::only_target).collect();
        for file in &change.added {
            targets.remove(file.path.as_str());
        }
        for manifest in manifests.iter().filter(|manifest| !manifest.has_deletes && !change.remove_all) {
            if targets.is_empty() {
                break;
            }
            for entry in self.manifests().entries(manifest)?.iter().filter(|entry| entry.is_live()) {
                targets.remove(entry.file.path.as_str());
            }
        }
        match targets.iter().next() {
            Some(path) => {
                Err(Error::Conflict(format!("rows are to be deleted from {path}, which is no longer in the table")))
            }
            None => Ok(()),
        }
    }

    /// Writes the changed manifests and the list, and returns the list's location.
    fn write_manifests(
        &self,
        groups: BTreeMap<(bool, i32), Group>,
        snapshot: &Snapshot,
        is_removed: &dyn Fn(&DataFile) -> bool,
        written: &mut Vec<String>,
    ) -> Result<String> {
        let (target_bytes, mut list) = (self.properties().manifest_bytes()?, Vec::new());
        for ((has_deletes, spec_id), mut group) in groups {
            if !group.added.is_empty() || !group.affected.is_empty() {
                self.choose_merges(&mut group)?;
                let mut entries = group.added;
                for manifest in &group.affected {
                    entries.extend(self.manifests().entries(manifest)?.iter().filter(|entry| entry.is_live()).map(
                        |entry| {
                            if is_removed(&entry.file) {
                                Entry { status: Status::Deleted, snapshot_id: snapshot.snapshot_id, ..entry.clone() }
                            } else {
                                Entry { status: Status::Existing, ..entry.clone() }
                            }
                        },
                    ));
                }
                let (mut writer, count) = (ManifestWriter::new(&self.metadata, spec_id, has_deletes)?, entries.len());
                for (index, entry) in entries.into_iter().enumerate() {
                    writer.add(entry)?;
                    if writer.bytes() >= target_bytes || index + 1 == count {
                        let (manifest, entries, content) =
                            writer.finish(self.new_location("metadata", "", "-m0.avro"), snapshot)?;
                        self.storage.write(&manifest.path, content)?;
                        self.cache.remember_entries(&manifest.path, entries.into());
                        written.push(manifest.path.clone());
                        list.push(manifest);
                    }
                }
            }
            list.append(&mut group.unaffected);
        }
        let location = self.new_location("metadata", &format!("snap-{}-", snapshot.snapshot_id), ".avro");
        self.storage.write(&location, encode_list(snapshot, &list)?)?;
        self.cache.remember_list(&location, list.into());
        written.push(location.clone());
        Ok(location)
    }

    /// Adds small manifests to the set that is rewritten anyway, so that merging them needs no additional file.
    fn choose_merges(&self, group: &mut Group) -> Result<()> {
        if (group.unaffected.len() as u64 + 1) < self.properties().manifests_to_merge()? {
            return Ok(());
        }
        // Entries compress to about a quarter, so a manifest above an eighth of the limit is more than half full.
        let small_bytes = self.properties().manifest_bytes()? as u64 / 8;
        let is_small = |manifest: &Manifest| manifest.length < small_bytes && manifest.key_metadata.is_none();
        group.unaffected.sort_by_key(|manifest| (!is_small(manifest), manifest.live_files()));
        let start = group.added.len() as u64 + group.affected.iter().map(Manifest::live_files).sum::<u64>();
        let sizes = group.unaffected.iter().take_while(|manifest| is_small(manifest)).map(Manifest::live_files);
        let count = tiers::mergeable(sizes.take(500), start, SMALL_MANIFEST_ENTRIES, 20_000);
        group.affected.extend(group.unaffected.drain(..count));
        Ok(())
    }
}
