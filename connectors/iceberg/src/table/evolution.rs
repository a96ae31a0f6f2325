//! Lets a history, or a table without a preset, follow the columns of its records.

use super::{
    Services, creation,
    sink::TableSink,
    target::{Link, Target, loaded},
};
use crate::{
    assignment::Assignment,
    config::{Keys, TableSettings},
    error::{Failure, Rejection},
    event::Event,
    row::{Effect, schema},
};
use levada_connector_api::{self as connect, ConnectorError};
use levada_iceberg::{Commit, Error, Schema, catalog::CatalogError};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use xxhash_rust::xxh3::xxh3_64;

/// Attempts to change the schema while others change it too.
const MAX_EVOLUTIONS: usize = 10;
/// Record schemas that are remembered as needing no evolution.
const MAX_CHECKED_SCHEMAS: usize = 16;

/// The recent kinds of mismatch between records and the table that reloading the table did not fix.
struct Mismatches {
    signatures: Vec<u64>,
    since: Instant,
}

impl Mismatches {
    /// Whether this mismatch justifies reloading the table. At most 32 reloads happen in five seconds.
    fn is_new(&mut self, signature: u64) -> bool {
        if self.since.elapsed() >= Duration::from_secs(5) {
            *self = Self { signatures: Vec::new(), since: Instant::now() };
        }
        self.signatures.len() < 32 && !self.signatures.contains(&signature)
    }
}

/// What a table has learned about the records that fit it.
pub(crate) struct Evolution {
    pub checked_schemas: Vec<Arc<connect::Schema>>,
    mismatches: Mismatches,
}

impl Default for Evolution {
    fn default() -> Self {
        Self { checked_schemas: Vec::new(), mismatches: Mismatches { signatures: Vec::new(), since: Instant::now() } }
    }
}

/// The link of a table whose columns only grow.
pub(super) trait Evolving: Link {
    fn evolution(&mut self) -> &mut Evolution;

    /// Changes the table's schema, of which the event needs `planned` as far as this task knows.
    fn evolve(
        table: &mut TableSink<Self>,
        target: &mut Target<Self>,
        planned: &Schema,
        event: &Event<'_>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure>;
}

/// Maps an event to the table's columns, which change first if they have to.
#[inline]
pub(super) fn map<L: Evolving>(
    table: &mut TableSink<L>,
    target: &mut Target<L>,
    event: &Event<'_>,
    services: &Services,
    assignment: &Assignment,
) -> Result<Effect, Failure> {
    let keys = &services.settings.keys;
    let mut effect = target.mapper.map(event, keys);

    let unknown = target.mapper.unknown_fields().map(|unknown| unknown.signature);
    let mismatch = effect.as_ref().err().map(|reason| xxh3_64(reason.to_string().as_bytes())).or(unknown);
    if let Some(mismatch) = mismatch.filter(|mismatch| target.link.evolution().mismatches.is_new(*mismatch)) {
        // Reload the table, because another writer may have changed its schema so that this record fits.
        target.reload(services, assignment)?;
        target.link.evolution().mismatches.signatures.push(mismatch);
        effect = target.mapper.map(event, keys);
    }

    if keys.evolve && event.has_row() {
        // A new record schema may require schema evolution even if this record fits, for example if its new field is null.
        let checked = &target.link.evolution().checked_schemas;
        let is_new = |schema: &&Arc<connect::Schema>| !checked.iter().any(|known| Arc::ptr_eq(known, schema));
        let new_schema = event.record.value_schema().filter(is_new);

        if new_schema.is_some() || effect.is_err() || target.mapper.unknown_fields().is_some() {
            let stored = target.mapper.schema();
            if let Some(planned) = needed(stored, stored.highest_field_id(), event, &table.settings, keys)? {
                L::evolve(table, target, &planned, event, services, assignment)?;
            }
            effect = target.mapper.map(event, keys);
        }
        if let Some(schema) = new_schema {
            let checked = &mut target.link.evolution().checked_schemas;
            checked.truncate(MAX_CHECKED_SCHEMAS - 1);
            checked.insert(0, Arc::clone(schema));
        }
    }
    let effect = effect?;

    // Each retry of a stopped table has to see whether the column was added.
    let outcome = table.check_unwritten(&target.mapper, services);
    outcome.inspect_err(|_| target.link.evolution().mismatches.signatures.clear())?;
    Ok(effect)
}

/// The schema that lets a table hold an event's row, unless that is `stored`.
pub(super) fn needed(
    stored: &Schema,
    last_field_id: i32,
    event: &Event<'_>,
    table: &TableSettings,
    keys: &Keys,
) -> Result<Option<Schema>, Rejection> {
    let Some(evolved) = schema::evolve(stored, last_field_id, event.row, keys)? else { return Ok(None) };

    // A record that is rejected anyway must not change the table.
    creation::check_fit(&evolved, event, table, keys)?;
    Ok(Some(evolved))
}

/// Commits the schema that an event needs, without a snapshot. `rejected` classifies one that the table cannot have.
pub(super) fn set_schema(
    target: &mut Target<impl Link>,
    (event, table): (&Event<'_>, &TableSettings),
    rejected: fn(&Error) -> Failure,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    for _ in 0..MAX_EVOLUTIONS {
        target.reload(services, assignment)?;
        let metadata = loaded(target.table.as_ref())?.metadata();
        let evolved = needed(target.mapper.schema(), metadata.last_column_id, event, table, &services.settings.keys)?;
        let Some(evolved) = evolved else { return Ok(()) };

        let commit = Commit::set_schema(metadata, evolved).map_err(|error| rejected(&error))?;
        match services.catalog.commit(&target.ident, &commit.requirements, &commit.updates) {
            Ok(committed) => return target.refresh(committed, services, assignment),
            Err(CatalogError::Conflict(_) | CatalogError::Unknown(_) | CatalogError::NotFound(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ConnectorError::retriable("its schema could not be changed because of concurrent changes").into())
}
