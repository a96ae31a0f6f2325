//! Checks the sink's privileges by preparing statements without running them.

use super::target::Target;
use crate::{
    catalog::{self, Table},
    connection::Connection,
    endpoint::Access,
    error::{Class, Error, Result, URL_KEY},
};
use levada_connector_api::{Diagnostic, Remedy};
use levada_connector_jdbc::{
    Backend,
    sink::{
        InsertMode, KeyNames,
        check::{Checks, Level, finding},
        columns,
        mirror::Mirroring,
        naming::TableName,
    },
};
use levada_connector_support::access::Need;

impl Checks for Target {
    async fn connect_for_check(&self) -> Result<Option<Connection>> {
        let (endpoint, is_sqlite) = (self.endpoint(), self.settings.url.backend == Backend::Sqlite);
        if is_sqlite && self.settings.create && !endpoint.file(Need::Write)?.exists() {
            return Ok(None);
        }
        endpoint.connect(if is_sqlite { Access::Read } else { Access::Write }, None).await.map(Some)
    }

    async fn check_write(
        &self,
        connection: &mut Connection,
        _name: &TableName,
        table: &Table,
    ) -> Result<Option<Diagnostic>> {
        let column = table.columns.iter().find(|column| !column.generated);
        let column = column.map(|column| connection.backend.quote(&column.name)).unwrap_or_default();
        let (table, mode) = (&table.sql, self.settings.insert_mode);
        let statements = [
            (mode != InsertMode::Update).then(|| format!("INSERT INTO {table} ({column}) VALUES (NULL)")),
            (mode != InsertMode::Insert).then(|| format!("UPDATE {table} SET {column} = {column}")),
            (self.settings.delete || self.settings.truncate).then(|| format!("DELETE FROM {table}")),
        ];
        prepare(connection, statements.into_iter().flatten()).await
    }

    async fn check_create(&self, connection: &mut Connection, name: Option<&TableName>) -> Result<Option<Diagnostic>> {
        let any = TableName { schema: None, name: "any_table".to_owned() };
        let table = catalog::quoted(connection.backend, name.unwrap_or(&any));
        prepare(connection, [format!("CREATE TABLE IF NOT EXISTS {table} (id INT)")]).await
    }

    /// These databases cannot skip triggers for one session.
    async fn check_mirror(&self, connection: &mut Connection) -> Result<Vec<Diagnostic>> {
        let sql = if connection.is_sqlite() {
            "SELECT name, tbl_name FROM sqlite_master WHERE type = 'trigger' LIMIT 20"
        } else {
            "SELECT TRIGGER_NAME, EVENT_OBJECT_TABLE FROM information_schema.TRIGGERS \
             WHERE TRIGGER_SCHEMA = DATABASE() LIMIT 20"
        };

        let mut found = Vec::new();
        for row in Self::query(connection, "triggers can't be listed", sql).await? {
            let [trigger, table] = &row[..] else { continue };
            let text = format!("trigger {trigger} of table {table} fires for mirrored rows too");
            let removal = format!("DROP TRIGGER {};", connection.backend.quote(trigger));
            let remedy = Remedy::sql("if it changes mirrored tables, save its definition, and run", removal);
            found.push(finding("preset", text).with_table(table).with_remedy(remedy));
        }
        Ok(found)
    }

    fn missing_table(&self, name: &TableName) -> String {
        columns::no_table(&self.settings, name)
    }

    fn no_response(seconds: u64) -> String {
        Error::no_response(seconds).to_string()
    }

    fn diagnose(error: Error, keys: KeyNames, connected: bool) -> Option<(Level, Diagnostic)> {
        if matches!(error, Error::Runtime(_)) {
            return None;
        }
        let level = if connected || error.class() == Class::Transient { Level::Advice } else { Level::Error };
        let (key, message) = error.finding(if connected { keys.user } else { URL_KEY });
        Some((level, finding(key, message)))
    }
}

/// Fails if the user may not run one of the statements.
async fn prepare(
    connection: &mut Connection,
    statements: impl IntoIterator<Item = String>,
) -> Result<Option<Diagnostic>> {
    for sql in statements {
        match connection.prepare("the sink lacks a privilege", sql).await {
            Err(error) if error.class() == Class::Denied => return Err(error),
            _ => {}
        }
    }
    Ok(None)
}
