//! Rewrites the files of a plan, and commits them together with the deletes that arrived meanwhile.

use super::{
    DeletedShare,
    merge::Merged,
    plan::Plan,
    step::{Maintenance, Step},
};
use crate::{
    Change, DataFile, Error, LiveFile, LiveFiles, Result, Snapshot, Table, catalog::CatalogError, new_snapshot_id,
    parallel,
};
use std::{collections::HashMap, time::Duration};

const ATTEMPTS: usize = 3;
/// Merges of at most this many stored bytes mostly wait for the store, so several run at a time.
const SMALL_MERGE_BYTES: u64 = 256 << 10;
const SMALL_MERGES_AT_A_TIME: usize = 8;
/// Of several concurrent steps, only one at a time merges more stored bytes than this.
const LARGE_STEP_BYTES: u64 = 2 << 20;
const CANCELLATION_CHECK: Duration = Duration::from_millis(100);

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

impl Table {
    fn deleted_share(&self, options: &Maintenance<'_>) -> Result<DeletedShare> {
        let percent = self.properties().deleted_percent()?;
        Ok(options.deleted_share.unwrap_or(DeletedShare { young_percent: percent, old_percent: percent }))
    }

    /// What a step would rewrite at `now_ms`.
    fn plan(&self, live: &LiveFiles, options: &Maintenance<'_>, now_ms: i64) -> Result<Plan> {
        let (metadata, max_bytes) = (&*self.metadata, options.max_rewrite_bytes);
        if let Some(erasure) = options.erasure {
            // The ids of metadata columns, such as those of row lineage, are above all assigned ones.
            let schema = metadata.schema()?;
            let is_dropped = |id| id <= metadata.last_column_id && schema.field(id).is_none();
            return Ok(Plan::erasing(live, is_dropped, erasure.last_sequence_number, max_bytes));
        }

        let share = self.deleted_share(options)?;
        let is_due = |file: &LiveFile| share.due_ms(file, &metadata.table_uuid).is_some_and(|due_ms| due_ms <= now_ms);
        Ok(Plan::new(live, max_bytes, self.target_file_bytes(), &is_due, !metadata.is_version_3()))
    }

    /// When a rewrite is due if nothing is committed.
    pub(super) fn next_rewrite_ms(&self, options: &Maintenance<'_>) -> Result<Option<i64>> {
        if self.metadata.head(options.branch).is_none() {
            return Ok(None);
        }

        let live = self.live_files(options.branch)?;
        if !self.plan(&live, options, options.now_ms)?.replaced(&live).is_empty() {
            return Ok(Some(options.now_ms));
        }

        let share = self.deleted_share(options)?;
        let times = live.data.iter().filter_map(|file| share.due_ms(file, &self.metadata.table_uuid));
        Ok(times.filter(|due_ms| *due_ms > options.now_ms).min())
    }
}

impl Step<'_> {
    pub(super) fn rewrite(&mut self) -> Result<()> {
        let (table, options) = (&*self.table, self.options);
        let Some(head) = table.metadata.head(options.branch) else { return Ok(()) };
        let live = table.live_files(options.branch)?;
        let plan = table.plan(&live, options, options.now_ms)?;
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

        let is_large = rewrite.plan.data.iter().map(|group| stored_bytes(group)).sum::<u64>() > LARGE_STEP_BYTES;
        let mut exclusive = None;
        while let Some(lock) = self.options.large_merges.filter(|_| is_large && exclusive.is_none()) {
            check_cancelled()?;
            exclusive = lock.try_lock_for(CANCELLATION_CHECK);
        }

        for (groups, width) in [(small, SMALL_MERGES_AT_A_TIME), (large, 1)] {
            let (merged, outcome) = parallel::run(groups, width, |group| Merged::write(table, group, &check_cancelled));
            rewrite.merged.extend(merged);
            outcome?;
        }
        drop(exclusive);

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
            let staged = match self.table.stage_replacing(options.branch, &change, &replaced, self.commit_ms()) {
                Err(Error::Conflict(_)) => break,
                staged => staged?,
            };
            match self.commit(&staged.commit) {
                Ok(refreshed) => {
                    rewrite.may_be_committed = true;
                    self.done.rewritten_data_files = rewrite.plan.data.iter().map(Vec::len).sum();
                    self.done.rewritten_delete_files = replaced.len() - self.done.rewritten_data_files;
                    self.done.is_partial = rewrite.plan.is_partial;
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
