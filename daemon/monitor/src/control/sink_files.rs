//! Joins what a sink of files has written with the tables of its sources. It reads only offsets, on any worker.

use super::sink_views::SinkViews;
use crate::{
    first_rows,
    monitor::{Monitor, downstream_of},
    pipeline::{Chain, Profile},
    views::{Contents, TopicFolder},
};
use levada_bus::{BoxFuture, GroupPosition};
use levada_connect::{
    config_provider::Resolved, guesses::NAMING_KEYS, herder::HerderError, plugin::Factory, preset::PresetKind,
    sink_task::SinkTaskOptions,
};
use levada_connector_api::{
    Config, ConnectorKind, Preset,
    inventory::{CompletedFile, Inventory, RecordOrigin, StoredTopic},
};
use levada_reconciler::FirstRows;
use levada_table_sync::{TableRecord, UnreadTables};
use levada_views::{Extent, FolderFormat, LogQuery};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The `.*` of the presets does not match these, so a sink cannot restore the adjusted names of such a table or column.
const LINE_BREAKS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];

/// `GET /v1/connectors/{connector}/files`.
#[derive(Debug, Serialize)]
pub struct SinkFiles {
    /// The directory, bucket or warehouse.
    pub location: String,
    /// In the order of their topics.
    pub tables: Vec<TableFiles>,
}

/// The files of one topic.
#[derive(Debug, Default, Serialize)]
pub struct TableFiles {
    /// The topic.
    pub topic: String,
    /// Its table in a CDC source.
    pub table: Option<String>,
    /// Whether the sink is known to have written any of its records.
    pub has_data: bool,
    /// The path or URL of its folder.
    pub folder: Option<String>,
    /// Its newest file.
    pub last_file: Option<CompletedFile>,
    /// A DuckDB query for its folder.
    pub query: Option<String>,
    /// Whether that query returns the table's current rows, instead of all records.
    pub queries_current_rows: bool,
}

impl SinkFiles {
    /// `None` if the connector is not a sink that describes its files.
    pub fn of<'a>(monitor: &'a Monitor, name: &'a str) -> BoxFuture<'a, Result<Option<Self>, HerderError>> {
        Box::pin(async move {
            let Some(Target { location, format, folders }) = Target::of(monitor, name, None).await? else {
                return Ok(None);
            };

            let files = |(folder, stored): (TopicFolder, StoredTopic)| {
                // Programs keep this query, or run it on a copy of the folder, so it must not change with each file.
                let folder = TopicFolder { last_file: None, ..folder };

                // Programs expect a folder and a query only once there are files. The views cover empty tables too.
                let query = format.filter(|_| folder.has_data).and_then(|format| folder.query(format, &folder.topic));
                TableFiles {
                    queries_current_rows: query.is_some() && folder.has_current_rows(),
                    query: query.map(|query| query.to_string()),
                    topic: folder.topic,
                    table: folder.table,
                    has_data: folder.has_data,
                    folder: folder.path.filter(|_| folder.has_data).or(stored.folder),
                    last_file: stored.last_file,
                }
            };
            Ok(Some(Self { location, tables: folders.into_iter().map(files).collect() }))
        })
    }

    /// The views of a sink's topics, or of those that `source` writes. `None` unless DuckDB can read its files.
    pub fn views<'a>(
        monitor: &'a Monitor,
        name: &'a str,
        source: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Option<SinkViews>, HerderError>> {
        Box::pin(async move {
            let Some(Target { location, format: Some(format), folders }) = Target::of(monitor, name, source).await?
            else {
                return Ok(None);
            };

            let folders: Vec<_> = folders.into_iter().map(|(folder, _)| folder).collect();
            Ok(Some(SinkViews { location, format, folders, unites_schemas: false }))
        })
    }
}

/// What a sink's target has.
struct Target {
    location: String,
    /// `None` if DuckDB cannot read its files.
    format: Option<FolderFormat>,
    /// Each topic's folder, with what the sink's offsets say about it.
    folders: Vec<(TopicFolder, StoredTopic)>,
}

