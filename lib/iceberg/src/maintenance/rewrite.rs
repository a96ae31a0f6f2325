//! Rewrites the files of a plan, and commits them together with the deletes that arrived meanwhile.

use super::{merge::Merged, plan::Plan, step::Step};
use crate::{Change, DataFile, Error, LiveFile, Result, Snapshot, catalog::CatalogError, new_snapshot_id, parallel};
use std::collections::HashMap;

const ATTEMPTS: usize = 3;
/// Merges of at most this many stored bytes mostly wait for the store, so several run at a time.
const SMALL_MERGE_BYTES: u64 = 256 << 10;
const SMALL_MERGES_AT_A_TIME: usize = 8;

/// A plan and the files that were written for it.
struct Rewrite {
    plan: Plan,
    /// The sequence number of the snapshot that was read, and the table's format version at that time.
    base: (i64, u8),
    merged: Vec<Merged>,
    /// The merged delete files.
    deletes: Vec<DataFile>,
    /// The delete files of the current attempt, for rows of the new data files.
    late_deletes: Vec<DataFile>,
    may_be_committed: bool,
}

impl Rewrite {
    fn files(&self) -> Vec<DataFile> {
        let data = self.merged.iter().filter_map(|merged| merged.output.as_ref());
        data.chain(&self.deletes).chain(&self.late_deletes).cloned().collect()
    }
}

