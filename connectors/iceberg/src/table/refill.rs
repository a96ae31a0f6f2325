//! Keeps the rows of a history or a current table whole while its source sends them again.
//!
//! The refill's truncation first moves the table's writes to the resynchronization branch. There, it and all later records are
//! written as usual. The end marker publishes them: they replace the rows of a current table, and are added to a
//! history. Neither of these two commits advances the offsets, so after a crash their record finds them done or undone.
//!
//! An announcement can begin a refill earlier. The branch then takes the records on top of the published rows, until a
//! truncation empties it or the end marker publishes it.
//!
//! A record with a column's new type can come before both. It leaves the earlier rows without values, so it
//! opens the refill itself, and the sink reports a gap that requests it.

use super::{
    Services, TableSink,
    history::History,
    now_ms,
    target::{Target, loaded},
    transition::{self, Rows, Transition},
};
use crate::{
    assignment::{Assignment, Slot},
    config::Mode,
    current,
    error::Failure,
    event::{Action, Event},
    offsets::Offsets,
    refill::{self, Refill},
    staging::{RESYNC_BRANCH, Staging},
};
use levada_connector_api::extension::Extension;
use levada_iceberg::{MAIN_BRANCH, Maintenance, TableMetadata};
use levada_table_format::{
    calls::HasOpenGap,
    records::{OpenRefill, RefillMark},
};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// Begins the properties that Nessie adds to a table. It has branches only of the whole catalog.
const NESSIE_PROPERTIES: &str = "nessie.";

/// Why a refill is published.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// The end marker at this offset.
    Marker(i64),
    /// A truncation without a mark.
    Truncation,
    /// An erasure cannot wait, or no truncation is going to come.
    Early,
}

impl TableSink {
    /// Takes a record of `preset=changes`, unless the table has it already.
    pub(super) fn take_change(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let offset = event.record.offset();
        let is_new = !self.has_record(event.record, slot, assignment)?;

        match RefillMark::of(event.record.headers()) {
            Some(_) if !is_new => Ok(()),
            Some(RefillMark::Begin) => {
                self.after_flush(services, assignment, |target| begin(target, (slot, offset), services, assignment))?;
                self.take(event, slot, services, assignment)
            }
            Some(RefillMark::End(_)) if !self.is_staging() => Ok(()),
            Some(RefillMark::End(_)) => self.after_flush(services, assignment, |target| {
                // A replay also brings the ends of earlier refills.
                let is_own = |target: &Target| {
                    let is_begun = |refill: &Refill| !refill.awaits_truncation && refill.staging.offset < offset;
                    target.refill.as_ref().is_some_and(is_begun) && target.lacks_record(slot, offset)
                };
                publish(target, Ending::Marker(offset), services, assignment, is_own)
            }),
            None if event.action == Action::Announce => Ok(()),
            None => {
                if is_new {
                    self.take(event, slot, services, assignment)?;
                }
                self.end_at_truncation(event, slot, services, assignment)
            }
        }
    }

    /// Ends a refill at a truncation without a mark, which empties the table at once. It is published with what precedes
    /// it, so a history loses no change.
    fn end_at_truncation(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        if !self.is_staging() || !matches!(current::action(event.row, &services.settings, &mut 0), Ok(Action::Truncate))
        {
            return Ok(());
        }

        let end_offset = event.record.offset() + 1;
        let is_last = |target: &Target| target.cursors.get(&slot).is_some_and(|cursor| cursor.next == end_offset);
        if !self.target.as_deref().is_some_and(is_last) {
            return Ok(());
        }
        self.after_flush(services, assignment, |target| {
            publish(target, Ending::Truncation, services, assignment, is_last)
        })
    }

    /// Whether the table's new rows are out of its readers' sight.
    pub(crate) fn is_staging(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.is_staging())
    }

    /// The refill whose end the table's readers wait for.
    pub(crate) fn open_refill(&self) -> Option<OpenRefill> {
        Some(OpenRefill(self.target.as_ref()?.refill.as_ref()?.staging.offset))
    }

    /// Whether a refill keeps values that have to be erased within `limit`.
    pub(crate) fn delays_erasure(&self, limit: Duration) -> bool {
        let refill = self.target.as_ref().and_then(|target| target.refill.as_ref());
        refill.is_some_and(|refill| refill.delays_erasure(limit, now_ms()))
    }

    /// Whether a refill waits for a truncation that nobody is going to request, because its gap was dismissed or has
    /// ended otherwise. The worker must have the table's notes.
    pub(crate) fn awaits_truncation_in_vain(&self, services: &Services) -> bool {
        let Some(target) = self.target.as_deref() else { return false };
        let awaits_truncation = target.refill.as_ref().is_some_and(|refill| refill.awaits_truncation);
        let is_reported = target.unreported_loss.is_none() && !target.history.iter().any(History::has_unreported_loss);

        awaits_truncation && is_reported && has_open_gap(target, services) == Some(false)
    }

    /// Publishes the committed part of a refill. Its remaining rows become visible as they arrive.
    pub(crate) fn publish_early(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        let Some(target) = self.target.as_deref_mut() else { return Ok(()) };

        publish(target, Ending::Early, services, assignment, |_| true)
    }
}

