//! What is wrong with a sink's configuration on its database, for validation and `levada doctor`. Nothing is written.

use super::target::Target;
use crate::{
    catalog,
    connection::Connection,
    endpoint::Access,
    error::{Class, Error, Result, URL_KEY},
    watch::briefly,
};
use levada_connector_api::{Config, config::KeyError};
use levada_connector_kit::jdbc::{
    Backend,
    sink::{Dialect, InsertMode, Settings, columns, naming::TableName},
};

/// What waiting does not fix.
pub(super) fn errors(dialect: Dialect, config: &Config) -> Vec<KeyError> {
    let checked = Target::read(dialect, config).and_then(|target| {
        briefly(async {
            if let Some(connection) = connect(&target).await? {
                connection.close().await;
            }
            Ok(())
        })
    });
    // What is wrong with the configuration alone is reported by its own rules.
    let error = checked.err().filter(|error| error.class() != Class::Transient && !matches!(error, Error::Runtime(_)));
    Vec::from_iter(error.map(|error| finding(error, URL_KEY)))
}

/// What may pass by itself, or affects only some records.
pub(super) fn advice(dialect: Dialect, config: &Config) -> Vec<KeyError> {
    let Ok(target) = Target::read(dialect, config) else { return Vec::new() };
    let examined = briefly(async {
        let Some(mut connection) = connect(&target).await? else { return Ok(None) };
        let error = examine(&mut connection, &target.settings).await.err();
        connection.close().await;
        Ok(error)
    });
    Vec::from_iter(match examined {
        Ok(error) => error.map(|error| finding(error, target.settings.keys.user)),
        Err(error) => (error.class() == Class::Transient).then(|| finding(error, URL_KEY)),
    })
}

fn finding(error: Error, otherwise: &'static str) -> KeyError {
    let (key, message) = error.finding(otherwise);
    KeyError { key: key.to_owned(), message }
}

/// `None` for a SQLite file that the sink will create.
async fn connect(target: &Target) -> Result<Option<Connection>> {
    let (endpoint, settings) = (target.endpoint(), &target.settings);
    if settings.url.backend == Backend::Sqlite {
        if settings.create && !endpoint.file()?.exists() {
            return Ok(None);
        }
        return endpoint.connect(Access::Read, None).await.map(Some);
    }
    endpoint.connect(Access::Write, None).await.map(Some)
}

/// Checks the table, where all records go to one, and the privileges.
async fn examine(connection: &mut Connection, settings: &Settings) -> Result<()> {
    let key = settings.keys.table;
    let name = settings.naming.only_table().map(|text| settings.table_name(text, key)).transpose();
    let name = name.map_err(|reason| Error::setup(key, reason))?;
    let table = match &name {
        Some(name) => catalog::load(connection, name, key).await?,
        None => None,
    };
    let mut statements = Vec::new();
    match (table, name) {
        (None, Some(name)) if !settings.create => return Err(Error::setup(key, columns::no_table(settings, &name))),
        (None, name) if settings.create => {
            let name = name.unwrap_or_else(|| TableName { schema: None, name: "any_table".to_owned() });
            statements
                .push(format!("CREATE TABLE IF NOT EXISTS {} (id INT)", catalog::quoted(connection.backend, &name)));
        }
        (None, _) => {}
        (Some(table), _) => {
            let column = table
                .columns
                .iter()
                .find(|column| !column.generated)
                .map(|column| connection.backend.quote(&column.name));
            let (table, column, mode) = (table.sql, column.unwrap_or_default(), settings.insert_mode);
            statements
                .extend((mode != InsertMode::Update).then(|| format!("INSERT INTO {table} ({column}) VALUES (NULL)")));
            statements.extend((mode != InsertMode::Insert).then(|| format!("UPDATE {table} SET {column} = {column}")));
            statements.extend((settings.delete || settings.truncate).then(|| format!("DELETE FROM {table}")));
        }
    }
    for sql in statements {
        match connection.prepare("the sink lacks a privilege", sql).await {
            Err(error) if error.class() == Class::Denied => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