impl Step<'_> {
    pub(super) fn rewrite(&mut self) -> Result<()> {
        let (table, options) = (&*self.table, self.options);
        let Some(head) = table.metadata.head(options.branch) else { return Ok(()) };
        let (live, merges_deletes) = (table.live_files(options.branch)?, !table.metadata.is_version_3());
        let plan = match options.erasure {
            Some(erasure) => {
                // The ids of metadata columns, such as those of row lineage, are above all assigned ones.
                let schema = table.metadata.schema()?;
                let is_dropped = |id| id <= table.metadata.last_column_id && schema.field(id).is_none();
                Plan::erasing(&live, is_dropped, erasure.last_sequence_number, options.max_rewrite_bytes)
            }
            None => {
                let deleted_percent = table.properties().deleted_percent()?;
                Plan::new(&live, options.max_rewrite_bytes, table.target_file_bytes(), deleted_percent, merges_deletes)
            }
        };
        if plan.replaced(&live).is_empty() {
            return Ok(());
        }
        drop(live);
        let mut rewrite = Rewrite {
            plan,
            base: (head.sequence_number, table.metadata.format_version),
            merged: Vec::new(),
            deletes: Vec::new(),
            late_deletes: Vec::new(),
            may_be_committed: false,
        };
        let outcome = self.write_files(&mut rewrite).and_then(|()| self.commit_rewrite(&mut rewrite));
        if !rewrite.may_be_committed {
            self.table.delete_files(&rewrite.files());

            // The caller would take an abandoned erasure for a complete one.
            if outcome.is_ok() && options.erasure.is_some() {
                return Err(Error::Conflict("another commit has changed the files that were rewritten".to_owned()));
            }
        }
        outcome
    }

    fn write_files(&self, rewrite: &mut Rewrite) -> Result<()> {
        let (table, cancelled) = (&*self.table, self.options.cancelled);
        let check_cancelled = || if cancelled() { Err(Error::Cancelled) } else { Ok(()) };
        let stored_bytes = |group: &[LiveFile]| group.iter().map(|it| it.file.size_bytes).fold(0, u64::saturating_add);
        let (small, large): (Vec<_>, Vec<_>) =
            rewrite.plan.data.iter().partition(|group| stored_bytes(group) <= SMALL_MERGE_BYTES);
        for (groups, width) in [(small, SMALL_MERGES_AT_A_TIME), (large, 1)] {
            let (merged, outcome) = parallel::run(groups, width, |group| Merged::write(table, group, &check_cancelled));
            rewrite.merged.extend(merged);
            outcome?;
        }
        for file in &rewrite.plan.deletes {
            self.check_cancelled()?;
            let positions = self.table.deleted_positions(file)?;
            if !positions.is_empty() {
                rewrite.deletes.push(self.table.write_position_deletes(&file.file, &positions)?);
            }
        }
        Ok(())
    }

    fn commit_rewrite(&mut self, rewrite: &mut Rewrite) -> Result<()> {
        let (options, snapshot_id) = (self.options, new_snapshot_id());
        let _turn = self.take_turn()?;
        for _ in 0..ATTEMPTS {
            self.check_cancelled()?;
            let live = self.table.live_files(options.branch)?;
            let replaced = rewrite.plan.replaced(&live);
            if replaced.is_empty() || !self.catch_up(rewrite, &live.data)? {
                break;
            }
            let change =
                Change { snapshot_id, added: rewrite.files(), summary: options.summary.clone(), ..Change::default() };
            let staged = match self.table.stage_replacing(options.branch, &change, &replaced, options.now_ms) {
                Err(Error::Conflict(_)) => break,
                staged => staged?,
            };
            match self.commit(&staged.commit) {
                Ok(refreshed) => {
                    rewrite.may_be_committed = true;
                    self.done.rewritten_data_files = rewrite.plan.data.iter().map(Vec::len).sum();
                    self.done.rewritten_delete_files = replaced.len() - self.done.rewritten_data_files;
                    return refreshed;
                }
                Err(unknown @ CatalogError::Unknown(_)) => {
                    rewrite.may_be_committed = true;
                    return Err(unknown.into());
                }
                Err(CatalogError::Conflict(_)) => {
                    // The commit may have succeeded: if a proxy resends the request, it conflicts with itself.
                    rewrite.may_be_committed = true;
                    self.reload()?;
                    if self.table.metadata.snapshot(snapshot_id).is_some() {
                        break;
                    }
                    rewrite.may_be_committed = false;
                    self.table.discard(staged);
                }
                Err(rejected) => {
                    self.table.discard(staged);
                    return Err(rejected.into());
                }
            }
        }
        Ok(())
    }

    /// Writes delete files for the rewritten rows that later commits have deleted. Without them, a rewrite that takes
    /// longer than the commit interval would never succeed under updates.
    ///
    /// Returns `false` if the rewrite is no longer valid, because a commit has changed its inputs in another way, or
    /// has changed the caller's summary entries or the format version.
    fn catch_up(&self, rewrite: &mut Rewrite, live: &[LiveFile]) -> Result<bool> {
        let (table, options) = (&*self.table, self.options);
        table.delete_files(&std::mem::take(&mut rewrite.late_deletes));
        let contradicts = |snapshot: &Snapshot| {
            options.summary.iter().any(|(key, value)| snapshot.summary.get(key).is_some_and(|other| other != value))
        };
        let (sequence_number, format_version) = rewrite.base;
        let mut later = table.metadata.ancestors(options.branch).take_while(|it| it.sequence_number > sequence_number);
        if table.metadata.format_version != format_version || later.any(contradicts) {
            return Ok(false);
        }
        let by_path: HashMap<&str, &LiveFile> = live.iter().map(|file| (file.file.path.as_str(), file)).collect();
        // The table's other writers wait meanwhile, so the requests are concurrent.
        let late = parallel::try_map(&rewrite.merged, parallel::REQUESTS, |merged| {
            merged.late_deletes(table, |path| by_path.get(path).copied())
        })?;
        let Some(late) = late.into_iter().collect::<Option<Vec<_>>>() else { return Ok(false) };
        let outputs =
            rewrite.merged.iter().zip(late).filter_map(|(merged, late)| Some((merged.output.as_ref()?, late)));
        let (written, outcome) =
            parallel::run(outputs.filter(|(_, late)| !late.is_empty()), parallel::REQUESTS, |(output, late)| {
                table.write_position_deletes(output, &late)
            });
        rewrite.late_deletes = written;
        outcome.map(|()| true)
    }
}