/// Moves the table's writes to the resynchronization branch, for the truncation at `offset`.
fn begin(
    target: &mut Target,
    (slot, offset): (Slot, i64),
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let Some(owned) = assignment.get(slot) else { return Ok(()) };
    let supersedes_rows = target.is_staging() && services.settings.keys.mode() == Mode::Current;

    transition::commit_all(target, services, assignment, |target, metadata| {
        // The record of another topic is going to be rejected.
        if !target.lacks_record(slot, offset) || target.offsets.has_other_than(&owned.partition) {
            return Ok(None);
        }

        let schema = loaded(target.table.as_ref())?.metadata().schema()?.clone();
        let (refill, rows) = match target.refill.clone() {
            Some(open) if open.staging.offset == offset && !open.has_earlier_rows() => return Ok(None),
            // A history keeps the rows of an unfinished refill as changes.
            Some(open) => {
                let rows = if supersedes_rows { Rows::Begin } else { Rows::Keep };
                (open.truncated(offset), rows)
            }
            None if can_stage(metadata, &target.published_branch) => {
                let staging = Staging::begin(metadata, &schema, offset, None);
                (Refill::new(staging, target.published_branch.clone()), Rows::Begin)
            }
            None => return Ok(None),
        };

        // The truncation makes up for what another cluster has written.
        let mut offsets = target.offsets.clone();
        offsets.origin = target.history.as_ref().map(|history| history.origin.clone());

        let mut change = offsets.into_change(metadata, &target.offsets_key);
        change.set_properties.extend([refill.property()]);
        Ok(Some(Transition { schema, rows, change }))
    })?;

    if supersedes_rows {
        delete_superseded(target, services);
    }
    Ok(())
}

/// Keeps the published rows as they are, before the record at `offset` replaces one of their columns. The buffer must be
/// empty.
pub(super) fn anticipate(
    target: &mut Target,
    offset: i64,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    // Without that call, nothing would end the wait after a dismissal.
    if target.is_staging() || has_open_gap(target, services).is_none() {
        return Ok(());
    }

    // A fork also keeps the rows that were deleted before it, whose erasure has less time left.
    let used_ms = services.settings.keys.erase_within_ms.unwrap_or(0) / 6;
    let outdated_since_ms = Some(now_ms().saturating_sub(used_ms));

    transition::commit_all(target, services, assignment, |target, metadata| {
        let Some((refill, rows)) = on_published_rows(target, metadata, offset, services)? else { return Ok(None) };
        storing(&Refill { awaits_truncation: true, outdated_since_ms, ..refill }, rows, target, metadata).map(Some)
    })
}

/// Keeps the published rows as they are from the announcement at `offset` on. The buffer must be empty.
pub(super) fn begin_announced(
    target: &mut Target,
    (slot, offset): (Slot, i64),
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    transition::commit_all(target, services, assignment, |target, metadata| {
        let begun = match target.refill.clone() {
            _ if !target.lacks_record(slot, offset) => None,
            // The source now ends the wait, also after a dismissal.
            Some(open) if open.awaits_truncation => Some((Refill { awaits_truncation: false, ..open }, Rows::Keep)),
            Some(_) => None,
            None => on_published_rows(target, metadata, offset, services)?,
        };
        let Some((refill, rows)) = begun else { return Ok(None) };

        let forked_at_ms = (rows == Rows::Fork).then(now_ms);
        storing(&Refill { is_announced: true, forked_at_ms, ..refill }, rows, target, metadata).map(Some)
    })
}

/// A new refill that takes the records from `offset` on without a truncation. `None` if the table cannot have one.
fn on_published_rows(
    target: &Target,
    metadata: &TableMetadata,
    offset: i64,
    services: &Services,
) -> Result<Option<(Refill, Rows)>, Failure> {
    let branch = target.published_branch.clone();
    let rows = if services.settings.keys.mode() == Mode::History { Rows::Begin } else { Rows::Fork };
    let can_fork = branch == MAIN_BRANCH && metadata.head(RESYNC_BRANCH).is_none();

    // A table without an offset is being taken over, and could not be published.
    if !target.has_offset() || !can_stage(metadata, &branch) || (rows == Rows::Fork && !can_fork) {
        return Ok(None);
    }

    let staging = Staging::begin(metadata, metadata.schema()?, offset, None);
    Ok(Some((Refill::new(staging, branch), rows)))
}

