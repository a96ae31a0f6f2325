//! Finds the table of a change log, and gives it the name of its source table if the catalog renames tables in place.
//!
//! A table is created at its [home](crate::home). It then takes the name that the template gives its description's
//! `named_topic`. While that name is taken, its rows are written under the one that it has.

use super::link::{LogLink, LogMode, LogSink, LogTarget};
use crate::{
    assignment::Assignment,
    described::Described,
    directory::{self, Located},
    error::{Failure, TableGone},
    home::{self, Home, home_of, spare_name},
    kinds::NAME_TAKEN,
    provisional::is_provisional,
    route::table_of_topic,
    table::{
        Services,
        rename::{self, Holder, Renamed},
        transition,
    },
};
use levada_backoff::Backoff;
use levada_connector_api::Diagnostic;
use levada_iceberg::{
    Commit, MAIN_BRANCH, TableMetadata,
    catalog::{Catalog, CatalogError, TableIdent},
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The pauses between the attempts to take a name that is not available.
const RETRIES: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(300));
/// The subject of the report about that name.
const NAME: &str = "name";

impl<M: LogMode> Renamed for LogLink<M> {
    /// Some catalogs cannot rename, and the sink has worked with them before.
    const OUTLASTS_REJECTION: bool = true;

    fn former_name(&self) -> Option<TableIdent> {
        self.former_name.clone()
    }

    fn store_former_name(
        target: &mut LogTarget<M>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let stored = Home::leaving(&target.link.home, &target.ident, &target.uuid).value();
        transition::set_property(target, home::PROPERTY, Some(&stored), services, assignment)
    }
}

/// Loads the table of a topic if it exists and is not up to date, under whichever name it has.
pub(super) fn load<M: LogMode>(
    table: &mut LogSink<M>,
    topic: &Arc<str>,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    if !table.is_closed() {
        return Ok(());
    }

    let home = table.home.clone();
    let link =
        |metadata: &TableMetadata, branch: &str| LogLink::new(topic, &home, metadata, branch, &services.settings);
    match table.load(services, assignment, |_| locate(&home, topic, services, assignment), link) {
        // Another task, or an attempt without a response, may have renamed it.
        Err(Failure::Task(error)) if TableGone::marks(&error) && services.catalog.renames_in_place() => {
            let located = locate(&home, topic, services, assignment)?;
            let uuid = located.table.as_ref().map(|found| &found.metadata.table_uuid);
            let Some(target) = table.target.as_deref_mut().filter(|target| Some(&target.uuid) == uuid) else {
                return Err(Failure::Task(error));
            };

            target.ident = located.ident.clone();
            table.rename(located.ident);
            table.refresh(services, assignment)?;
        }
        outcome => outcome?,
    }
    follow(table, services, assignment)
}

fn locate(
    home: &TableIdent,
    topic: &str,
    services: &Services,
    assignment: &Assignment,
) -> Result<Located, CatalogError> {
    let was_written = assignment.of_topic(Some(topic)).iter().any(|(_, owned)| !owned.table_offsets.is_empty());

    services.directory.lock().refresh_for(topic);
    directory::locate(&services.directory, &*services.catalog, home, was_written)
}

/// Gives a loaded table its source's name. After a failure, the table has to be found again before its next record.
pub(super) fn follow<M: LogMode>(
    table: &mut LogSink<M>,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    if !services.catalog.renames_in_place() {
        return Ok(());
    }
    let Some(target) = table.target.as_deref_mut() else { return Ok(()) };

    let wanted = wanted_name(target, services);
    let outcome = take_name(target, &wanted, services, assignment);
    let topic = Arc::clone(&target.link.topic);
    let present = target.ident.clone();

    let attempts = target.link.name_retry.map_or(0, |(_, attempts)| attempts);
    target.link.name_retry = (present != wanted || outcome.is_err()).then(|| {
        let pause = if cfg!(test) { Duration::ZERO } else { RETRIES.delay(attempts) };
        (Instant::now() + pause, attempts.saturating_add(1))
    });

    if present != table.ident || outcome.is_err() {
        services.directory.lock().outdate(&topic);
        table.rename(present);
    }

    let obstacle = outcome.inspect_err(|_| table.mark_stale())?;
    table.notes.remove(NAME);
    if let Some(reason) = obstacle {
        let text = format!(
            "table {} has the rows of topic {topic}, and cannot take the name {wanted} yet: {reason}",
            table.ident
        );
        table.notes.insert(NAME, Diagnostic::degraded(text).with_kind(NAME_TAKEN).with_topic(&*topic));
    }
    Ok(())
}

