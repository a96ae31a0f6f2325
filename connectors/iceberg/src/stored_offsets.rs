//! Reads and changes the offsets in all tables of a connector that has no running task.

use crate::{
    config::Settings,
    error::Failure,
    home::home_of,
    mirror::State,
    offsets::{self, Changes, Offsets},
    refill::Refill,
    round::TABLES_AT_A_TIME,
    route::table_of_topic,
    staging::RESYNC_BRANCH,
    table::now_ms,
};
use levada_connector_api::{Config, ConnectorError, OffsetChange, Result, TopicPartition, verify::Written};
use levada_connector_file_sink::sink::Folders;
use levada_iceberg::{
    Table, TableMetadata,
    catalog::{Catalog, CatalogError, LoadedTable, TableIdent},
    parallel,
    storage::Observer,
};
use parking_lot::Mutex;
use std::{
    collections::BTreeSet,
    mem,
    sync::Arc,
    time::{Duration, Instant},
};

/// Attempts to change the offsets of a table that others commit to.
const MAX_ATTEMPTS: usize = 10;
/// A step begins no further table after this time. So a change ends soon after its caller has left.
const STEP_TIME: Duration = Duration::from_secs(1);

/// How far the tables have each partition.
pub(crate) fn written(config: &Config) -> Result<Vec<(TopicPartition, Written)>> {
    let settings = Settings::read(config)?;
    let catalog = settings.catalog.open(Arc::new(()))?;
    let tables = if settings.keys.dynamic { catalog.list_tables()? } else { named_tables(&settings)? };

    let stored = parallel::try_map(tables, TABLES_AT_A_TIME, |table| {
        let read = |loaded: LoadedTable| {
            let key = offsets_key(&loaded.metadata, &table, &settings, config)?;
            Some(Offsets::last_committed(&loaded.metadata, &key))
        };
        load(&*catalog, &table, &settings).map(|loaded| loaded.and_then(read))
    })?;

    let ends = stored.iter().flatten().flat_map(Offsets::ends);
    Ok(ends.map(|(partition, next)| (partition, Written::Below(next))).collect())
}

/// When the running step has begun, and how long its caller waits. Afterwards, no request is retried.
struct StepTimer(Mutex<(Instant, Duration)>);

impl StepTimer {
    fn has_room(&self) -> bool {
        let (started, timeout) = *self.0.lock();
        started.elapsed() < STEP_TIME.min(timeout / 4)
    }
}

impl Observer for StepTimer {
    fn cancelled(&self) -> bool {
        let (started, timeout) = *self.0.lock();
        started.elapsed() >= timeout
    }
}

/// A change of the offsets. It takes short steps, so that any number of tables fits the timeout of a call.
pub(crate) struct Alteration {
    config: Config,
    settings: Settings,
    changes: Changes,
    catalog: Arc<dyn Catalog>,
    step_timer: Arc<StepTimer>,
    /// The names in the catalog that have yet to be listed.
    unlisted: Vec<Vec<String>>,
    /// The tables that may still have the former offsets.
    unaltered: BTreeSet<TableIdent>,
}

impl Alteration {
    pub(crate) fn new(config: Config, changes: &[OffsetChange]) -> Result<Self> {
        let settings = Settings::read(&config)?;
        let step_timer = Arc::new(StepTimer(Mutex::new((Instant::now(), Duration::MAX))));

        Ok(Self {
            changes: Changes::parse(changes),
            catalog: settings.catalog.open(Arc::<StepTimer>::clone(&step_timer))?,
            unlisted: Vec::from_iter(settings.keys.dynamic.then(Vec::new)),
            unaltered: named_tables(&settings)?.into_iter().collect(),
            config,
            settings,
            step_timer,
        })
    }

    /// Takes a step, in which no commit begins after `timeout`. Returns whether it was the last.
    pub(crate) fn step(&mut self, timeout: Duration) -> Result<bool> {
        *self.step_timer.0.lock() = (Instant::now(), timeout);

        // A catalog that cannot be listed must fail the change before any table has it.
        if self.unlisted.is_empty() {
            let tables = mem::take(&mut self.unaltered);
            let alter = |table: &TableIdent| self.alter(table).map_err(|failure| failure.of_table(table));
            let (_, postponed) = self.run(tables, alter)?;
            self.unaltered.extend(postponed);
        } else {
            let names = mem::take(&mut self.unlisted);
            let (listings, postponed) = self.run(names, |name| Ok(self.catalog.list_name(name)?))?;

            self.unlisted = postponed;
            for listing in listings {
                self.unlisted.extend(listing.children);
                self.unaltered.extend(listing.tables);
            }
        }
        Ok(self.unlisted.is_empty() && self.unaltered.is_empty())
    }

    /// Returns the results of the items that fit into this step, and the other items. The first one always fits.
    fn run<T: Send, R: Send>(
        &self,
        items: impl IntoIterator<Item = T>,
        work: impl Fn(&T) -> Result<R> + Sync,
    ) -> Result<(Vec<R>, Vec<T>)> {
        let postponed = Mutex::new(Vec::new());
        let results = parallel::try_map(items.into_iter().enumerate(), TABLES_AT_A_TIME, |(index, item)| {
            if index == 0 || self.step_timer.has_room() {
                return work(&item).map(Some);
            }

            postponed.lock().push(item);
            Ok(None)
        })?;
        Ok((results.into_iter().flatten().collect(), postponed.into_inner()))
    }

