//! A table without a preset: any topic may feed it, with plain rows or with Debezium's events.

use super::{
    Services, creation,
    evolution::{self, Evolution, Evolving},
    sink::{TableSink, gap, rewind},
    target::{Link, Target},
};
use crate::{
    assignment::{Assignment, Slot},
    config::Routing,
    directory::Located,
    error::{Failure, Rejection},
    event::{Action, Event},
    row::schema,
};
use levada_connector_api::Diagnostic;
use levada_iceberg::{Schema, TableMetadata, catalog::TableIdent};
use std::sync::Arc;

/// What the task knows of such a table once it is loaded.
#[derive(Default)]
pub(crate) struct Plain {
    evolution: Evolution,
    /// Whether the table's columns are those of a Debezium envelope, so that events are stored as they are.
    stores_envelopes: bool,
}

impl Link for Plain {
    fn topic(&self) -> Option<&str> {
        None
    }

    fn refresh(target: &mut Target<Self>, metadata: &mut Arc<TableMetadata>, _: &Services) -> Result<bool, Failure> {
        let fields = &metadata.schema()?.fields;
        target.link.stores_envelopes = ["op", "after"].iter().all(|name| fields.iter().any(|it| it.name == *name));
        Ok(true)
    }
}

impl Evolving for Plain {
    fn evolution(&mut self) -> &mut Evolution {
        &mut self.evolution
    }

    fn evolve(
        table: &mut TableSink<Self>,
        target: &mut Target<Self>,
        _planned: &Schema,
        event: &Event<'_>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let record = (event, &table.settings);
        evolution::set_schema(target, record, |error| Rejection::new(error).into(), services, assignment)
    }
}

/// Takes the events that are routed to one name.
pub(crate) struct PlainWriter {
    pub table: TableSink<Plain>,
    /// Whether this task has routed a Debezium event here.
    has_changes: bool,
}

impl PlainWriter {
    pub(super) fn new(ident: TableIdent, services: &Services) -> Self {
        Self { table: TableSink::new(ident, services), has_changes: false }
    }

    pub(super) fn load(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        self.table.load(services, assignment, |ident| Located::at(&*services.catalog, ident), |_, _| Plain::default())
    }

    /// Buffers an event's operation, unless the table has that record already.
    pub(super) fn accept(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let keys = &services.settings.keys;
        if self.table.is_closed() {
            self.open(event, services, assignment)?;
        }
        if self.table.has_record(event.record, slot, assignment)? {
            return Ok(());
        }

        // A table that mirrors a source table can also have the columns of an envelope, so its columns alone do not
        // decide.
        let is_log = |target: &Target<Plain>| {
            target.link.stores_envelopes && !target.offsets.has_changes && event.row.member("op").is_none()
        };
        let is_stored_whole = event.is_envelope && self.table.target.as_deref().is_some_and(is_log);
        let event = &if is_stored_whole { Event::plain(event.record) } else { *event };

        self.has_changes |= event.is_envelope;
        let has_changes = self.has_changes;
        if event.action == Action::Tombstone && !self.table.deletes_by_tombstone(event.record, has_changes, keys)? {
            return Ok(());
        }

        // Without a table there is nothing to delete.
        self.table.with_target(|table, target| {
            let effect = evolution::map(table, target, event, services, assignment)?;
            table.push(target, effect, event, slot, keys, assignment)?;

            target.offsets.has_changes |= has_changes;
            Ok(())
        })
    }

    /// Loads the table, or creates it for an event.
    fn open(&mut self, event: &Event<'_>, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        let keys = &services.settings.keys;
        self.load(services, assignment)?;
        if self.table.exists() {
            return Ok(());
        }

        creation::check_allowed(keys)?;
        if !event.has_row() {
            return Ok(());
        }

        let new = creation::definition(schema::create(event, keys, &self.table.settings)?, services);
        creation::check_fit(&new.schema, event, &self.table.settings, keys)?;

        let loaded = creation::create(&self.table.ident, &new, services)?;
        let is_empty = loaded.metadata.snapshots.is_empty();
        self.table.adopt(loaded, Plain::default(), services, assignment)?;
        if is_empty {
            self.note_late_creation(services, assignment);
        }
        Ok(())
    }

    fn note_late_creation(&mut self, services: &Services, assignment: &Assignment) {
        let has_skipped = assignment.iter().any(|(_, owned)| owned.start > Some(0));
        // With routing, only the consumer group's offset metadata shows that earlier records went to a table of this
        // name.
        let has_existed = self.table.target.as_ref().is_some_and(|target| {
            assignment.iter().any(|(_, owned)| owned.table_offsets.contains_key(&target.fingerprint))
        });
        if has_existed || (has_skipped && matches!(services.settings.routing, Routing::All(_))) {
            let text = format!(
                "table {} was created after the connector had begun to read, so it lacks earlier records",
                self.table.ident
            );
            self.table.notes.insert("created", gap(Diagnostic::degraded(text).with_remedy(rewind(services))));
        }
    }
}
