//! Checks a sink's configuration against its database, for validation and `levada doctor`. Nothing is written.

use super::{
    Dialect, KeyNames, Settings, columns,
    database::DriverResult,
    mirror::Mirroring,
    naming::TableName,
    origins,
    plan::{Catalog, TableDescription},
};
use crate::{
    kinds::EARLIER_ROWS,
    runtime::{CHECK_TIMEOUT, run_check},
};
use levada_connector_api::{Config, Diagnostic, Severity};
use levada_connector_support::table::{self, KEY_COLUMN};

/// The tables that are examined, so that a validation stays quick.
const MAX_TABLES: usize = 20;

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Waiting does not fix it, so the connector is not created.
    Error,
    /// It may be transient, or affect only some records.
    Advice,
}

/// The checks that depend on the database.
pub trait Checks: Catalog {
    /// Connects without changing anything. Returns `None` if the database does not exist yet and the sink will create it.
    async fn connect_for_check(&self) -> DriverResult<Option<Self::Connection>, Self>;

    /// Checks the privileges for writing to a table.
    async fn check_write(
        &self,
        connection: &mut Self::Connection,
        name: &TableName,
        table: &Self::Table,
    ) -> DriverResult<Option<Diagnostic>, Self>;

    /// Checks the privileges for creating a table. `name` is `None` if it depends on the record.
    async fn check_create(
        &self,
        connection: &mut Self::Connection,
        name: Option<&TableName>,
    ) -> DriverResult<Option<Diagnostic>, Self>;

    /// Under `preset=mirror`, checks that the target's own constraints and columns allow a copy.
    async fn check_mirror(&self, _connection: &mut Self::Connection) -> DriverResult<Vec<Diagnostic>, Self> {
        Ok(Vec::new())
    }

    /// The message for a missing table that the settings do not allow creating.
    fn missing_table(&self, name: &TableName) -> String;

    /// The message for a check that timed out.
    fn no_response(seconds: u64) -> String;

    /// Converts an error that occurred before or after a check had `connected`. Returns `None` for errors in the configuration
    /// alone, which its own rules report.
    fn diagnose(error: Self::Error, keys: KeyNames, connected: bool) -> Option<(Level, Diagnostic)>;
}

/// Creates a finding.
pub fn finding(key: &str, message: String) -> Diagnostic {
    Diagnostic::note(message).with_key(key)
}

/// The findings of one level.
pub(super) fn findings<D: Checks + Mirroring>(dialect: Dialect, config: &Config, level: Level) -> Vec<Diagnostic> {
    let mut connected = false;
    let result = run_check(async {
        let database = D::new(dialect, config)?;
        let Some(mut connection) = database.connect_for_check().await? else { return Ok(Vec::new()) };
        connected = true;
        let result =
            if level == Level::Advice { advise(&database, &mut connection, config).await } else { Ok(Vec::new()) };
        D::close(connection).await;
        result
    });
    let found = match result {
        Ok(Some(Ok(advice))) => return advice,
        Ok(Some(Err(error))) => D::diagnose(error, dialect.key_names(), connected),
        Ok(None) => Some((Level::Advice, finding("connection.url", D::no_response(CHECK_TIMEOUT.as_secs())))),
        Err(_) => None,
    };
    Vec::from_iter(found.filter(|(found, _)| *found == level).map(|(_, found)| found.with_severity(Severity::Stalled)))
}

async fn advise<D: Checks + Mirroring>(
    database: &D,
    connection: &mut D::Connection,
    config: &Config,
) -> DriverResult<Vec<Diagnostic>, D> {
    let obstacle = examine(database, connection, config).await?;
    let mut advice = Vec::from_iter(obstacle.map(|found| found.with_severity(Severity::Stalled)));
    if database.settings().mirror.is_some() {
        advice.extend(database.check_mirror(connection).await?);
    }
    Ok(advice)
}

/// Finds what keeps the sink from writing: in its privileges, and in the tables that its configuration names.
async fn examine<D: Checks + Mirroring>(
    database: &D,
    connection: &mut D::Connection,
    config: &Config,
) -> DriverResult<Option<Diagnostic>, D> {
    let settings = database.settings();
    let key = settings.keys.table;
    let names = known_tables(settings, config);
    if names.is_empty() && settings.create {
        return database.check_create(connection, None).await;
    }

    for text in names {
        let name = match settings.table_name(&text, key) {
            Ok(name) => name,
            Err(reason) => return Ok(Some(finding(key, reason))),
        };
        let found = match database.load_table(connection, &name).await? {
            Some(table) => examine_existing(database, connection, config, &name, &table).await?,
            None if settings.create => database.check_create(connection, Some(&name)).await?,
            None => Some(finding(key, database.missing_table(&name)).with_table(name.to_string())),
        };
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// The unparsed names of the tables that are known without a record.
fn known_tables(settings: &Settings, config: &Config) -> Vec<String> {
    if let Some(only) = settings.naming.only_table() {
        return vec![only.to_owned()];
    }

    // Any transform but the preset's may rename a topic.
    let is_foreign = |key: &String| key.starts_with("transforms.") && !key.starts_with("transforms.table.");
    if !table::is_selected(config) || config.keys().any(is_foreign) {
        return Vec::new();
    }

    let topics = config.get("topics").into_iter().flat_map(|list| list.split(',')).map(str::trim);
    let topics = topics.filter(|topic| !topic.is_empty()).take(MAX_TABLES);
    topics.filter_map(|topic| settings.naming.fill(topic, |_| None).ok()).collect()
}

async fn examine_existing<D: Checks + Mirroring>(
    database: &D,
    connection: &mut D::Connection,
    config: &Config,
    name: &TableName,
    table: &D::Table,
) -> DriverResult<Option<Diagnostic>, D> {
    let settings = database.settings();
    let denied = database.check_write(connection, name, table).await?;
    if denied.is_some() || !table::is_selected(config) || settings.pk_fields != [KEY_COLUMN] {
        return Ok(denied);
    }

    let report = |message| finding(settings.keys.table, message).with_table(name.to_string());
    let is_row_key = |key: &Vec<&str>| matches!(key[..], [only] if only.eq_ignore_ascii_case(KEY_COLUMN));
    if !table.unique_keys().iter().any(is_row_key) {
        return Ok(Some(report(columns::cannot_add(name, KEY_COLUMN))));
    }

    // Without an offset table, the sink stores no origins, and writes into any table.
    let Some(offsets) = settings.offsets_table_name()? else { return Ok(None) };
    if table::has_new_topics(config) && origins::has_rows::<D>(connection, name).await? {
        let message = format!(
            "table {name} has the rows of an earlier pipeline, which the new source would duplicate or leave outdated; \
             empty it, or choose another table"
        );
        return Ok(Some(report(message).with_kind(EARLIER_ROWS)));
    }

    match database.load_table(connection, &offsets).await? {
        Some(_) => Ok(None),
        None => database.check_create(connection, Some(&offsets)).await,
    }
}
