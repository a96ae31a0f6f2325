//! Says where the tables of a sink with a preset are, without a request to the catalog.

use crate::{
    announced::Announced,
    config::{Mode, Settings},
    mirror::table_name,
    route::table_of_topic,
};
use levada_connector_api::{
    Committed, Config,
    inventory::{Inventory, RecordOrigin, StoredTopic},
};
use levada_connector_support::local_files;
use levada_iceberg::catalog::CatalogConfig;
use std::path::Path;

/// `None` unless each topic has a table of its own.
pub(crate) fn of_tables(settings: &Settings, config: &Config, committed: &[Committed]) -> Option<Inventory> {
    if !settings.knows_histories && settings.keys.mode() != Mode::Mirror {
        return None;
    }

    let stored = |one: &Committed| StoredTopic { topic: one.partition.topic.to_string(), ..StoredTopic::default() };
    let has_table = |one: &&Committed| one.offset > Some(0) && !Announced::of(&one.metadata).lacks_table;
    let topics = committed.iter().filter(has_table).map(stored).collect();
    Some(Inventory { location: warehouse(config), is_iceberg: true, topics })
}

/// The folder of the table that has the records of `origin`, for a reader that opens it without a catalog.
pub(crate) fn folder(settings: &Settings, config: &Config, origin: &RecordOrigin) -> Option<String> {
    let levels = if settings.keys.mode() == Mode::Mirror {
        // A mirror names its tables after those of its source.
        if origin.table.is_empty() {
            return None;
        }

        let table = table_name(&settings.routing, &origin.topic, &origin.schema, &origin.table);
        [table.namespace, vec![table.name]].concat()
    } else {
        table_of_topic(&settings.routing, &origin.topic)?.split('.').map(str::to_owned).collect()
    };

    // Such a reader sees only the main branch.
    if !is_hadoop(config) || settings.table(&levels.join(".")).branch != "main" {
        return None;
    }
    Some(format!("{}/{}", warehouse(config), levels.join("/")))
}

/// A typical name of a data file in a warehouse that has no catalog server.
pub(crate) fn example_file(config: &Config, topic: &str) -> Option<String> {
    if !is_hadoop(config) {
        return None;
    }

    let name = format!("{}/{}/data/00000.parquet", warehouse(config), topic.replace('.', "/"));
    if name.starts_with('/') {
        return Some(local_files::resolve(Path::new(&name)).display().to_string());
    }

    Settings::read(config).ok()?.catalog.whole_name(&name)
}

/// Any other catalog chooses the locations of its tables itself.
fn is_hadoop(config: &Config) -> bool {
    value(config, "iceberg.catalog.type").eq_ignore_ascii_case("hadoop")
        || value(config, "iceberg.catalog.catalog-impl").ends_with("HadoopCatalog")
}

fn warehouse(config: &Config) -> String {
    let warehouse = value(config, "iceberg.catalog.warehouse").trim_end_matches('/');
    match CatalogConfig::local_directory(warehouse).map(std::path::absolute) {
        Some(Ok(directory)) if is_hadoop(config) => directory.display().to_string(),
        _ => warehouse.to_owned(),
    }
}

fn value<'a>(config: &'a Config, key: &str) -> &'a str {
    config.get(key).map_or("", |value| value.trim())
}