/// The commit that stores a refill, and keeps the columns.
fn storing(refill: &Refill, rows: Rows, target: &Target, metadata: &TableMetadata) -> Result<Transition, Failure> {
    let schema = loaded(target.table.as_ref())?.metadata().schema()?.clone();

    let mut change = target.offsets.clone().into_change(metadata, &target.offsets_key);
    change.set_properties.extend([refill.property()]);
    Ok(Transition { schema, rows, change })
}

/// `None` if the worker does not say.
fn has_open_gap(target: &Target, services: &Services) -> Option<bool> {
    let request = HasOpenGap { topic: target.only_topic()?.to_owned() };
    request.call(|name, request| services.context.extension(name, request)).ok()?
}

/// Deletes the files of an unfinished refill before the next one needs their space. After a failure, they are left to
/// the table's maintenance.
fn delete_superseded(target: &Target, services: &Services) {
    let Some(mut table) = target.table.clone().filter(|_| services.settings.deletes_files()) else { return };

    let turn = target.turns.lock();
    let expiry = Maintenance {
        branch: RESYNC_BRANCH,
        now_ms: now_ms(),
        summary: BTreeMap::new(),
        rewrite: false,
        deleted_share: None,
        expire: true,
        leaves_files: false,
        max_snapshots: None,
        grace_ms: 0,
        remove_orphans: false,
        erasure: None,
        must_delete: services.settings.erasure_limit().is_some(),
        undeleted: None,
        turn: Some(&turn),
        large_merges: None,
        max_rewrite_bytes: 0,
        cancelled: &|| services.context.cancelled(),
    };
    if let Err(error) = table.maintain(&*services.catalog, &target.ident, &expiry) {
        tracing::warn!(table = %target.ident, %error, "the files of an unfinished refill stay for now");
    }
}

/// Whether a branch has rows to keep, and nothing prevents that.
fn can_stage(metadata: &TableMetadata, branch: &str) -> bool {
    let has_branches = !metadata.properties.keys().any(|key| key.starts_with(NESSIE_PROPERTIES));
    let is_branch_taken = Refill::read(metadata).is_some();

    metadata.head(branch).is_some() && has_branches && !is_branch_taken
}

/// Gives readers the staged rows, provided that this `is_due` after a load.
fn publish(
    target: &mut Target,
    ending: Ending,
    services: &Services,
    assignment: &Assignment,
    is_due: impl Fn(&Target) -> bool,
) -> Result<(), Failure> {
    transition::commit_all(target, services, assignment, |target, metadata| {
        // Without an offset, the staged rows are those of a former topic or of another cluster.
        let Some(staging) = target.staging.filter(|_| target.has_offset() && is_due(target)) else { return Ok(None) };

        let table = loaded(target.table.as_ref())?;
        let schema = staging.schema_to_publish(metadata, table.metadata().schema()?)?;
        let mut change = with_marker(&target.offsets, ending).into_change(metadata, &target.offsets_key);
        change.remove_properties.push(refill::PROPERTY.to_owned());

        let rows = if services.settings.keys.mode() == Mode::History { Rows::Append } else { Rows::Publish };
        let has_truncation = ending == Ending::Truncation || target.refill.as_ref().is_some_and(|it| !it.is_announced);
        if let Some(history) = target.history.as_mut().filter(|_| rows == Rows::Append && has_truncation) {
            // A missing file fails every query of a history. From the truncation on, no current row depends on it.
            change.removed = table.missing_files(&target.published_branch)?;
            history.note_lost_files(&change.removed, &target.ident);
        }
        Ok(Some(Transition { schema, rows, change }))
    })?;

    // Maintenance has waited for the new files.
    if !target.is_staging() {
        target.published_at = Some(Instant::now());
        target.pacing.note_commit(&[]);
    }
    Ok(())
}

/// Notes that the offsets up to an end marker have no change, which a later sink would otherwise miss.
fn with_marker(offsets: &Offsets, ending: Ending) -> Offsets {
    let mut offsets = offsets.clone();
    if let (Some(numbering), Ending::Marker(offset)) = (&mut offsets.numbering, ending) {
        let written_end_offset = numbering.end.saturating_sub(numbering.base);
        numbering.trailing = numbering.trailing.max((offset + 1).saturating_sub(written_end_offset));
    }
    offsets
}
