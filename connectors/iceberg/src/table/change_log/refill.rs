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
    description,
    link::{LogMode, LogSink, LogTarget},
};
use crate::{
    assignment::{Assignment, Slot},
    current,
    described::Described,
    error::Failure,
    event::{Action, Event},
    offsets::Offsets,
    refill::{self, Refill},
    resend,
    staging::{RESYNC_BRANCH, Staging},
    table::{
        Services, now_ms,
        target::loaded,
        transition::{self, Rows, Transition},
    },
};
use levada_connector_api::extension::Extension;
use levada_iceberg::{MAIN_BRANCH, Maintenance, TableMetadata};
use levada_table_format::calls::HasOpenGap;
use std::{collections::BTreeMap, time::Instant};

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

/// Publishes the refill that the end marker at `offset` ends, if there is one.
pub(super) fn end_at_marker<M: LogMode>(
    table: &mut LogSink<M>,
    (slot, offset): (Slot, i64),
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    if !table.is_staging() {
        return Ok(());
    }

    // A replay also brings the ends of earlier refills.
    let is_own = |target: &LogTarget<M>| {
        let is_begun = |refill: &Refill| !refill.awaits_truncation && refill.staging.offset < offset;
        target.link.refill.as_ref().is_some_and(is_begun) && target.lacks_record(slot, offset)
    };
    table.after_flush(services, assignment, |target| {
        publish(target, Ending::Marker(offset), services, assignment, is_own)
    })
}

/// Ends a refill at a truncation without a mark, which empties the table at once. It is published with what precedes
/// it, so a history loses no change.
#[inline]
pub(super) fn end_at_truncation<M: LogMode>(
    table: &mut LogSink<M>,
    event: &Event<'_>,
    slot: Slot,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    if !table.is_staging() || !matches!(current::action(event.row, &services.settings, &mut 0), Ok(Action::Truncate)) {
        return Ok(());
    }

    let end_offset = event.record.offset() + 1;
    let is_last = |target: &LogTarget<M>| target.cursors.get(&slot).is_some_and(|cursor| cursor.next == end_offset);
    if !table.target.as_deref().is_some_and(is_last) {
        return Ok(());
    }
    table.after_flush(services, assignment, |target| publish(target, Ending::Truncation, services, assignment, is_last))
}

/// Whether a refill waits for a truncation that nobody is going to request, because its gap was dismissed or has ended
/// otherwise. The worker must have the table's notes.
pub(super) fn awaits_truncation_in_vain<M: LogMode>(target: &LogTarget<M>, services: &Services) -> bool {
    let awaits_truncation = target.link.refill.as_ref().is_some_and(|refill| refill.awaits_truncation);
    let is_reported = target.link.unreported.is_none() && !target.link.mode.has_unreported_loss();

    awaits_truncation && is_reported && has_open_gap(&target.link.topic, services) == Some(false)
}

/// Publishes the committed part of a refill. Its remaining rows become visible as they arrive.
pub(super) fn publish_early<M: LogMode>(
    target: &mut LogTarget<M>,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    publish(target, Ending::Early, services, assignment, |_| true)
}

