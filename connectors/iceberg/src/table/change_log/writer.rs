//! Takes the records of one topic with `preset=changes`, and passes each to the step that it asks for.

use super::{
    announcement::Announcements,
    definition, description,
    link::{LogMode, LogSink, LogTarget},
    naming, refill, resend, skips,
};
use crate::{
    assignment::{Assignment, Owned, Slot},
    described::{Columns, Place, Received},
    error::{Failure, Rejection, TableGone},
    event::{Action, Event},
    refill::Refill,
    resend::Resend,
    route::table_of_topic,
    table::{
        Services, creation,
        sink::{TableSink, gap},
    },
};
use levada_connector_api::{ConnectorError, Diagnostic, cluster::with_empty_start};
use levada_iceberg::catalog::TableIdent;
use levada_table_format::records::{HoldEnd, OpenRefill, RefillMark};
use std::{collections::BTreeMap, sync::Arc, time::Instant};

/// The table of one topic.
pub(crate) struct LogWriter<M> {
    pub table: LogSink<M>,
    pub announcements: Announcements,
    topic: Arc<str>,
    /// Whether no change has shown the table's name after the user's transforms yet.
    pub is_name_guessed: bool,
}

/// The table for the changes of a topic whose name after the transforms is `routed`. An invalid name fails when the table
/// is loaded, which stops no other table.
pub(crate) fn table_name(routed: &str, services: &Services) -> Result<TableIdent, Rejection> {
    let name = table_of_topic(&services.settings.routing, routed);
    let name = name.ok_or_else(|| Rejection::new("it has no name; set iceberg.tables.name-template"))?;
    Ok(TableIdent::split(&name))
}

impl<M: LogMode> LogWriter<M> {
    pub(crate) fn new(topic: &Arc<str>, ident: TableIdent, services: &Services) -> Self {
        Self {
            table: TableSink::new(ident, services),
            announcements: Announcements::default(),
            topic: Arc::clone(topic),
            is_name_guessed: false,
        }
    }

    pub(crate) fn load(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        naming::load(&mut self.table, &self.topic, services, assignment)
    }

