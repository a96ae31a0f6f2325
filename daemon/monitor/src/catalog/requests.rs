//! Serves the requests of the catalog's readers.

use super::{
    cache::{self, Cache, Key},
    earlier::Wanted,
    error::CatalogError,
    listing::{self, Listing},
    selection::{self, Reading, Rejection},
    status_records::{self, is_iceberg_sink},
};
use crate::{monitor::Monitor, pipeline::Profile};
use bytes::Bytes;
use levada_bus::BoxFuture;
use levada_connect::store::{ServedMoments, ServedName};
use levada_connector_api::ConnectorError;
use levada_env::{
    Clock, Instant, RealClock,
    time::{self, Duration},
};
use levada_status::time::SinkMoment;
use levada_table_sync::{
    kinds::TABLE_NOT_SERVED,
    target::warehouse::{LoadError, OpenWarehouse, Warehouse},
};
use levada_telemetry::secrets;
use parking_lot::Mutex;
use std::{collections::BTreeMap, fmt::Display, sync::Arc};
use tokio::sync::Semaphore;

/// The calls to one warehouse at a time. Further readers wait, so that they leave the sinks their threads and the store.
const MAX_CALLS: usize = 4;
/// How long after its announcement requests wait for a moment, and their pause between two checks. A publisher that
/// takes longer has ended.
const ANNOUNCEMENT_TIMEOUT_MS: u64 = 10_000;
const ANNOUNCEMENT_POLL: Duration = Duration::from_millis(5);

type Result<T, E = CatalogError> = std::result::Result<T, E>;

/// The warehouses of one worker.
pub struct Catalogs {
    monitor: Arc<Monitor>,
    /// `None` in a build without the Iceberg sink.
    open: Option<OpenWarehouse>,
    opened: Mutex<BTreeMap<String, Arc<Opened>>>,
}

/// The warehouse of one configuration of a sink.
struct Opened {
    sink: Arc<Profile>,
    warehouse: Arc<dyn Warehouse>,
    calls: Arc<Semaphore>,
    listing: tokio::sync::Mutex<Option<KnownListing>>,
    cache: Cache,
}

struct KnownListing {
    versions: [u64; 3],
    names: BTreeMap<String, ServedName>,
    at: Instant,
    listing: Arc<Listing>,
}

impl Catalogs {
    /// The warehouses of a monitor's sinks.
    pub fn new(monitor: Arc<Monitor>, open: Option<OpenWarehouse>) -> Self {
        Self { monitor, open, opened: Mutex::default() }
    }

    /// Whether a sink writes to a directory, which only its owner may see.
    pub fn is_local(&self, sink: &str) -> bool {
        self.monitor.profiles.get(sink).is_some_and(|profile| profile.declaration.local_path.is_some())
    }

    /// Whether a sink keeps current tables. The catalog serves no others at a moment.
    pub fn has_current_tables(&self, sink: &str) -> bool {
        self.monitor.profiles.row_handling(sink).keeps_current_rows
    }

    /// The properties with which a reader finds a sink's object store.
    pub fn store_properties<'a>(&'a self, sink: &'a str) -> BoxFuture<'a, Result<BTreeMap<String, String>>> {
        Box::pin(async move { Ok(self.opened(sink).await?.warehouse.store_properties()) })
    }

    /// The time of a sink's newest moment up to `time_ms`. `None` if the sink has no moment at all.
    pub fn moment_at<'a>(&'a self, sink: &'a str, time_ms: i64) -> BoxFuture<'a, Result<Option<i64>>> {
        Box::pin(async move {
            self.opened(sink).await?;
            let Some(moments) = self.moments(sink).await else { return Ok(None) };

            let mut times = moments.times.iter().map(|time| time.snapshot_ms);
            let oldest = SinkMoment::literal(times.clone().next().unwrap_or(0));
            let found = times.rfind(|snapshot_ms| *snapshot_ms <= time_ms).ok_or_else(|| {
                CatalogError::NoMoment(format!("Sink {sink} has no moment that early; its oldest is {oldest}"))
            })?;
            Ok(Some(found))
        })
    }

    /// The tables of a sink.
    pub fn listing<'a>(&'a self, sink: &'a str) -> BoxFuture<'a, Result<Arc<Listing>>> {
        Box::pin(async move {
            let opened = self.opened(sink).await?;
            self.listing_of(&opened, self.moments(sink).await.as_ref()).await
        })
    }