impl Target {
    /// With a `source`, it has only that source's topics.
    async fn of(monitor: &Monitor, name: &str, source: Option<&str>) -> Result<Option<Self>, HerderError> {
        let sink = monitor.profiles.current(name).await.filter(|profile| profile.kind == ConnectorKind::Sink);
        let Some(sink) = sink else { return Ok(None) };

        // Just after a start, a source without a profile would make its tables look like plain topics.
        monitor.profiles.update().await;

        let committed = monitor.herder.bus.group_offsets(&SinkTaskOptions::group(name, &sink.stored)).await?;
        let tables = source_tables(monitor, &sink).await?;
        let mut topics: BTreeSet<_> = tables.keys().cloned().collect();
        topics.extend(committed.iter().map(|one| one.partition.topic.to_string()).filter(|it| sink.subscribes(it)));
        topics.extend(monitor.positions(name).map(|known| known.existing_topics(&[])).unwrap_or_default());

        let consumed = committed.iter().filter(|one| one.offset > Some(0));
        let consumed: BTreeMap<_, _> = consumed.map(|one| (one.partition.topic.to_string(), one.offset)).collect();
        let filled = topics_with_records(monitor, name);

        let wanted = source.map(|source| {
            let mut own = topics_of(monitor, source, &sink, &tables);
            for application in downstream_of(monitor, source) {
                own.extend(application.declaration.outputs.keys().filter(|topic| sink.subscribes(topic)).cloned());
            }
            own
        });
        topics.extend(wanted.iter().flatten().cloned());

        let chain = Chain::of(&sink);
        let routed: Vec<_> = topics.iter().map(|topic| chain.route(topic)).collect();
        let origin = |(topic, routed): (&String, &Option<String>)| {
            let name = tables.get(topic).and_then(|table| table.name.split_once('.')).unwrap_or_default();
            let topic = routed.as_ref().unwrap_or(topic).clone();
            RecordOrigin { topic, schema: name.0.to_owned(), table: name.1.to_owned() }
        };
        let origins: Vec<_> = topics.iter().zip(&routed).map(origin).collect();

        let read = move |factory: &Factory, config: &Config, resolved: &Resolved| {
            let Factory::Sink(create) = factory else { return Ok(None) };
            let sink = create()?;
            let Some(inventory) = sink.inventory(config, &committed)? else { return Ok(None) };
            Ok(Some(with_placeholders(inventory, sink.folders(config, &origins)?, resolved)))
        };
        let Some((inventory, paths)) = monitor.herder.call_connector(name, read).await? else { return Ok(None) };

        let mut stored: BTreeMap<_, _> = inventory.topics.into_iter().map(|one| (one.topic.clone(), one)).collect();
        let without_data = tables.keys().filter(|topic| !stored.contains_key(*topic)).cloned().collect();
        let first_rows = find_first_rows(monitor, name, without_data).await;

        let mut paths = paths.into_iter();
        let mut folders = Vec::new();
        for (topic, routed) in topics.into_iter().zip(routed) {
            let has_data = stored.contains_key(&topic);
            let stored = stored.remove(&topic).unwrap_or_default();

            // If a transform may rename the topic, only a file shows that it does not.
            let path = paths.next().flatten().filter(|path| routed.is_some() || stored.folder.as_ref() == Some(path));

            // The last file may be from before a change of the sink's routers or its prefix.
            let has_moved = stored.folder.is_some() && path.is_some() && stored.folder != path;
            let has_data = has_data && !has_moved;
            let last_file = stored.last_file.as_ref().filter(|_| has_data).map(|file| file.name.clone());

            // A transform may have dropped all records that the sink has consumed without writing a file.
            let committed_offset = consumed.get(&topic).copied().flatten();
            let has_unconsumed_rows = match first_rows.get(&topic) {
                Some(first_row) => first_row.is_some() && committed_offset <= *first_row,
                None => filled.contains(&topic) && committed_offset.is_none(),
            };

            // An Iceberg table exists from its announcement on.
            let table = tables.get(&topic);
            let is_unread = table.is_some_and(|table| table.is_unread) && (!has_data || inventory.is_iceberg);
            let is_unwritten = has_moved || is_unread || (has_unconsumed_rows && !has_data);

            let other = if chain.adds_row_keys {
                Contents::KeyedRows { has_whole_topic: routed.is_some() }
            } else {
                Contents::Records
            };
            let contents = table.map_or(other, |table| table.contents.clone());
            let table = table.map(|table| table.name.clone());
            let extent = Ok(Extent::Latest);
            let folder = TopicFolder {
                topic,
                table,
                path,
                has_data,
                is_unwritten,
                last_file,
                contents,
                is_shared: false,
                extent,
                past: None,
            };
            folders.push((folder, stored));
        }

        forget_mixed_tables(&mut folders);
        folders.retain(|(folder, _)| wanted.as_ref().is_none_or(|wanted| wanted.contains(&folder.topic)));

        let format =
            if inventory.is_iceberg { Some(FolderFormat::Iceberg) } else { sink.file_format.map(FolderFormat::Files) };
        Ok(Some(Self { location: inventory.location, format, folders }))
    }
}