/// Moves the table's writes to the resynchronization branch, for the truncation at `offset`.
pub(super) fn begin<M: LogMode>(
    target: &mut LogTarget<M>,
    (slot, offset): (Slot, i64),
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let Some(owned) = assignment.get(slot) else { return Ok(()) };
    let supersedes_rows = target.is_staging() && M::REPLACES_ROWS;

    transition::commit_all(target, services, assignment, |target, metadata| {
        // The record of another topic is going to be rejected.
        if !target.lacks_record(slot, offset) || target.offsets.has_other_than(&owned.partition) {
            return Ok(None);
        }

        let schema = loaded(target.table.as_ref())?.metadata().schema()?.clone();
        let (refill, rows) = match target.link.refill.clone() {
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
        offsets.origin = Some(target.link.origin.clone());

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
pub(crate) fn anticipate<M: LogMode>(
    target: &mut LogTarget<M>,
    offset: i64,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    // Without that call, nothing would end the wait after a dismissal.
    if target.is_staging() || has_open_gap(&target.link.topic, services).is_none() {
        return Ok(());
    }

    // A fork also keeps the rows that were deleted before it, whose erasure has less time left.
    let used_ms = services.settings.keys.erase_within_ms.unwrap_or(0) / 6;
    let outdated_since_ms = Some(now_ms().saturating_sub(used_ms));

    transition::commit_all(target, services, assignment, |target, metadata| {
        let Some((refill, rows)) = on_published_rows(target, metadata, offset)? else { return Ok(None) };
        storing(&Refill { awaits_truncation: true, outdated_since_ms, ..refill }, rows, target, metadata).map(Some)
    })
}

/// Keeps the published rows as they are from the announcement at `offset` on. The buffer must be empty.
pub(super) fn begin_announced<M: LogMode>(
    target: &mut LogTarget<M>,
    (slot, offset): (Slot, i64),
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    transition::commit_all(target, services, assignment, |target, metadata| {
        let begun = match target.link.refill.clone() {
            _ if !target.lacks_record(slot, offset) => None,
            // The source now ends the wait, also after a dismissal.
            Some(open) if open.awaits_truncation => Some((Refill { awaits_truncation: false, ..open }, Rows::Keep)),
            Some(_) => None,
            None => on_published_rows(target, metadata, offset)?,
        };
        let Some((refill, rows)) = begun else { return Ok(None) };

        let forked_at_ms = (rows == Rows::Fork).then(now_ms);
        storing(&Refill { is_announced: true, forked_at_ms, ..refill }, rows, target, metadata).map(Some)
    })
}

/// A new refill that takes the records from `offset` on without a truncation. `None` if the table cannot have one.
fn on_published_rows<M: LogMode>(
    target: &LogTarget<M>,
    metadata: &TableMetadata,
    offset: i64,
) -> Result<Option<(Refill, Rows)>, Failure> {
    let branch = target.published_branch.clone();
    let rows = if M::REPLACES_ROWS { Rows::Fork } else { Rows::Begin };
    let can_fork = branch == MAIN_BRANCH && metadata.head(RESYNC_BRANCH).is_none();

    // A table without an offset is being taken over, and could not be published.
    if !target.has_offset() || !can_stage(metadata, &branch) || (rows == Rows::Fork && !can_fork) {
        return Ok(None);
    }

    let staging = Staging::begin(metadata, metadata.schema()?, offset, None);
    Ok(Some((Refill::new(staging, branch), rows)))
}

/// The commit that stores a refill, and keeps the columns.
fn storing<M>(
    refill: &Refill,
    rows: Rows,
    target: &LogTarget<M>,
    metadata: &TableMetadata,
) -> Result<Transition, Failure> {
    let schema = loaded(target.table.as_ref())?.metadata().schema()?.clone();

    let mut change = target.offsets.clone().into_change(metadata, &target.offsets_key);
    change.set_properties.extend([refill.property()]);
    Ok(Transition { schema, rows, change })
}

/// `None` if the worker does not say.
pub(super) fn has_open_gap(topic: &str, services: &Services) -> Option<bool> {
    let request = HasOpenGap { topic: topic.to_owned() };
    request.call(|name, request| services.context.extension(name, request)).ok()?
}

/// Deletes the files of an unfinished refill before the next one needs their space. After a failure, they are left to
/// the table's maintenance.
fn delete_superseded<M>(target: &LogTarget<M>, services: &Services) {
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
pub(super) fn can_stage(metadata: &TableMetadata, branch: &str) -> bool {
    let has_branches = !metadata.properties.keys().any(|key| key.starts_with(NESSIE_PROPERTIES));
    let is_branch_taken = Refill::read(metadata).is_some();

    metadata.head(branch).is_some() && has_branches && !is_branch_taken
}

/// Gives readers the staged rows, provided that this `is_due` after a load.
fn publish<M: LogMode>(
    target: &mut LogTarget<M>,
    ending: Ending,
    services: &Services,
    assignment: &Assignment,
    is_due: impl Fn(&LogTarget<M>) -> bool,
) -> Result<(), Failure> {
    transition::commit_all(target, services, assignment, |target, metadata| {
        // Without an offset, the staged rows are those of a former topic or of another cluster.
        let Some(staging) = target.staging.filter(|_| target.has_offset() && is_due(target)) else { return Ok(None) };

        let table = loaded(target.table.as_ref())?;
        let schema = staging.schema_to_publish(metadata, table.metadata().schema()?)?;
        let offsets = match ending {
            Ending::Marker(offset) => past_marker(&target.offsets, offset),
            Ending::Truncation | Ending::Early => target.offsets.clone(),
        };

        let mut change = offsets.into_change(metadata, &target.offsets_key);
        change.remove_properties.push(refill::PROPERTY.to_owned());
        change.remove_properties.extend(target.link.resend.map(|_| resend::PROPERTY.to_owned()));

        Described::publish(metadata, staging, &mut change);
        description::mark_outdated(table, target.link.described.outdated_at(), services)?;

        if ending == Ending::Truncation || target.link.refill.as_ref().is_some_and(|refill| !refill.is_announced) {
            M::complete_refill(target, &mut change)?;
        }

        let rows = if M::REPLACES_ROWS { Rows::Publish } else { Rows::Append };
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
pub(super) fn past_marker(offsets: &Offsets, offset: i64) -> Offsets {
    let mut offsets = offsets.clone();
    if let Some(numbering) = &mut offsets.numbering {
        let written_end_offset = numbering.end.saturating_sub(numbering.base);
        numbering.trailing = numbering.trailing.max((offset + 1).saturating_sub(written_end_offset));
    }
    offsets
}