    /// Fails with the reason if a table is not listed because it waits for a user. Readers would not show a 404's message.
    pub fn check_unlisted(&self, sink: &str, table: &str) -> Result<()> {
        let moments = status_records::served_moments(&self.monitor, sink).unwrap_or_default();
        check_unlisted(&moments, sink, table)
    }

    /// The body of a response about a table. The time of a pinned `reading` is a result of [`Self::moment_at`].
    pub fn load<'a>(
        &'a self,
        sink: &'a str,
        [namespace, name]: [&'a str; 2],
        reading: Reading,
        wanted: Wanted,
    ) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move {
            let label = format!("{namespace}.{name}");
            let opened = self.opened(sink).await?;
            let moments = self.moments(sink).await;
            let listing = self.listing_of(&opened, moments.as_ref()).await?;
            let table = listing.get(namespace, name).cloned().ok_or_else(|| CatalogError::NoTable(label.clone()))?;

            let cannot_show = |reason: &str| format!("Table {label} cannot show this moment, because {reason}");
            let selection = selection::select(moments.as_ref(), table.status_record.as_ref(), reading)
                .map_err(|rejection| CatalogError::NoMoment(rejected(sink, &label, reading, rejection)))?;
            let selection = wanted.select(selection);

            let revision = if selection.times.is_empty() { self.commits(sink) } else { 0 };
            let stored_names = table.entry.stored_names.clone();
            let key = Key { stored_names, selection: selection.clone(), wanted: wanted.clone(), revision };

            let is_pinned = matches!(reading, Reading::Pinned(_)) || matches!(wanted, Wanted::File(_));
            let respond = move |warehouse: &dyn Warehouse| {
                let loaded = warehouse.load(&table.entry, &selection)?;
                let response = wanted.respond(loaded, &selection.times);
                response.map_err(|error| LoadError::from(ConnectorError::fatal(error.to_string())))
            };
            let load = async {
                match opened.call(respond).await? {
                    Ok(response) => Ok(response),
                    Err(LoadError::Missing) => Err(CatalogError::NoTable(label.clone())),
                    Err(LoadError::Gone(why)) if is_pinned => Err(CatalogError::NoMoment(cannot_show(&why))),
                    Err(LoadError::Gone(why)) => Err(CatalogError::Unavailable(cannot_show(&why))),
                    Err(LoadError::Failed(error)) => Err(self.failed(sink, &error)),
                }
            };
            opened.cache.get(key, load).await
        })
    }

    async fn opened(&self, sink: &str) -> Result<Arc<Opened>> {
        let view = self.monitor.view();
        let unknown = || CatalogError::NoWarehouse {
            name: sink.to_owned(),
            sinks: view.names().into_iter().filter(|name| is_iceberg_sink(view, name)).collect(),
        };
        let open = self.open.filter(|_| is_iceberg_sink(view, sink)).ok_or_else(unknown)?;
        let profile = self.monitor.profiles.current(sink).await.ok_or_else(unknown)?;

        let known = self.opened.lock().get(sink).filter(|known| known.sink.stored == profile.stored).cloned();
        if let Some(known) = known {
            return Ok(known);
        }

        // Just after a start, a source without a profile would make its tables look like plain topics.
        self.monitor.profiles.update().await;

        let called = self.monitor.herder.call_connector(sink, move |_, config, _| open(config).map(Some)).await;
        let warehouse = called.map_err(|error| self.failed(sink, &error))?.ok_or_else(unknown)?;
        let opened = Arc::new(Opened {
            sink: profile,
            warehouse,
            calls: Arc::new(Semaphore::new(MAX_CALLS)),
            listing: tokio::sync::Mutex::default(),
            cache: Cache::default(),
        });

        let mut all = self.opened.lock();
        all.retain(|name, _| view.contains(name));
        all.insert(sink.to_owned(), Arc::clone(&opened));
        Ok(opened)
    }

    /// Closes the warehouse, so that the next request opens it with the present values of the sink's secrets.
    fn failed(&self, sink: &str, error: &dyn Display) -> CatalogError {
        self.opened.lock().remove(sink);

        let text = error.to_string();
        CatalogError::Unavailable(format!("The tables of sink {sink} cannot be read: {}", secrets::masked(&text)))
    }

    async fn listing_of(&self, opened: &Opened, moments: Option<&ServedMoments>) -> Result<Arc<Listing>> {
        let view = self.monitor.view();
        let sink = &opened.sink.name;

        // Only its commits show the new tables of a sink without a preset.
        let has_preset = view.is_mirror(sink) || self.monitor.profiles.is_change_log(sink);
        let commits = if has_preset { 0 } else { self.commits(sink) };
        let versions = [view.status_records.served_tables.version(), view.topics_version(), commits];
        let names = moments.map(|moments| moments.names.clone()).unwrap_or_default();

        let mut known = opened.listing.lock().await;
        let is_current = |it: &&KnownListing| it.versions == versions && it.names == names;
        if let Some(known) = known.as_ref().filter(|it| is_current(it) && it.at.elapsed() < cache::MAX_AGE) {
            return Ok(Arc::clone(&known.listing));
        }

        let monitor = Arc::clone(&self.monitor);
        let profile = Arc::clone(&opened.sink);
        let own_names = names.clone();
        let list = move |warehouse: &dyn Warehouse| {
            let (origins, status_records) = listing::origins(&monitor, &profile, &own_names);
            warehouse.tables(&origins).map(|entries| Listing::new(entries, status_records))
        };

        let listing = Arc::new(opened.call(list).await?.map_err(|error| self.failed(sink, &error))?);
        *known = Some(KnownListing { versions, names, at: Instant::now(), listing: Arc::clone(&listing) });
        Ok(listing)
    }

    /// A sink's moments, once the time of an announced one is known.
    async fn moments(&self, sink: &str) -> Option<ServedMoments> {
        loop {
            let moments = status_records::served_moments(&self.monitor, sink)?;
            let is_awaited = |at_ms: i64| at_ms.abs_diff(RealClock.wall_ms()) < ANNOUNCEMENT_TIMEOUT_MS;
            if !moments.announced_ms.is_some_and(is_awaited) {
                return Some(moments);
            }
            time::sleep(ANNOUNCEMENT_POLL).await;
        }
    }

    /// A number that changes with the offsets that a sink has committed.
    fn commits(&self, sink: &str) -> u64 {
        let Some(positions) = self.monitor.positions(sink) else { return 0 };
        let offsets = positions.partitions.iter().filter_map(|position| position.committed);
        offsets.fold(0, u64::wrapping_add_signed)
    }
}