/// The first rows in those of the `topics` that a sink has not committed to their end.
async fn find_first_rows(monitor: &Monitor, sink: &str, topics: BTreeSet<String>) -> FirstRows {
    if topics.is_empty() {
        return FirstRows::new();
    }

    let start_of = |position: &GroupPosition| {
        let is_behind = position.committed.unwrap_or(position.first) < position.end;
        (is_behind && topics.contains(&*position.partition.topic)).then_some(position.first)
    };
    first_rows::find(monitor, sink, start_of).await
}

/// The topics of a sink that had had a record at its last poll.
fn topics_with_records(monitor: &Monitor, sink: &str) -> BTreeSet<String> {
    let positions = monitor.positions(sink).unwrap_or_default();
    let filled = positions.partitions.iter().filter(|position| position.end > position.first);
    filled.map(|position| position.partition.topic.to_string()).collect()
}

/// An offset orders only the changes of one topic, so no query rebuilds a table from a folder that several share.
fn forget_mixed_tables(folders: &mut [(TopicFolder, StoredTopic)]) {
    let mut seen = BTreeSet::new();
    let paths = folders.iter().filter_map(|(folder, _)| folder.path.clone());
    let shared: BTreeSet<_> = paths.filter(|path| !seen.insert(path.clone())).collect();

    for (folder, _) in folders {
        folder.is_shared = folder.path.as_ref().is_some_and(|path| shared.contains(path));

        // Each row of `preset=table` belongs to one source, and so to one topic.
        let is_keyed = matches!(folder.contents, Contents::KeyedRows { .. });
        if !is_keyed && folder.is_shared {
            folder.contents = Contents::Records;
        }
    }
}

/// Readers must not see the values of config providers (invariant 12).
fn with_placeholders(
    mut inventory: Inventory,
    mut folders: Vec<Option<String>>,
    resolved: &Resolved,
) -> (Inventory, Vec<Option<String>>) {
    let mut names = vec![&mut inventory.location];
    names.extend(folders.iter_mut().flatten());
    for topic in &mut inventory.topics {
        names.extend(&mut topic.folder);
        names.extend(topic.last_file.as_mut().map(|file| &mut file.name));
    }

    for name in names {
        *name = resolved.masked(name);
    }
    (inventory, folders)
}

/// A table whose topic the sink reads.
struct SourceTable {
    /// Empty for the results of an application.
    source: String,
    /// Its qualified name.
    name: String,
    contents: Contents,
    /// Whether it may have rows that its source has yet to read.
    is_unread: bool,
}

/// The captured tables of a sink's CDC sources, by topic.
async fn source_tables(monitor: &Monitor, sink: &Profile) -> Result<BTreeMap<String, SourceTable>, HerderError> {
    let sink_keeps_records = Chain::of(sink).keeps_records;

    let mut tables = BTreeMap::new();
    for name in monitor.profiles.known_sources(&sink.name) {
        let source = monitor.profiles.get(&name).filter(|source| source.declaration.writes_delete_events);
        let Some(source) = source else { continue };
        let chain = Chain::of(&source);
        let former_tables = monitor.view().status_records.former_tables.get(&name).unwrap_or_default();

        let is_change_log = Preset::Changes.is_selected(&source.stored);
        let task = monitor.view().running_tasks_of(&name).into_iter().next();
        let progress = task.and_then(|(_, task)| task.progress());
        let unread = progress.map(|(_, progress)| UnreadTables::of(&progress)).unwrap_or_default();

        for (partition, offset) in monitor.herder.offset_store.all(&name).await? {
            let Some(record) = TableRecord::parse(&partition, &offset) else { continue };
            let is_unread = is_change_log && awaits_read(&record, &unread);
            let was_reset = former_tables.contains_key(&record.topic);
            let topic = chain.route(&record.topic).unwrap_or(record.topic);
            if record.is_gone || !sink.subscribes(&topic) {
                continue;
            }

            // A user's transform may rename or drop a column, and a router may give two tables one topic.
            let is_unchanged = sink_keeps_records && chain.keeps_records && !tables.contains_key(&topic);
            let has_own_names = |table: &LogQuery| table.columns().all(|it| keeps_name(&source, &record.table, it));

            let stored = monitor.view().status_records.descriptions_of(&sink.name, &topic);
            let definition = LogQuery::of_table(&offset, stored.as_ref(), was_reset);
            let definition = definition.filter(|table| is_unchanged && has_own_names(table));

            let contents = contents(&source, sink, definition);
            tables.insert(topic, SourceTable { source: name.clone(), name: record.table, contents, is_unread });
        }
    }

    tables.extend(result_tables(monitor, sink));
    Ok(tables)
}

