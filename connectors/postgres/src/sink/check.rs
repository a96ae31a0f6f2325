//! Checks the sink's connection and privileges.

use super::{
    database::{Connection, Postgres},
    failure::Failure,
    schema::Table,
};
use crate::{jdbc::messages, problems::Problems};
use levada_connector_api::{ErrorKind, config::KeyError};
use levada_connector_kit::jdbc::sink::{
    KeyNames,
    check::{Checks, Level, finding},
    database::Database,
    naming::TableName,
};
use std::sync::Arc;

impl Checks for Postgres {
    async fn connect_for_check(&self) -> Result<Option<Connection>, Failure> {
        self.connect(&self.dialer(Arc::new(Problems::new(drop)))?).await.map(Some)
    }

    async fn check_write(
        &self,
        connection: &mut Connection,
        name: &TableName,
        table: &Table,
    ) -> Result<Option<KeyError>, Failure> {
        let sql = format!("SELECT has_table_privilege({}, 'INSERT')", table.oid);
        let may = connection.session.rows("privileges can't be read", &sql).await?;
        if may.first().and_then(|row| row.get(0)) != Some("f") {
            return Ok(None);
        }
        let user = crate::net::identifier(&self.settings.login.user);
        let text = format!(
            "user {user} may not write to table {name}; GRANT SELECT, INSERT, UPDATE, DELETE ON {} TO {user}",
            table.sql
        );
        Ok(Some(finding(self.settings.keys.table, text)))
    }

    /// A table without a schema name is created in the first schema of the search path.
    async fn check_create(
        &self,
        connection: &mut Connection,
        name: Option<&TableName>,
    ) -> Result<Option<KeyError>, Failure> {
        let schema = name.and_then(|name| name.schema.as_deref());
        let name = schema.map_or_else(|| "current_schema()::text".to_owned(), crate::net::literal);
        let sql = format!(
            "SELECT {name}, coalesce((SELECT has_schema_privilege(oid, 'CREATE') FROM pg_namespace WHERE nspname = {name}), \
         false)"
        );
        let rows = connection.session.rows("privileges can't be read", &sql).await?;
        let Some(row) = rows.first().filter(|row| row.get(1) == Some("f")) else { return Ok(None) };
        let (schema, user) =
            (row.get(0).unwrap_or("of the search path"), crate::net::identifier(&self.settings.login.user));
        let text = format!(
            "user {user} can't create tables in schema {schema}, or there is none; CREATE SCHEMA it, and GRANT CREATE, \
         USAGE ON SCHEMA {schema} TO {user}"
        );
        Ok(Some(finding(self.settings.keys.create, text)))
    }

    fn missing_table(&self, name: &TableName) -> String {
        format!("there is no table {name}; create it, or set {} to have it created", self.settings.keys.create)
    }

    fn no_response(seconds: u64) -> String {
        format!("the server did not respond within {seconds} seconds")
    }

    fn diagnose(failure: Failure, keys: KeyNames, _connected: bool) -> Option<(Level, KeyError)> {
        let Failure::Server(error) = failure else { return None };
        let level = if error.kind() == ErrorKind::Retriable { Level::Advice } else { Level::Error };
        Some((level, finding(messages::access_key(&error, keys.user), messages::text(&error, keys.user))))
    }
}
