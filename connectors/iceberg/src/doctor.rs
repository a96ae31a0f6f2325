//! Checks a configuration against the catalog, for validation and `levada doctor`. No table is created, and no file stays.

use crate::{
    config::Settings,
    row::{hazards, schema::id_column},
};
use levada_connector_api::{Config, Diagnostic, config::KeyError};
use levada_iceberg::{
    Table,
    catalog::{CatalogConfig, CatalogError, LoadedTable, TableIdent},
    storage::{Observer, StorageError},
};
use std::sync::Arc;

const TABLES: &str = "iceberg.tables";
const WAREHOUSE: &str = "iceberg.catalog.warehouse";
/// Tables that are examined, so that a validation stays quick.
const MAX_TABLES: usize = 20;

/// Errors that a retry does not fix.
pub(crate) fn errors(config: &Config) -> Vec<KeyError> {
    let Findings { mut errors, catalog, .. } = examine(config);
    if let Some(error) = catalog.and_then(|catalog| catalog.check_commits(Arc::new(Impatient)).err()) {
        errors.push(KeyError { key: WAREHOUSE.to_owned(), message: error.to_string() });
    }
    errors
}

/// Findings that may be transient, or that affect only some records.
pub(crate) fn advice(config: &Config) -> Vec<Diagnostic> {
    let Findings { mut advice, place, .. } = examine(config);
    let missing = match place {
        Place::Unknown => Vec::new(),
        Place::Warehouse(catalog) => catalog.missing_permissions(Arc::new(Impatient)),
        Place::Table(table) => table.storage.missing_permissions(table.metadata.location.trim_end_matches('/')),
    };

    let obstacle = |error: StorageError| Diagnostic::stalled(error.to_string()).with_key(WAREHOUSE);
    advice.extend(missing.into_iter().map(obstacle));
    advice
}

/// Requests are not retried, and time out after a few seconds.
pub(crate) struct Impatient;

impl Observer for Impatient {
    fn cancelled(&self) -> bool {
        true
    }
}

#[derive(Default)]
struct Findings {
    errors: Vec<KeyError>,
    advice: Vec<Diagnostic>,
    /// The catalog, if it has responded.
    catalog: Option<CatalogConfig>,
    place: Place,
}

/// Where the permissions of the storage are tried. A role may be limited to the tables that the configuration names.
#[derive(Default)]
enum Place {
    #[default]
    Unknown,
    Warehouse(Box<CatalogConfig>),
    Table(LoadedTable),
}

impl Findings {
    fn add(&mut self, is_error: bool, key: &str, message: String) {
        if is_error {
            self.errors.push(KeyError { key: key.to_owned(), message });
        } else {
            self.advice.push(Diagnostic::note(message).with_key(key));
        }
    }

    /// Adds a failure of the catalog. The connector is created despite a transient one, and waits for its end.
    fn add_failure(&mut self, error: &CatalogError, key: &str, message: String) {
        if error.is_transient() {
            self.advice.push(Diagnostic::stalled(message).with_key(key));
        } else {
            self.add(true, key, message);
        }
    }
}

fn examine(config: &Config) -> Findings {
    let mut found = Findings::default();
    // Other rules report what is wrong with the configuration itself.
    let Ok(settings) = Settings::read(config) else { return found };
    let catalog = settings.catalog.open(Arc::new(Impatient)).and_then(|catalog| catalog.check().map(|()| catalog));
    let catalog = match catalog {
        Ok(catalog) => catalog,
        Err(error) => {
            let key = if config.contains_key("iceberg.catalog.uri") {
                "iceberg.catalog.uri"
            } else if config.contains_key("iceberg.catalog.glue.endpoint") {
                "iceberg.catalog.glue.endpoint"
            } else {
                WAREHOUSE
            };
            found.add_failure(&error, key, error.to_string());
            return found;
        }
    };
    found.catalog = Some(settings.catalog.clone());
    if settings.keys.auto_create {
        found.place = Place::Warehouse(Box::new(settings.catalog.clone()));
    }

    for name in settings.keys.tables.iter().take(MAX_TABLES) {
        match TableIdent::parse(name).and_then(|ident| catalog.load_table(&ident)) {
            Ok(loaded) => {
                found.place = Place::Table(loaded.clone());
                examine_table(name, loaded, &settings, config, &mut found);
            }
            Err(CatalogError::NotFound(_)) if settings.keys.auto_create => {}
            Err(CatalogError::NotFound(_)) => {
                let fix = "create it, or set iceberg.tables.auto-create-enabled=true";
                found.add(false, TABLES, format!("table {name} does not exist, so the connector waits; {fix}"));
            }
            Err(error) => found.add_failure(&error, TABLES, format!("table {name}: {error}")),
        }
    }
    found
}

fn examine_table(name: &str, loaded: LoadedTable, settings: &Settings, config: &Config, found: &mut Findings) {
    let LoadedTable { metadata, storage, .. } = loaded;
    if let Err(error) = Table::new(Arc::clone(&metadata), storage, settings.write_properties.clone()) {
        return found.add(true, TABLES, format!("table {name}: {error}"));
    }
    let (Ok(schema), Ok(spec)) = (metadata.schema(), metadata.default_spec()) else { return };
    let (keys, table) = (&settings.keys, settings.table(name));
    let key_of = |own: &str| {
        let specific = format!("iceberg.table.{name}.{own}");
        if config.contains_key(&specific) { specific } else { format!("iceberg.tables.default-{own}") }
    };
    for reason in table.id_columns.iter().filter_map(|column| id_column(&schema.fields, column, keys).err()) {
        found.add(!keys.evolve, &key_of("id-columns"), format!("table {name}: {reason}"));
    }
    if let Err(error) = schema.validate() {
        found.add(true, TABLES, format!("table {name}: {error}"));
    }
    if let Some(hazard) = hazards::time_column(&schema.fields) {
        found.add(false, TABLES, format!("table {name}: {hazard}"));
    }
    let wanted = table.partition_by.iter().map(|term| &term.transform);
    if !table.partition_by.is_empty() && !wanted.eq(spec.fields.iter().map(|field| &field.transform)) {
        let key = key_of("partition-by");
        found.add(
            false,
            &key,
            format!("table {name} exists with another partitioning; {key} applies only to new tables"),
        );
    }
    let is_from_java = |key: &String| key.starts_with("kafka.connect.offsets.");
    if metadata.head(&table.branch).is_some_and(|head| head.summary.keys().any(is_from_java)) {
        let message = format!(
            "table {name} was last written by the Java sink. This connector continues from its consumer group, which is \
             exact only if the Java sink has committed every file that it announced; leave it idle for two commit \
             intervals before you stop it. For Tabular's sink, also set consumer.override.group.id=cg-control-NAME"
        );
        found.add(false, TABLES, message);
    }
}