    /// Whether the next event has to wait for the catalog.
    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.table.is_closed() || self.table.target.as_deref().is_some_and(M::needs_preparation)
    }

    fn is_provisional(&self) -> bool {
        definition::awaits_first_change(&self.table)
    }

    /// Loads or creates the table ahead of a batch's first change. `announcement` is the last one before that in the batch.
    pub(crate) fn open_ahead(
        &mut self,
        (event, announcement): (&Event<'_>, Option<&Event<'_>>),
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let Some(&(_, owned)) = assignment.of_topic(Some(&self.topic)).first() else { return Ok(()) };

        // A history that was deleted begins with earlier changes, which may have other columns.
        self.load(services, assignment)?;
        if !M::REPLACES_ROWS && !self.table.exists() && !owned.table_offsets.is_empty() {
            return Ok(());
        }

        let received = announcement.and_then(|event| description::received(event, &event.announcement().ok()??, owned));
        self.open(event, received.as_ref(), services, assignment)
    }

    /// Loads the table, or creates it for an event. `upcoming` is an announcement before it that has yet to be taken.
    fn open(
        &mut self,
        event: &Event<'_>,
        upcoming: Option<&Received>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        self.load(services, assignment)?;
        match self.table.target.as_deref_mut() {
            Some(target) if M::needs_preparation(target) => return M::prepare(target, services, assignment),
            Some(_) => return Ok(()),
            None => creation::check_allowed(&services.settings.keys)?,
        }

        if event.has_row() {
            let announced = upcoming.or(self.announcements.unstored());
            definition::define_by_change(&mut self.table, (event, announced), services, assignment)
        } else {
            Ok(())
        }
    }

    /// Takes the table that the topic's first change names, and returns whether that is another. Nothing is buffered yet.
    #[inline]
    pub(crate) fn confirm_name(&mut self, event: &Event<'_>, services: &Services) -> Result<bool, Rejection> {
        if !self.is_name_guessed || event.action == Action::Announce {
            return Ok(false);
        }

        let named = table_name(event.record.topic(), services)?;
        let is_other = named != self.table.home;
        if is_other {
            let announcements = std::mem::take(&mut self.announcements);
            *self = Self { announcements, ..Self::new(&self.topic, named, services) };
        }

        self.is_name_guessed = false;
        Ok(is_other)
    }

    /// Takes a record, unless the table has it already.
    pub(crate) fn accept(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        match self.take_record(event, slot, services, assignment) {
            // A history may not skip a change, and the other tables need not wait for it.
            Err(Failure::Record(reason)) if !services.settings.tolerates_errors => {
                let offset = event.record.offset();
                Err(ConnectorError::retriable(format!("the change at offset {offset} does not fit: {reason}")).into())
            }
            outcome => outcome,
        }
    }

    fn take_record(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        if let Some(announcement) = event.announcement()? {
            return self.announcements.take(&mut self.table, (event, &announcement), slot, services, assignment);
        }
        if event.has_row() {
            self.announcements.supersede();
        }

        if self.is_closed() {
            self.open(event, None, services, assignment)?;
        }
        self.announcements.store(&mut self.table, services, assignment)?;
        if self.is_provisional() && event.has_row() {
            definition::define_by_change(&mut self.table, (event, None), services, assignment)?;
        }

        let loaded = self.table.target.as_deref_mut().zip(assignment.get(slot));
        match loaded
            .and_then(|(target, owned)| description::with_present_names(target, event, owned, &services.settings))
        {
            Some(record) => self.take_loaded(&Event::plain(&record), slot, services, assignment),
            None => self.take_loaded(event, slot, services, assignment),
        }
    }

    /// Takes a change or an end marker, once the table is loaded.
    #[inline]
    fn take_loaded(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let place = (slot, event.record.offset());
        let is_new = !self.table.has_record(event.record, slot, assignment)?;
        match RefillMark::of(event.record.headers()) {
            Some(_) if !is_new => Ok(()),
            Some(RefillMark::Begin) => {
                if resend::begin(&mut self.table, event, slot, services, assignment)? {
                    return Ok(());
                }

                self.table
                    .after_flush(services, assignment, |target| refill::begin(target, place, services, assignment))?;
                resend::note_truncation(&mut self.table, event, slot, services, assignment)?;
                self.take_change(event, slot, services, assignment)
            }
            Some(RefillMark::End(_)) => {
                resend::end_at_marker(&mut self.table, place, services, assignment)?;
                refill::end_at_marker(&mut self.table, place, services, assignment)
            }
            // No read of all rows precedes it, so it must not end a resend whose own marker was skipped (invariant 15).
            None if event.action == Action::Announce && is_new && HoldEnd::of(event.record.headers()).is_some() => {
                refill::end_at_marker(&mut self.table, place, services, assignment)
            }
            None if event.action == Action::Announce => Ok(()),
            None => {
                if is_new {
                    self.take_change(event, slot, services, assignment)?;
                }
                refill::end_at_truncation(&mut self.table, event, slot, services, assignment)
            }
        }
    }

    fn take_change(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let keys = &services.settings.keys;
        if event.action == Action::Tombstone && !self.table.deletes_by_tombstone(event.record, false, keys)? {
            return Ok(());
        }

        self.table.with_target(|table, target| {
            description::check_first_row(target, event, &services.settings);
            M::take(table, target, event, slot, services, assignment)
        })
    }

    /// Commits the buffer, and applies an announcement below `cut_offset`. Returns whether the rows have got a snapshot.
    pub(crate) fn commit(
        &mut self,
        cut_offset: Option<i64>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<bool, Failure> {
        let has_committed = self.table.commit(services, assignment)?;
        self.announcements.apply_due(&mut self.table, cut_offset, services, assignment)?;
        self.retry_name(services, assignment)?;
        Ok(has_committed)
    }

    /// When [`Self::commit`] has work even without a record.
    pub(crate) fn due_at(&self) -> Option<Instant> {
        let name_retry = self.table.target.as_ref().and_then(|target| target.link.name_retry);
        self.announcements.retry_at().into_iter().chain(name_retry.map(|(at, _)| at)).min()
    }

    fn retry_name(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        let Some(target) = self.table.target.as_deref().filter(|_| self.table.buffered_records() == 0) else {
            return Ok(());
        };

        // A lane outlives its partition, and then belongs to another task.
        let is_due = target.is_renaming || target.link.name_retry.is_some_and(|(at, _)| at <= Instant::now());
        if is_due && !assignment.of_topic(Some(&self.topic)).is_empty() {
            self.table.mark_stale();
            self.load(services, assignment)?;
        }
        Ok(())
    }

    /// Gives the worker the table's descriptions, if they have changed. After a failure, the next call tries again.
    pub(crate) fn report_descriptions(&mut self, services: &Services) {
        let Some(target) = &mut self.table.target else { return };
        if let Err(failure) = description::report(target, services) {
            let error = failure.of_table(&target.ident);
            tracing::debug!(%error, "the descriptions could not be reported");
        }
    }

    pub(crate) fn has_unreported_descriptions(&self) -> bool {
        self.table.target.as_ref().is_some_and(|target| target.link.unreported_descriptions.is_some())
    }

    /// Whether the loaded table has stored that its source table is gone.
    pub(crate) fn has_gone_source(&self) -> bool {
        self.table.target.as_ref().is_some_and(|target| target.link.described.is_gone())
    }

    /// Loads a known table again. If a user has dropped it after its source table was gone, and the lane `is_idle`, it is
    /// forgotten. Returns whether it was.
    pub(crate) fn forget_if_dropped(
        &mut self,
        is_idle: bool,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<bool, Failure> {
        if !self.table.exists() {
            return Ok(false);
        }

        match self.load(services, assignment) {
            // Users drop such a table, as its report asks them to.
            Err(Failure::Task(error))
                if TableGone::marks(&error) && is_idle && assignment.gone(&self.topic).is_some() =>
            {
                self.table.unload(services);
                self.announcements = Announcements::default();
                Ok(true)
            }
            outcome => outcome.map(|()| false),
        }
    }

    /// Loads a table that the connector has written before, and reports it if it is gone or has skipped changes.
    pub(crate) fn check(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        let partitions = assignment.of_topic(Some(&self.topic));
        let Some((owned, start)) = partitions.iter().find_map(|(_, owned)| Some((owned, owned.start?))) else {
            return Ok(());
        };

        self.load(services, assignment)?;
        skips::check(&mut self.table, owned, services)?;

        // Users drop the table of a gone source table, and nothing could fill it again.
        let was_written = owned.is_trimmed || !owned.table_offsets.is_empty();
        if was_written && !self.table.exists() && owned.announced.gone.is_none() {
            let text =
                format!("table {} does not exist, although the sink has written its topic before", self.table.ident);
            // A restart finds the same gap, and must not undo its dismissal.
            let report = gap(Diagnostic::degraded(text)).with_occurrence(format!("missing at {start}"));
            self.table.notes.insert("history", with_empty_start(report.with_topic(&*self.topic), start));
        }
        Ok(())
    }

    /// Where a new sink continues a loaded table.
    pub(crate) fn end_offset(&self, owned: &Owned) -> Option<i64> {
        let target = self.table.target.as_ref()?;
        target.link.read_end_offset(&target.offsets, owned)
    }

    /// The refill whose end the table's readers wait for.
    pub(crate) fn refill(&self) -> Option<&Refill> {
        self.table.target.as_ref()?.link.refill.as_ref()
    }

    /// The unfinished refill, whether it is staged or not.
    pub(crate) fn open_refill(&self) -> Option<OpenRefill> {
        let link = &self.table.target.as_ref()?.link;

        let staged = link.refill.as_ref().map(|refill| OpenRefill::Staged(refill.staging.offset));
        staged.or(link.resend.map(Resend::open_refill))
    }

    /// See [`refill::awaits_truncation_in_vain`].
    pub(crate) fn awaits_truncation_in_vain(&self, services: &Services) -> bool {
        self.table.target.as_deref().is_some_and(|target| refill::awaits_truncation_in_vain(target, services))
    }

    /// See [`refill::publish_early`].
    pub(crate) fn publish_early(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        self.table.with_target(|_, target| refill::publish_early(target, services, assignment))
    }

    /// Forgets a partition, with its buffered records.
    pub(crate) fn forget(&mut self, slot: Slot) {
        self.announcements.forget(slot);
        self.table.forget(slot);
    }

    /// See [`TableSink::shed`]. An announcement is read again after the dropped records.
    pub(crate) fn shed(&mut self) -> BTreeMap<Slot, i64> {
        let dropped = self.table.shed();
        for slot in dropped.keys() {
            self.announcements.forget(*slot);
        }
        dropped
    }
}

/// Gives the mapped row of a change its place after the table's other changes, and reports a loss that precedes it.
#[inline]
pub(crate) fn number<M: LogMode>(
    table: &mut LogSink<M>,
    target: &mut LogTarget<M>,
    (event, is_truncation): (&Event<'_>, bool),
    owned: Option<&Owned>,
    services: &Services,
) -> Result<(), Failure> {
    let settings = &services.settings;
    let Some(owned) = owned else { return Ok(()) };

    if target.buffer.operations.is_empty() {
        let skip = skips::loss(target, owned, services)?;
        target.link.begin(&target.offsets, owned, event.record.offset(), skip)?;

        let link = &mut target.link;
        link.rewound = None;
        if !M::REPLACES_ROWS && target.offsets.numbering.is_some_and(|stored| link.base > stored.base) {
            let first = Place { topic_id: owned.topic_id.clone(), offset: event.record.offset() };
            let columns = Columns { schema: target.mapper.schema(), ignores_case: settings.keys.case_insensitive };
            link.rewound = link.described.rewound(&first, link.base, columns);
        }
    }

    if target.link.base > 0 && event.has_row() {
        target.mapper.shift(&settings.added.offset, target.link.base, &settings.keys);
    }
    if let Some(report) = target.link.take_loss(is_truncation, &table.ident) {
        table.notes.insert("history", report);
    }
    Ok(())
}
