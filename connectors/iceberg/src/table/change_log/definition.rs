//! Creates a change log's table: for its first change, or from an announcement if it has no row yet.
//!
//! The latter is [provisional](crate::provisional). Its first change defines its columns once more, and removes the mark
//! before it is buffered. So an outdated announcement changes no table that has rows.
//!
//! Iceberg cannot drop a partition column, nor give its name to another. So only the first record partitions the table
//! by the source's columns.

use super::{
    link::{LogLink, LogMode, LogSink},
    naming,
};
use crate::{
    assignment::Assignment,
    described::{Described, Received},
    error::Failure,
    event::Event,
    home::{self, Home, home_of},
    provisional::{MARK, is_provisional},
    row::{redefinition, schema::partition_spec},
    table::{Services, creation, target::loaded},
};
use levada_connector_api::ConnectorError;
use levada_iceberg::{
    Commit, PartitionSpec, Schema,
    catalog::{CatalogError, NewTable},
};
use std::collections::BTreeMap;

/// Attempts to change the table while others change it too.
const MAX_ATTEMPTS: usize = 10;

/// Whether the table exists, and its next change defines its columns.
#[inline]
pub(super) fn awaits_first_change<M>(table: &LogSink<M>) -> bool {
    table.target.as_ref().is_some_and(|target| target.link.is_provisional)
}

/// Lets a change create a missing table, or define a provisional one. A new table stores the last announcement before it.
pub(super) fn define_by_change<M: LogMode>(
    table: &mut LogSink<M>,
    (event, announced): (&Event<'_>, Option<&Received>),
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let new = new_table(table, event, announced, services)?;
    creation::check_fit(&new.schema, event, &table.settings, &services.settings.keys)?;
    if !table.exists() {
        return create(table, &new, event, services, assignment);
    }

    redefine(table, &new.schema, true, services, assignment)?;
    if let Some(target) = &mut table.target {
        target.link.is_provisional = false;
    }
    Ok(())
}

/// Gives a missing or provisional table the columns of `model`, which has no values.
pub(super) fn define_empty<M: LogMode>(
    table: &mut LogSink<M>,
    (model, announced): (&Event<'_>, Option<&Received>),
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let mut new = new_table(table, model, announced, services)?;
    if table.exists() {
        return redefine(table, &new.schema, false, services, assignment);
    }

    new.properties.insert(MARK.to_owned(), "true".to_owned());
    if table.settings.partition_by.iter().any(|term| term.column != services.settings.added.commit_time) {
        new.spec = PartitionSpec::default();
    }
    create(table, &new, model, services, assignment)
}

fn new_table<M: LogMode>(
    table: &LogSink<M>,
    event: &Event<'_>,
    announced: Option<&Received>,
    services: &Services,
) -> Result<NewTable, Failure> {
    let mut new = creation::definition(M::define(event, &table.settings, &services.settings)?, services);
    M::mark(&mut new.properties);

    let announced = announced.filter(|received| !received.announcement.description.is_gone);
    new.properties.extend(announced.map(|received| Described::first(received, 0).property(None)));
    if table.ident != table.home {
        new.properties.insert(home::PROPERTY.to_owned(), Home::of_new(&table.home).value());
    }
    Ok(new)
}

fn create<M: LogMode>(
    table: &mut LogSink<M>,
    new: &NewTable,
    event: &Event<'_>,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let topic = event.record.original_topic();
    if table.ident != table.home {
        services.directory.lock().outdate(topic);
    }

    let created = creation::create(&table.ident, new, services)?;
    if home_of(&created.metadata, &table.ident) != table.home {
        table.mark_stale();
        return Err(ConnectorError::retriable("a renamed table has just taken its name").into());
    }

    let link = LogLink::new(topic, &table.home, &created.metadata, &table.settings.branch, &services.settings);
    table.adopt(created, link, services, assignment)?;
    naming::follow(table, services, assignment)
}

fn redefine<M: LogMode>(
    table: &mut LogSink<M>,
    wanted: &Schema,
    is_final: bool,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let Some(target) = &mut table.target else { return Ok(()) };

    for _ in 0..MAX_ATTEMPTS {
        target.reload(services, assignment)?;
        let metadata = loaded(target.table.as_ref())?.metadata();
        if !is_provisional(metadata) {
            return Ok(());
        }

        let removed = Vec::from_iter(is_final.then(|| MARK.to_owned()));
        let mut commit = Commit::set_properties(metadata, &target.branch, BTreeMap::new(), removed);
        let schema =
            redefinition::redefine(metadata.schema()?, wanted, metadata.last_column_id, &target.partition_columns);
        if let Some(schema) = schema.clone() {
            let change = Commit::set_schema(metadata, schema).map_err(|error| Failure::unfollowed(&error))?;
            commit.requirements.retain(|own| !change.requirements.contains(own));
            commit.requirements.extend(change.requirements);
            commit.updates.extend(change.updates);
        }

        // Another engine may have partitioned it already.
        if is_final && target.partition_columns.is_empty() && !table.settings.partition_by.is_empty() {
            let schema = schema.as_ref().unwrap_or(metadata.schema()?);
            let spec = partition_spec(schema, &services.settings.keys, &table.settings)?;
            commit.select_spec(metadata, PartitionSpec { spec_id: metadata.next_spec_id(), ..spec });
        }
        if commit.updates.is_empty() {
            return Ok(());
        }

        match services.catalog.commit(&table.ident, &commit.requirements, &commit.updates) {
            Ok(committed) => return target.refresh(committed, services, assignment),
            Err(CatalogError::Conflict(_) | CatalogError::Unknown(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ConnectorError::retriable("its schema could not be changed because of concurrent changes").into())
}
