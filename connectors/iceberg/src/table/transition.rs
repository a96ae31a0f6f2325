//! The commit with which any table of a preset follows its source: it changes the schema, or begins or ends a
//! [`Staging`](crate::staging::Staging).
//!
//! `mirror::steps` plans it for a mirror, and `alteration` and `refill` for a change log. Some readers take the schema of the last
//! snapshot, so it has one even if no file changes. That also keeps a former owner of the topic from repeating it.

use super::{
    Services,
    target::{Link, Target, loaded},
};
use crate::{assignment::Assignment, error::Failure, staging::RESYNC_BRANCH};
use levada_connector_api::ConnectorError;
use levada_iceberg::{Change, Commit, Schema, Staged, Table, TableMetadata, catalog::CatalogError};
use std::sync::Arc;

/// Attempts to commit while others commit too.
const MAX_ATTEMPTS: usize = 10;

/// What a transition does to the rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rows {
    /// They stay on their branch, and records are written there.
    Keep,
    /// The resynchronization branch becomes empty, and records are written there.
    Begin,
    /// The resynchronization branch is created with the rows of the main one, and records are written there.
    Fork,
    /// The staged rows replace the published ones.
    Publish,
    /// The staged rows are added to the published ones.
    Append,
    /// The staged rows are dropped.
    Discard,
}

/// One commit.
pub(super) struct Transition {
    /// The schema that records are written in afterwards.
    pub schema: Schema,
    pub rows: Rows,
    /// The offsets, properties and files that it commits too.
    pub change: Change,
}

impl Transition {
    /// Commits it on top of `metadata`, which is the catalog's as of the last load, unless another commit was first. The
    /// next load shows the outcome. The caller holds the table's turn.
    pub(super) fn commit<L: Link>(
        self,
        target: &mut Target<L>,
        metadata: &TableMetadata,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let table = loaded(target.table.as_ref())?;
        let written = &self.change.added;
        let staged = self.stage(target, table, metadata, services).inspect_err(|_| table.delete_files(written))?;

        match services.catalog.commit(&target.ident, &staged.commit.requirements, &staged.commit.updates) {
            Ok(committed) => {
                services.timeline.note_rows(&committed.metadata.snapshot_log, self.change.snapshot_id);
                target.refresh(committed, services, assignment)
            }
            // If this commit is applied later, a repetition of it conflicts.
            Err(CatalogError::Unknown(_)) => Ok(()),
            Err(error) => {
                table.discard(staged);
                table.delete_files(written);
                if matches!(error, CatalogError::Conflict(_)) { Ok(()) } else { Err(error.into()) }
            }
        }
    }

    fn stage<L: Link>(
        &self,
        target: &Target<L>,
        table: &Table,
        metadata: &TableMetadata,
        services: &Services,
    ) -> Result<Staged, Failure> {
        // No offset may pass a rejected record that is not yet durable in the dead letter queue.
        services.context.flush_reports()?;

        let published = &target.published_branch;
        let change = self.change.clone();
        let time_ms = services.timeline.stamp(&metadata.snapshot_log);
        let mut staged = match self.rows {
            Rows::Keep => table.stage(&target.branch, &change, time_ms),
            Rows::Begin => table.stage(RESYNC_BRANCH, &Change { remove_all: true, ..change }, time_ms),
            Rows::Fork => table.stage(RESYNC_BRANCH, &change, time_ms),
            Rows::Publish => table.stage_overwrite(published, RESYNC_BRANCH, change, time_ms),
            Rows::Append => table.stage_append(published, RESYNC_BRANCH, change, time_ms),
            Rows::Discard => table.stage(published, &change, time_ms),
        }?;

        let begins = matches!(self.rows, Rows::Begin | Rows::Fork);
        let stays_staged = begins || (self.rows == Rows::Keep && target.is_staging());
        if let Err(error) = staged.commit.use_schema(metadata, &self.schema, !stays_staged) {
            table.discard(staged);
            return Err(Failure::unfollowed(&error));
        }

        if begins {
            staged.commit.change_retention(|branch| {
                // The branch removes all published files. If it expired, Java might delete them.
                branch.max_ref_age_ms = Some(i64::MAX);

                // The published rows are erased meanwhile.
                if !L::KEEPS_STAGED_SNAPSHOTS {
                    branch.keep_only_head();
                }
            });
        }
        if let Some(ended) = target.staging.filter(|_| !stays_staged) {
            staged.commit.remove_branch(metadata, RESYNC_BRANCH, ended.sequence);
        }
        Ok(staged)
    }
}

/// Commits what `plan` derives from the table's latest version, until that is nothing. It gets the catalog's metadata.
pub(super) fn commit_all<L: Link>(
    target: &mut Target<L>,
    services: &Services,
    assignment: &Assignment,
    plan: impl Fn(&mut Target<L>, &TableMetadata) -> Result<Option<Transition>, Failure>,
) -> Result<(), Failure> {
    // A merge would make a long conversion start again.
    let turns = Arc::clone(&target.turns);
    let _turn = turns.wait(services.context.cancelled());

    for _ in 0..MAX_ATTEMPTS {
        let metadata = target.reload(services, assignment)?;
        let Some(transition) = plan(target, &metadata)? else { return Ok(()) };
        transition.commit(target, &metadata, services, assignment)?;
    }
    Err(ConnectorError::retriable("it could not follow its source because of concurrent commits").into())
}

/// Sets or removes a table property, which needs no snapshot.
pub(super) fn set_property<L: Link>(
    target: &mut Target<L>,
    name: &str,
    value: Option<&str>,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    set_property_if(target, (name, value), services, assignment, |_| true)
}

/// Like [`set_property`], provided that this `is_due` after a load.
pub(super) fn set_property_if<L: Link>(
    target: &mut Target<L>,
    (name, value): (&str, Option<&str>),
    services: &Services,
    assignment: &Assignment,
    is_due: impl Fn(&Target<L>) -> bool,
) -> Result<(), Failure> {
    for _ in 0..MAX_ATTEMPTS {
        let metadata = target.reload(services, assignment)?;
        if metadata.properties.get(name).map(String::as_str) == value || !is_due(target) {
            return Ok(());
        }

        let set = value.map(|value| (name.to_owned(), value.to_owned())).into_iter().collect();
        let removed = Vec::from_iter(value.is_none().then(|| name.to_owned()));
        let commit = Commit::set_properties(&metadata, &target.branch, set, removed);
        match services.catalog.commit(&target.ident, &commit.requirements, &commit.updates) {
            Ok(committed) => return target.refresh(committed, services, assignment),
            Err(CatalogError::Conflict(_) | CatalogError::Unknown(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ConnectorError::retriable("it could not follow its source because of concurrent commits").into())
}
