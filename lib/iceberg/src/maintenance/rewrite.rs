//! Rewrites the files of a plan, and commits them unless a concurrent change makes that wrong.

use super::{plan::Plan, step::Step};
use crate::{Change, DataFile, Error, LiveFile, Result, Snapshot, catalog::CatalogError, new_snapshot_id};
use std::collections::{HashMap, HashSet};

const ATTEMPTS: usize = 3;

impl Step<'_> {
    pub(super) fn rewrite(&mut self) -> Result<()> {
        let (table, options) = (&*self.table, self.options);
        let Some(base) = table.metadata.head(options.branch).map(|head| head.snapshot_id) else { return Ok(()) };
        let plan = Plan::new(&table.live_files(options.branch)?, options.max_rewrite_bytes, table.target_file_bytes());
        if plan.is_empty() {
            return Ok(());
        }
        let mut change =
            Change { snapshot_id: new_snapshot_id(), summary: options.summary.clone(), ..Change::default() };
        let mut may_be_committed = false;
        let outcome = self
            .write_files(&plan, &mut change.added)
            .and_then(|()| self.commit_rewrite(&plan, &change, base, &mut may_be_committed));
        if !may_be_committed {
            self.table.delete_files(&change.added);
        }
        outcome
    }

    fn write_files(&self, plan: &Plan, added: &mut Vec<DataFile>) -> Result<()> {
        for group in &plan.data {
            added.extend(self.merge_rows(group)?);
        }
        for file in &plan.deletes {
            self.check_cancelled()?;
            let positions = self.table.deleted_positions(file)?;
            if !positions.is_empty() {
                added.push(self.table.write_position_deletes(&file.file, &positions)?);
            }
        }
        Ok(())
    }

    /// One file with the live rows of `group`, if there are any.
    fn merge_rows(&self, group: &[LiveFile]) -> Result<Option<DataFile>> {
        let (table, Some(first)) = (&*self.table, group.first()) else { return Ok(None) };
        let schema = table.metadata.schema()?;
        let mut writer = table.data_writer(schema, first.file.spec_id, first.file.partition.clone())?;
        for file in group {
            self.check_cancelled()?;
            let deleted = table.deleted_positions(file)?;
            if deleted.len() == file.file.record_count {
                continue;
            }
            let (mut reader, mut deleted) = (table.read(&file.file, &schema.fields)?, deleted.iter().peekable());
            for position in (0..file.file.record_count).filter(|position| deleted.next_if_eq(position).is_none()) {
                reader.skip_to(position)?;
                let (_, row) = reader.next_row()?.ok_or_else(|| Error::corrupt(&file.file.path, "it ends early"))?;
                let written = writer.write(&row).map_err(|error| match error {
                    Error::Row(reason) => Error::corrupt(&file.file.path, reason),
                    other => other,
                })?;
                if written % 4096 == 0 {
                    self.check_cancelled()?;
                }
            }
        }
        (writer.rows() > 0).then(|| writer.finish()).transpose()
    }

    fn commit_rewrite(&mut self, plan: &Plan, change: &Change, base: i64, may_be_committed: &mut bool) -> Result<()> {
        let data: Vec<_> = plan.data.iter().flatten().map(|file| &file.file).collect();
        let deletes = plan.deletes.iter().flat_map(|file| &file.deletes).chain(&plan.obsolete);
        let replaced: HashSet<String> = data.iter().copied().chain(deletes).map(|file| file.path.clone()).collect();
        for _ in 0..ATTEMPTS {
            self.check_cancelled()?;
            let staged = match self.table.stage_replacing(self.options.branch, change, &replaced, self.options.now_ms) {
                Err(Error::Conflict(_)) => break,
                staged => staged?,
            };
            match self.commit(&staged.commit) {
                Ok(refreshed) => {
                    *may_be_committed = true;
                    self.done.rewritten_data_files = data.len();
                    self.done.rewritten_delete_files = replaced.len() - data.len();
                    return refreshed;
                }
                Err(unknown @ CatalogError::Unknown(_)) => {
                    *may_be_committed = true;
                    return Err(unknown.into());
                }
                Err(CatalogError::Conflict(_)) => {
                    self.reload()?;
                    // The commit may have succeeded: if a proxy resends the request, it conflicts with itself.
                    if self.table.metadata.snapshot(change.snapshot_id).is_some() {
                        *may_be_committed = true;
                        break;
                    }
                    self.table.discard(staged);
                }
                Err(rejected) => {
                    self.table.discard(staged);
                    return Err(rejected.into());
                }
            }
            if !self.still_holds(plan, base)? {
                break;
            }
        }
        Ok(())
    }

    /// Whether the rewrite is still valid: no commit since snapshot `base` has changed the rewritten rows or the
    /// caller's summary entries.
    fn still_holds(&self, plan: &Plan, base: i64) -> Result<bool> {
        let (table, options) = (&*self.table, self.options);
        let contradicts = |snapshot: &Snapshot| {
            options.summary.iter().any(|(key, value)| snapshot.summary.get(key).is_some_and(|other| other != value))
        };
        let stop = table.metadata.ancestors(options.branch).find(|it| it.snapshot_id == base || contradicts(it));
        if stop.is_none_or(|snapshot| snapshot.snapshot_id != base) {
            return Ok(false);
        }
        let live = table.live_files(options.branch)?;
        let mut rewritten: HashMap<&str, &LiveFile> =
            plan.data.iter().flatten().map(|it| (it.file.path.as_str(), it)).collect();
        let obsolete: HashSet<&str> = plan.obsolete.iter().map(|file| file.path.as_str()).collect();
        let unchanged = live.data.iter().all(|now| match rewritten.remove(now.file.path.as_str()) {
            Some(then) => now.deletes.iter().map(|it| &it.path).eq(then.deletes.iter().map(|it| &it.path)),
            None => now.deletes.iter().all(|delete| !obsolete.contains(delete.path.as_str())),
        });
        Ok(unchanged && rewritten.is_empty())
    }
}