    /// Commits a snapshot without files. A table that has no offsets of this connector is left alone.
    fn alter(&self, ident: &TableIdent) -> Result<(), Failure> {
        let Self { settings, config, changes, .. } = self;
        let catalog = &*self.catalog;
        let connector = name(config);
        let read = if settings.keys.mode().is_change_log() { Offsets::read_history } else { Offsets::read };

        for _ in 0..MAX_ATTEMPTS {
            let Some(loaded) = load(catalog, ident, settings)? else { return Ok(()) };
            let metadata = &loaded.metadata;
            let Some(key) = offsets_key(metadata, ident, settings, config) else { return Ok(()) };

            let branch = &settings.table(&home_of(metadata, ident).to_string()).branch;
            let own_key = offsets::key(connector, branch);

            let state = State::read(metadata).ok().flatten().filter(|state| state.owner.connector == connector);
            if state.as_ref().is_some_and(|state| state.owner.mirror_id != settings.keys.mirror_id) {
                tracing::warn!(connector, table = %ident, "the table's offsets stay, because its sink has another mirror.id");
                return Ok(());
            }
            let is_resyncing = state.is_some_and(|state| state.resync.is_some());
            let is_refilling = Refill::of_branch(metadata, branch).is_some();
            let branch = if is_resyncing || is_refilling { RESYNC_BRANCH } else { branch };
            let mut offsets = match read(metadata, branch, &key) {
                Ok(offsets) if offsets == Offsets::default() => return Ok(()),
                // A reset follows the removal of each offset, and is repeated if it was interrupted.
                Ok(offsets) if changes.is_reset() && offsets.is_reset() => return Ok(()),
                Ok(offsets) => offsets,
                Err(_) => Offsets::last_committed(metadata, &key),
            };

            // Without a preset, any topic may feed the table, so its tasks are fenced anyway.
            let is_concerned = offsets.alter(changes, settings.keys.mode().has_preset());
            if !is_concerned && settings.keys.mode().has_preset() {
                return Ok(());
            }

            // A history that was written under another name keeps that name and its topic's id. Otherwise a reset would let
            // this sink replace the rows of another database.
            if key == own_key {
                offsets.forget_reset_topics();
            }

            if self.step_timer.cancelled() {
                return Err(ConnectorError::retriable("its offsets could not be changed in time; try again").into());
            }

            let table =
                Table::new(Arc::clone(metadata), Arc::clone(&loaded.storage), settings.write_properties.clone())?;
            let staged = table.stage(branch, &offsets.into_change(metadata, &key), now_ms())?;
            match catalog.commit(ident, &staged.commit.requirements, &staged.commit.updates) {
                Ok(_) => return Ok(()),
                Err(CatalogError::Conflict(_)) => table.discard(staged),
                // The change is idempotent, so it is safe to retry.
                Err(CatalogError::Unknown(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(ConnectorError::retriable("its offsets could not be changed because of concurrent commits; try again")
            .into())
    }
}

pub(crate) fn name(config: &Config) -> &str {
    config.get("name").map_or("", |name| name.trim())
}

/// The tables that the configuration names.
fn named_tables(settings: &Settings) -> Result<Vec<TableIdent>> {
    Ok(settings.keys.tables.iter().map(|name| TableIdent::parse(name)).collect::<Result<_, _>>()?)
}

fn load(catalog: &dyn Catalog, ident: &TableIdent, settings: &Settings) -> Result<Option<LoadedTable>, CatalogError> {
    match catalog.load_table(ident) {
        Err(CatalogError::NotFound(_)) => Ok(None),
        // With dynamic routing, the listing includes tables that this connector has no permission to read, and so
        // cannot have written.
        Err(CatalogError::Rejected(_)) if settings.keys.dynamic => Ok(None),
        loaded => loaded.map(Some),
    }
}

/// The key of the offsets from which the connector continues a table. `None` for the history of another sink, because
/// several may share a catalog.
fn offsets_key(metadata: &TableMetadata, ident: &TableIdent, settings: &Settings, config: &Config) -> Option<String> {
    let table = home_of(metadata, ident).to_string();
    let branch = &settings.table(&table).branch;
    let own_key = offsets::key(name(config), branch);
    if !settings.keys.mode().is_change_log() {
        return Some(own_key);
    }

    let key = offsets::last_writer(metadata, branch)?;
    let last = Offsets::last_committed(metadata, key);

    // Only tasks and changes of offsets are told their cluster.
    let cluster = &settings.cluster.id;
    if !cluster.is_empty() && last.origin.as_ref().is_some_and(|origin| origin.cluster != *cluster) {
        return None;
    }

    // Only a record shows which table a router chooses.
    let has_router = !Folders::naming_values(config).is_empty();
    let is_table_of = |topic: &str| {
        if has_router {
            metadata.properties.contains_key(&own_key)
        } else {
            table_of_topic(&settings.routing, topic).is_some_and(|name| name == table)
        }
    };
    if key != own_key && !last.topics().any(|topic| is_table_of(topic) && settings.subscription.contains(topic)) {
        return None;
    }

    Some(if offsets::is_of_branch(key, branch) { key.to_owned() } else { own_key })
}