/// The table of a gone source table keeps its name until another one needs that.
fn wanted_name<M>(target: &LogTarget<M>, services: &Services) -> TableIdent {
    let described = &target.link.described;
    if described.is_gone() {
        return target.ident.clone();
    }

    let topic = described.present().and_then(|present| present.description.named_topic.as_deref());
    let name = topic.and_then(|topic| table_of_topic(&services.settings.routing, topic));
    name.map_or_else(|| target.link.home.clone(), |name| TableIdent::split(&name))
}

/// Returns why the table has to keep its name for now.
fn take_name<M: LogMode>(
    target: &mut LogTarget<M>,
    wanted: &TableIdent,
    services: &Services,
    assignment: &Assignment,
) -> Result<Option<String>, Failure> {
    let catalog = &*services.catalog;
    rename::complete(target, catalog)?;

    // A catalog that ignores case lists the table in its own spelling.
    let is_respelled =
        *wanted != target.ident && wanted.to_string().to_lowercase() == target.ident.to_string().to_lowercase();
    if is_respelled && matches!(rename::holder(catalog, wanted, target)?, Holder::ThisTable) {
        target.ident = wanted.clone();
    }
    if *wanted == target.ident {
        target.is_renaming = false;
        return Ok(None);
    }

    // An unfinished commit must not reach the old name, and only the next round may commit these rows.
    if !target.buffer.operations.is_empty() {
        return Ok(None);
    }
    if !target.is_renaming && !is_listed(&target.ident, catalog)? {
        return Ok(Some("the sink would not find it again; allow the sink to list the catalog's tables".to_owned()));
    }

    match displace_gone(wanted, &target.offsets_key, catalog) {
        Err(error) if error.is_transient() => Err(error.into()),
        // If the holder stays, the rename reports that.
        _ => rename::rename(target, wanted, services, assignment),
    }
}

fn is_listed(table: &TableIdent, catalog: &dyn Catalog) -> Result<bool, CatalogError> {
    let is_it = |listed: &TableIdent| listed.name.to_lowercase() == table.name.to_lowercase();

    match catalog.list_name(&[]).and_then(|_| catalog.list_name(&table.namespace)) {
        Ok(listing) => Ok(listing.tables.iter().any(is_it)),
        Err(error) if error.is_transient() => Err(error),
        Err(_) => Ok(false),
    }
}

/// Frees a name that this sink's table of a gone source table has. That table returns to its home, or gets a spare name.
fn displace_gone(name: &TableIdent, offsets_key: &str, catalog: &dyn Catalog) -> Result<(), CatalogError> {
    let metadata = catalog.load_table(name)?.metadata;
    let is_own = metadata.properties.contains_key(offsets_key) || is_provisional(&metadata);
    if !is_own || !Described::read(&metadata, None).is_gone() {
        return Ok(());
    }

    let home = home_of(&metadata, name);
    let is_home_free = home != *name
        && match catalog.load_table(&home) {
            Ok(holder) => holder.metadata.table_uuid == metadata.table_uuid,
            Err(CatalogError::NotFound(_)) => true,
            Err(error) => return Err(error),
        };

    // After an interrupted attempt, the old name must get no commit.
    let stored = Home::leaving(&home, name, &metadata.table_uuid);
    if Home::read(&metadata).as_ref() != Some(&stored) {
        let set = [(home::PROPERTY.to_owned(), stored.value())].into();
        let commit = Commit::set_properties(&metadata, MAIN_BRANCH, set, Vec::new());
        catalog.commit(name, &commit.requirements, &commit.updates)?;
    }

    catalog.rename_table(name, &if is_home_free { home } else { spare_name(&home) })
}