/// Whether a change log's table may have rows that are not in its topic yet.
fn awaits_read(record: &TableRecord, unread: &UnreadTables) -> bool {
    match unread {
        UnreadTables::Named(_) => unread.read_of(record).is_some(),
        // Only the worker of a running source has its list. The offsets say whether the first read has found anything.
        UnreadTables::Unknown => !record.is_unwritten && !record.has_events,
    }
}

/// The results of stream applications that a sink reads, by topic.
fn result_tables(monitor: &Monitor, sink: &Profile) -> Vec<(String, SourceTable)> {
    let has_same_columns = Chain::of(sink).keeps_records && sink.is_change_log(None);

    let mut tables = Vec::new();
    for application in monitor.applications.read().iter() {
        // An earlier release declares no columns.
        for (topic, output) in application
            .declaration
            .outputs
            .iter()
            .filter(|(topic, output)| sink.subscribes(topic) && !output.key.is_empty())
        {
            let definition = LogQuery::of_results(&output.columns, &output.key, output.first_offset > 0);
            let contents = match (has_same_columns, sink.declaration.rows.keeps_current_rows) {
                (true, true) => Contents::LastChanges(definition),
                (true, false) => Contents::Changes(definition),
                (false, true) => Contents::Rows(None),
                (false, false) => Contents::Records,
            };

            let name = format!("{}.{}", application.name.replace('.', "_"), topic.rsplit('.').next().unwrap_or(topic));
            tables.push((topic.clone(), SourceTable { source: String::new(), name, contents, is_unread: false }));
        }
    }
    tables
}

/// Whether a column is known to reach the sink under its name in the database.
fn keeps_name(source: &Profile, table: &str, column: &str) -> bool {
    let is_plain = !column.starts_with(|first: char| first.is_ascii_digit())
        && column.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');

    is_plain || !(has_key(source, &NAMING_KEYS) || table.contains(LINE_BREAKS) || column.contains(LINE_BREAKS))
}

fn has_key(connector: &Profile, prefixes: &[&str]) -> bool {
    connector.translated.keys().any(|key| prefixes.iter().any(|prefix| key.starts_with(prefix)))
}

/// What a sink writes for a table whose records have this `definition`.
fn contents(source: &Profile, sink: &Profile, definition: Option<LogQuery>) -> Contents {
    if sink.has_preset(PresetKind::Mirror) {
        return Contents::Rows(definition);
    }

    if sink.declaration.rows.keeps_current_rows {
        return definition.map_or(Contents::Rows(None), Contents::LastChanges);
    }

    let definition = definition.filter(|table| sink.is_change_log(Some(source)) && !table.has_unknown_key);
    definition.map_or(Contents::Records, Contents::Changes)
}

/// The topics of a source that a sink reads. Those of a CDC source's former tables are left out.
fn topics_of(
    monitor: &Monitor,
    source: &str,
    sink: &Profile,
    tables: &BTreeMap<String, SourceTable>,
) -> BTreeSet<String> {
    let of_tables = tables.iter().filter(|(_, table)| table.source == source).map(|(topic, _)| topic.clone());
    let mut topics: BTreeSet<_> = of_tables.collect();
    if !topics.is_empty() {
        return topics;
    }

    topics.extend(monitor.view().topics(source));
    if let Some(profile) = monitor.profiles.get(source).filter(|profile| !profile.declaration.writes_delete_events) {
        let chain = Chain::of(&profile);
        topics.extend(profile.declaration.topics.iter().filter_map(|topic| chain.route(topic)));
    }
    topics.retain(|topic| sink.subscribes(topic));
    topics
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_may_have_rows_until_its_first_read_has_ended() {
        let new = TableRecord { table: "s.t".to_owned(), ..TableRecord::default() };
        let announced = TableRecord { is_unwritten: true, ..new.clone() };
        let filled = TableRecord { has_events: true, ..new.clone() };
        let awaits = |unread| [&new, &announced, &filled].map(|record| awaits_read(record, &unread));

        assert_eq!(
            awaits(UnreadTables::Named([("s.t".to_owned(), levada_table_sync::Unread::Lacking)].into())),
            [true; 3]
        );
        assert_eq!(awaits(UnreadTables::Named([].into())), [false; 3]);
        assert_eq!(awaits(UnreadTables::Unknown), [true, false, false]);
    }
}
