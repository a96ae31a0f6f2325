//! Plans the [`Transition`]s with which a mirrored table follows its source: a new schema, and the beginning and the end
//! of a resynchronization. Each stores the table's state and its offsets.

use crate::{
    assignment::{Assignment, Slot},
    config::Keys,
    error::Failure,
    index::count_missing,
    mirror::{Followed, Layout, Resyncing, Rules, Shape, State, Tracked},
    staging::{RESYNC_BRANCH, Staging},
    table::{
        Services,
        target::{Target, loaded},
        transition::{Rows, Transition},
    },
};
use levada_connector_api::ConnectorError;
use levada_iceberg::{Error, MAIN_BRANCH, Schema, Table, TableMetadata};
use levada_table_sync::target::follower::{
    Count, Discrepancies, Outcome, ResyncEnd, Step, TableError, Warning, is_replay,
};
use std::sync::Arc;

/// A transition, with the state that the table has afterwards.
pub(super) struct StateChange {
    state: State,
    /// The schema that records are written in afterwards.
    schema: Schema,
    rows: Rows,
    /// Whether the record needs nothing else.
    consumes: bool,
}

/// Plans for a table that was just loaded.
pub(super) struct Planner<'a> {
    /// As the catalog has it.
    metadata: &'a TableMetadata,
    /// With the schema that records are written in.
    table: &'a Table,
    tracked: &'a Tracked,
    target: &'a Target<Tracked>,
    keys: &'a Keys,
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        target: &'a Target<Tracked>,
        metadata: &'a TableMetadata,
        keys: &'a Keys,
    ) -> Result<Self, Failure> {
        Ok(Self { metadata, table: loaded(target.table.as_ref())?, tracked: &target.link, target, keys })
    }

    /// A transition that changes only the state.
    pub(super) fn store(&self, change: impl FnOnce(&mut State)) -> Result<StateChange, Failure> {
        let (mut state, schema) = (self.tracked.state.clone(), self.table.metadata().schema()?.clone());
        change(&mut state);
        Ok(StateChange { state, schema, rows: Rows::Keep, consumes: false })
    }

    /// The next commit that the step of a record needs, if there is one.
    pub(super) fn next(
        &self,
        step: Step,
        (slot, offset): (Slot, i64),
        shape: &Shape,
        services: &Services,
    ) -> Result<Option<StateChange>, Failure> {
        if matches!(step, Step::Alter | Step::Write(_) | Step::End(_))
            && let Some(alteration) = self.follow(shape, offset)?
        {
            return Ok(Some(alteration));
        }

        match step {
            Step::Skip => Ok(None),
            Step::Alter | Step::Write(_) => self.warn_of_duplicates(slot),
            Step::Begin => self.begin(shape, offset).map(Some),
            Step::End(end) => Ok(Some(StateChange { consumes: true, ..self.end(end, services)? })),
            Step::Reset { discrepancies, consumes } => {
                Ok(Some(StateChange { consumes, ..self.discard(discrepancies)? }))
            }
        }
    }

    fn derive(
        &self,
        stored: Option<&Layout>,
        schema: &Schema,
        shape: &Shape,
        is_empty: bool,
    ) -> Result<Followed, Failure> {
        let (is_created, last_field_id) = (self.tracked.state.is_created, self.metadata.last_column_id);
        let rules = Rules { keys: self.keys, is_created, is_empty, last_field_id };
        let mut followed =
            Layout::follow(stored, schema, shape, rules).map_err(|it| TableError::record(it.to_string()))?;

        if !self.keys.evolve {
            let has_same_columns = |new: &Schema| {
                let column = |field: &levada_iceberg::Field| (field.id, field.name.clone(), field.kind.clone());
                new.fields.iter().map(column).eq(schema.fields.iter().map(column))
            };
            if !has_same_columns(&followed.schema) {
                let reason = "the source table has other columns; set iceberg.tables.evolve-schema-enabled=true";
                return Err(ConnectorError::config(reason).into());
            }
            followed.schema = schema.clone();
        }
        Ok(followed)
    }

    /// Changes the columns in place.
    fn follow(&self, shape: &Shape, offset: i64) -> Result<Option<StateChange>, Failure> {
        let (state, schema) = (&self.tracked.state, self.table.metadata().schema()?);
        let (stored, description) = (state.active(), &shape.description);
        if let Some(stored) = stored.filter(|stored| description.version < stored.description.version) {
            if offset < state.changed_at || stored.succeeds(description) {
                return Ok(None);
            }
            if is_replay(&stored.description, description) {
                return Err(TableError::record(
                    "the source describes it with an earlier version and other columns, as after a reset of its offsets",
                ).into());
            }
        }

        let is_new = stored.is_none() && self.is_empty()?;
        let (mut followed, mut superseded_below) =
            (self.derive(stored, schema, shape, is_new)?, state.superseded_below);
        if followed.has_other_key {
            if !self.is_empty()? {
                return Err(TableError::record(
                    "the source table has another key, and no resynchronization has brought its rows",
                )
                .into());
            }
            followed = self.derive(stored, schema, shape, true)?;
            superseded_below = if state.resync.is_some() { superseded_below } else { offset };
        }

        let Followed { layout, schema: new, .. } = followed;
        let schema_id = self.metadata.schema_id_for(&new);
        if stored == Some(&layout) && schema_id == self.metadata.schema_id_for(schema) {
            return Ok(None);
        }

        let mut state = State { source: Some(source(shape)), superseded_below, changed_at: offset, ..state.clone() };
        match &mut state.resync {
            Some(resync) => (resync.layout, resync.staging.schema_id) = (layout, schema_id),
            None => state.layout = Some(layout),
        }

        let has_no_offsets = self.target.cursors.values().all(|cursor| cursor.committed.is_none());
        if has_no_offsets && self.may_get_duplicates(&state)? {
            state.discrepancies.warn(Warning::Duplicates);
        }
        Ok(Some(StateChange { state, schema: new, rows: Rows::Keep, consumes: false }))
    }

    fn warn_of_duplicates(&self, slot: Slot) -> Result<Option<StateChange>, Failure> {
        let has_no_offsets = self.target.cursors.get(&slot).is_none_or(|cursor| cursor.committed.is_none());
        (has_no_offsets && self.may_get_duplicates(&self.tracked.state)?)
            .then(|| self.store(|state| state.discrepancies.warn(Warning::Duplicates)))
            .transpose()
    }

    fn may_get_duplicates(&self, state: &State) -> Result<bool, Failure> {
        Ok(state.resync.is_none() && state.active().is_some_and(Layout::is_keyless) && !self.is_empty()?)
    }

    fn is_empty(&self) -> Result<bool, Failure> {
        Ok(self.table.live_files(&self.target.branch)?.data.is_empty())
    }

    /// Begins a resynchronization, also in place of an unfinished one. All rows are replaced, so any description can be followed.
    fn begin(&self, shape: &Shape, offset: i64) -> Result<StateChange, Failure> {
        let state = &self.tracked.state;
        let Followed { layout, schema, .. } = match &state.layout {
            // A replay. The resynchronization's records are mapped to today's columns.
            Some(layout) if offset < state.changed_at && shape.description.version < layout.description.version => {
                Followed { layout: layout.clone(), schema: self.metadata.schema()?.clone(), has_other_key: false }
            }
            stored => self.derive(stored.as_ref(), self.metadata.schema()?, shape, true)?,
        };

        let source = Some((layout.description.schema.clone(), layout.description.name.clone()));
        let resync = Resyncing { layout, staging: Staging::begin(self.metadata, &schema, offset, self.target.staging) };
        let state = State { source, resync: Some(resync), changed_at: state.changed_at.max(offset), ..state.clone() };
        Ok(StateChange { state, schema, rows: Rows::Begin, consumes: true })
    }

    /// How many of the `rows` that readers see are not among those of the resynchronization.
    fn count_missing(&self, stored: &Layout, new: &Layout, rows: u64, services: &Services) -> Result<u64, Failure> {
        let (old_schema, new_schema) = (self.metadata.schema()?, self.table.metadata().schema()?);
        let field = |schema: &Schema, id| schema.fields.iter().find(|field| field.id == id).cloned();
        let (old_fields, new_fields): (Vec<_>, Vec<_>) = stored
            .identifying_fields(new)
            .filter_map(|(old, new)| field(old_schema, old).zip(field(new_schema, new)))
            .unzip();

        let head = |branch: &str| self.metadata.head(branch).map(|head| head.snapshot_id);
        let mut deletes = rows;
        if let Some((old, new)) = head(&self.target.published_branch).or(head(MAIN_BRANCH)).zip(head(RESYNC_BRANCH))
            && !old_fields.is_empty()
        {
            let total = rows + self.count(RESYNC_BRANCH)?;
            let (old, new) = (self.table.scan(old, &old_fields)?, self.table.scan(new, &new_fields)?);
            deletes = count_missing(old, new, Arc::clone(&services.pages), |done| {
                services.report_step("checking a resynchronization", done as usize, total as usize);
                if services.context.cancelled() { Err(ConnectorError::cancelled()) } else { Ok(()) }
            })?;
        }
        Ok(deletes)
    }

    fn end(&self, mut end: ResyncEnd, services: &Services) -> Result<StateChange, Failure> {
        let state = &self.tracked.state;
        let resync = state.resync.as_ref().ok_or_else(|| ConnectorError::fatal("it is not being resynchronized"))?;
        let (stored, new) = (state.layout.as_ref().unwrap_or(&resync.layout), &resync.layout);

        while let Some(count) = end.next_count() {
            let result = match count {
                Count::Rows => self.count(&self.target.published_branch)?,
                Count::Missing { rows } => self.count_missing(stored, new, rows, services)?,
            };
            end.counted(count, result);
        }

        let (mut discrepancies, table) = (state.discrepancies.clone(), new.description.qualified());
        if end.conclude(&mut discrepancies, &table, &stored.description, &new.description) == Outcome::Discard {
            return self.discard(discrepancies);
        }

        let transition = self.store(|state| {
            (state.layout, state.superseded_below) = (Some(resync.layout.clone()), resync.staging.offset);
            (state.resync, state.discrepancies) = (None, discrepancies);
        })?;
        let schema = resync.staging.schema_to_publish(self.metadata, &transition.schema)?;
        Ok(StateChange { schema, rows: Rows::Publish, ..transition })
    }

    fn discard(&self, discrepancies: Discrepancies) -> Result<StateChange, Failure> {
        let transition = self.store(|state| (state.resync, state.discrepancies) = (None, discrepancies))?;
        Ok(StateChange { schema: self.metadata.schema()?.clone(), rows: Rows::Discard, ..transition })
    }

    fn count(&self, branch: &str) -> Result<u64, Error> {
        let files = self.table.live_files(branch)?.data;
        files.iter().map(|live| Ok(live.file.record_count - self.table.deleted_positions(live)?.len())).sum()
    }
}

fn source(shape: &Shape) -> (String, String) {
    (shape.description.schema.clone(), shape.description.name.clone())
}

impl StateChange {
    /// Commits it on top of `metadata`, unless another commit was first. `record` is the one that caused it. The table's
    /// buffer must be empty.
    pub(super) fn commit(
        self,
        target: &mut Target<Tracked>,
        metadata: &TableMetadata,
        record: Option<(Slot, i64)>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let mut offsets = target.offsets.clone();
        if let Some((owned, offset)) = record.and_then(|(slot, offset)| Some((assignment.get(slot)?, offset))) {
            let next = offset + i64::from(self.consumes);
            offsets.advance(&owned.partition, owned.topic_id.as_deref(), offset, next, owned.max_timestamp);
        }

        let mut change = offsets.into_change(metadata, &target.offsets_key);
        change.set_properties.extend([self.state.property()]);

        let turns = Arc::clone(&target.turns);
        let _turn = turns.wait(services.context.cancelled());
        Transition { schema: self.schema, rows: self.rows, change }.commit(target, metadata, services, assignment)
    }
}
