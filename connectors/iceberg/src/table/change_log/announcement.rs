//! Follows the announcements in the topic of a history or a current table.
//!
//! What needs an order with the rows happens at once: the table is staged, stores the description with its new names, and
//! loses its former columns. Its creation and its new columns wait for the next commit, as a buffered record does. A row that
//! comes first brings them itself, and so saves that commit. Only a row may replace a column, because the table then needs
//! its rows again.

use super::{
    alteration::{Alteration, alter},
    definition, description,
    link::{LogMode, LogSink, LogTarget},
    loss::Loss,
    naming, refill, skips,
};
use crate::{
    announced::Announced,
    assignment::{Assignment, Owned, Slot},
    described::Received,
    error::{self, Failure, Rejection, TableGone},
    event::Event,
    kinds::EMPTY_TABLE_MISSING,
    table::{Services, detached, target::loaded},
};
use levada_connector_api::{self as connect, Diagnostic, ErrorKind, Headers, SinkRecord, Value};
use levada_iceberg::Schema;
use levada_table_format::records::{RefillMark, TableAnnouncement};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The pause after a table has rejected its announced columns.
const RETRY: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 15 });

/// What the announcements after a table's last row still ask for.
#[derive(Default)]
pub(crate) struct Announcements {
    unapplied: Option<Box<Unapplied>>,
    /// The last one, while the table is not loaded or does not exist.
    unstored: Option<Box<(Slot, Received)>>,
    /// Whether an announcement has led to the report that the table lacks its first changes.
    has_reported_start: bool,
}

/// The last of several announcements in a row.
struct Unapplied {
    slot: Slot,
    /// The offset of the first of them.
    first_offset: i64,
    offset: i64,
    /// A record with the announced schemas, and without values. `None` if they are not those of a table's next rows.
    model: Option<SinkRecord>,
    /// Set after a lasting failure, with the time of the next attempt. The group's offset then no longer waits.
    failure: Option<(Instant, Diagnostic)>,
}

impl Announcements {
    /// The partition and the offset of the announcements that wait for a commit.
    pub(crate) fn waiting(&self) -> Option<(Slot, i64)> {
        let unapplied = self.unapplied.as_ref().filter(|unapplied| unapplied.failure.is_none())?;
        Some((unapplied.slot, unapplied.first_offset))
    }

    /// They count as one buffered record.
    pub(crate) fn count_below(&self, end_offset: Option<i64>) -> usize {
        usize::from(self.waiting().is_some_and(|(_, offset)| end_offset.is_none_or(|end| offset < end)))
    }

    pub(crate) fn report(&self) -> Option<&Diagnostic> {
        self.unapplied.as_ref()?.failure.as_ref().map(|(_, report)| report)
    }

    /// Takes a row, which shows the columns itself.
    #[inline]
    pub(super) fn supersede(&mut self) {
        self.unapplied = None;
    }

    pub(super) fn forget(&mut self, slot: Slot) {
        self.unapplied.take_if(|unapplied| unapplied.slot == slot);
        self.unstored.take_if(|unstored| unstored.0 == slot);
        self.has_reported_start = false;
    }

    /// The announcement that a new table has to store.
    pub(super) fn unstored(&self) -> Option<&Received> {
        self.unstored.as_deref().map(|(_, received)| received)
    }