fn check_unlisted(moments: &ServedMoments, sink: &str, table: &str) -> Result<()> {
    let mut unserved = moments.notes.iter().filter(|note| note.kind == TABLE_NOT_SERVED);
    if !unserved.any(|note| note.table.as_deref() == Some(table)) {
        return Ok(());
    }

    Err(CatalogError::NoMoment(format!(
        "Table {table} is not served yet, because it lacks rows until a user acts. `levada why {sink}` says who has to act"
    )))
}

/// The message of a load that a table cannot serve.
fn rejected(sink: &str, table: &str, reading: Reading, rejection: Rejection) -> String {
    let moment = if matches!(reading, Reading::Pinned(_)) { "this moment" } else { "the moment of the other tables" };
    let text = format!("Table {table} cannot show {moment}, because {}", rejection.explanation());

    match rejection {
        Rejection::OutOfStep(_) if reading != Reading::Stale => format!(
            "{text}. `levada why {sink}` says who has to act. The warehouse {sink}@stale serves the table's last whole version"
        ),
        _ => text,
    }
}

impl Opened {
    /// Runs a call that may block. Its permit outlasts a request that is cancelled.
    async fn call<T: Send + 'static>(&self, call: impl FnOnce(&dyn Warehouse) -> T + Send + 'static) -> Result<T> {
        let permit = Arc::clone(&self.calls).acquire_owned().await;
        let warehouse = Arc::clone(&self.warehouse);

        let run = move || {
            let _permit = permit;
            call(&*warehouse)
        };
        tokio::task::spawn_blocking(run).await.map_err(|error| CatalogError::Unavailable(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::Diagnostic;

    #[test]
    fn only_an_unlisted_table_that_awaits_a_user_fails_with_a_reason() {
        let note = Diagnostic::note("").with_kind(TABLE_NOT_SERVED).with_table("public.moved");
        let moments = ServedMoments { notes: vec![note], ..ServedMoments::default() };

        assert!(matches!(check_unlisted(&moments, "current", "public.moved"), Err(CatalogError::NoMoment(_))));
        assert_eq!(check_unlisted(&moments, "current", "public.other"), Ok(()));
    }
}