    /// Lets a loaded table follow that announcement. Returns whether the table has followed a later one.
    #[inline]
    pub(super) fn store<M: LogMode>(
        &mut self,
        table: &mut LogSink<M>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<bool, Failure> {
        let Some((slot, received)) = self.unstored.as_deref().filter(|_| table.exists()) else { return Ok(false) };
        let is_superseded = description::is_superseded(table, received);

        let is_idle = table.buffered_records() == 0;
        match description::store(table, (*slot, received), services, assignment) {
            // A user may drop the table together with its source table.
            Err(Failure::Task(error))
                if TableGone::marks(&error) && is_idle && received.announcement.description.is_gone =>
            {
                table.unload(services);
            }
            outcome => outcome?,
        }

        naming::follow(table, services, assignment)?;
        self.unstored = None;
        Ok(is_superseded)
    }

    /// Takes an announcement, unless the table has a later record.
    pub(super) fn take<M: LogMode>(
        &mut self,
        table: &mut LogSink<M>,
        (event, announcement): (&Event<'_>, &TableAnnouncement),
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let Some(owned) = assignment.get(slot) else { return Ok(()) };
        let TableAnnouncement { row, description } = announcement;
        let offset = event.record.offset();
        let begins = RefillMark::of(event.record.headers()) == Some(RefillMark::Begin);

        let received = description::received(event, announcement, owned);

        // A table's first announcement needs no request.
        let may_exist = table.exists() || !owned.table_offsets.is_empty() || !description.former_fields.is_empty();
        let follows_former = M::REPLACES_ROWS && may_exist && !description.is_gone;
        let describes = self.unstored.is_some() || (may_exist && received.is_some());

        if (begins || follows_former || describes) && !load(table, (slot, owned), offset, services, assignment)? {
            return Ok(());
        }

        // A failed attempt may have left this very announcement, which must be staged first.
        self.unstored.take_if(|unstored| unstored.1.place.offset >= offset);
        self.store(table, services, assignment)?;
        if begins {
            table.after_flush(services, assignment, |target| {
                refill::begin_announced(target, (slot, offset), services, assignment)
            })?;
        }

        self.unstored = received.map(|received| Box::new((slot, received)));
        let is_superseded = self.store(table, services, assignment)?;
        if follows_former && !is_superseded {
            M::take_former_columns(table, announcement, offset, services, assignment)?;
        }

        let describes_rows = !description.is_gone && !description.is_transformed && !is_superseded;
        let model = describes_rows.then(|| model(event, row));
        let first_offset = self.waiting().map_or(offset, |(_, first)| first.min(offset));
        self.unapplied = Some(Box::new(Unapplied { slot, first_offset, offset, model, failure: None }));
        Ok(())
    }

    /// Creates the table or adds its columns, if an announcement is due. The records before it must be committed.
    pub(super) fn apply_due<M: LogMode>(
        &mut self,
        table: &mut LogSink<M>,
        cut_offset: Option<i64>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let is_eligible = self.count_below(cut_offset) > 0;
        let is_due = is_eligible || self.retry_at().is_some_and(|at| at <= Instant::now());
        let Some(mut unapplied) = self.unapplied.take_if(|_| is_due) else { return Ok(()) };

        let Err(failure) = self.apply(table, &unapplied, services, assignment) else { return Ok(()) };
        let outcome = if is_lasting(&failure) {
            let error = failure.of_table(&table.ident).message;
            let text =
                format!("an empty or idle table could not be created or migrated, which is tried again: {error}");
            let report = Diagnostic::note(text).with_kind(EMPTY_TABLE_MISSING);

            let topic = assignment.get(unapplied.slot).map_or("", |owned| &owned.partition.topic);
            unapplied.failure = Some((Instant::now() + RETRY, report.with_topic(topic)));
            Ok(())
        } else {
            Err(failure)
        };
        self.unapplied = Some(unapplied);
        outcome
    }

    fn apply<M: LogMode>(
        &mut self,
        table: &mut LogSink<M>,
        unapplied: &Unapplied,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let Unapplied { slot, offset, .. } = *unapplied;
        let Some(owned) = assignment.get(slot) else { return Ok(()) };
        if !load(table, (slot, owned), offset, services, assignment)? {
            return Ok(());
        }
        self.check_start(table, owned, offset);
        if self.store(table, services, assignment)? {
            return Ok(());
        }

        let Some(model) = unapplied.model.as_ref().map(Event::plain) else { return Ok(()) };
        let keys = &services.settings.keys;
        match table.target.as_deref_mut() {
            None if keys.auto_create => {
                definition::define_empty(table, (&model, self.unstored()), services, assignment)
            }
            Some(target) if target.link.is_provisional => {
                definition::define_empty(table, (&model, None), services, assignment)
            }
            Some(target) if keys.evolve => add_columns(target, &model, offset, services, assignment),
            _ => Ok(()),
        }?;
        self.store(table, services, assignment).map(drop)
    }

    /// Reports the gap of a table that has no record of its topic, because no row may follow that shows it.
    fn check_start<M: LogMode>(&mut self, table: &mut LogSink<M>, owned: &Owned, offset: i64) {
        let target = table.target.as_deref();
        let is_checked = self.has_reported_start || target.is_some_and(LogTarget::has_offset);
        if is_checked || owned.announced.gone.is_some() {
            return;
        }

        let is_empty = target.is_none_or(|target| target.link.was_empty);
        let loss = if target.and_then(|target| target.offsets.numbering).is_some_and(|numbering| numbering.end > 0) {
            Loss::Discontinuity
        } else if owned.may_lack_start() {
            Loss::LateStart { empty_start: is_empty.then(|| owned.begins_at(offset)) }
        } else {
            return;
        };

        table.notes.insert("history", loss.gap(&owned.partition.topic, &table.ident));
        self.has_reported_start = true;
    }

    /// When a failed announcement is tried again.
    pub(crate) fn retry_at(&self) -> Option<Instant> {
        self.unapplied.as_ref()?.failure.as_ref().map(|(at, _)| *at)
    }

    /// Adds what the table knows to the facts that the group's offset stores.
    pub(crate) fn note<M: LogMode>(&self, table: &LogSink<M>, announced: &mut Announced) {
        let failed = self.unapplied.as_ref().filter(|unapplied| unapplied.failure.is_some());
        let unstored = self.unstored().filter(|received| !received.announcement.description.is_gone);

        let offsets = failed.map(|unapplied| unapplied.offset).into_iter();
        announced.unapplied_offset = offsets.chain(unstored.map(|received| received.place.offset)).min();
        announced.is_start_known |= self.has_reported_start;
        announced.lacks_table = !table.exists() && (announced.lacks_table || table.is_missing());
    }
}

/// Returns whether the announcement at `offset` concerns the table as it is now.
fn load<M: LogMode>(
    table: &mut LogSink<M>,
    (slot, owned): (Slot, &Owned),
    offset: i64,
    services: &Services,
    assignment: &Assignment,
) -> Result<bool, Failure> {
    naming::load(table, &owned.partition.topic, services, assignment)?;
    let Some(target) = &table.target else { return Ok(true) };
    if !target.lacks_record(slot, offset) || target.offsets.has_other_than(&owned.partition) {
        return Ok(false);
    }

    // The next commit of the group's offset removes the evidence of a skip.
    if target.has_offset() {
        skips::check(table, owned, services)?;
    }
    Ok(true)
}

/// Whether a failure would last until a user acts. It stops no table, because no row is lost.
fn is_lasting(failure: &Failure) -> bool {
    match failure {
        Failure::Record(_) => true,
        Failure::Task(error) => {
            error.kind != ErrorKind::Retriable && error::is_confined(error) && !TableGone::marks(error)
        }
        Failure::Rewind(_) | Failure::Table(_) => false,
    }
}

/// A record like those that follow an announcement, with null in each field of its value.
fn model(event: &Event<'_>, row: &Arc<connect::Schema>) -> SinkRecord {
    SinkRecord {
        value: Value::structure(Arc::clone(row), vec![Value::Null; row.fields.len()]),
        value_schema: Some(Arc::clone(row)),
        headers: Headers::new(),
        ..detached(&event.record.unpack())
    }
}

/// Adds the columns of `model` that the table lacks.
fn add_columns<M: LogMode>(
    target: &mut LogTarget<M>,
    model: &Event<'_>,
    offset: i64,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let needed = |target: &LogTarget<M>, last_field_id| -> Result<_, Rejection> {
        let stored = target.mapper.schema();
        let evolved = M::evolved(stored, last_field_id, model, &services.settings)?;
        Ok(evolved.and_then(|evolved| with_new_columns(stored, evolved)))
    };
    if needed(target, target.mapper.schema().highest_field_id())?.is_none() {
        return Ok(());
    }

    target.link.mode.note_alteration(offset);
    alter(target, services, assignment, |target| {
        let last_field_id = loaded(target.table.as_ref())?.metadata().last_column_id;
        Ok(needed(target, last_field_id)?.map(Alteration::new))
    })
}

/// `stored` with the columns that only `evolved` has, in their places. `None` if there are none.
fn with_new_columns(stored: &Schema, evolved: Schema) -> Option<Schema> {
    let mut fields = stored.fields.clone();
    for (index, field) in evolved.fields.into_iter().enumerate() {
        if stored.fields.iter().all(|old| old.id != field.id && old.name != field.name) {
            fields.insert(index.min(fields.len()), field);
        }
    }

    (fields.len() > stored.fields.len()).then(|| Schema::new(fields, stored.identifier_field_ids.clone()))
}
