//! Checks the sink's connection and privileges.

use super::{
    database::{Connection, Postgres},
    failure::Failure,
    safeguards,
    schema::Table,
};
use crate::{jdbc::messages, problems::Problems};
use levada_connector_api::{Config, Diagnostic, DiagnosticKind, ErrorKind, Remedy};
use levada_connector_jdbc::sink::{
    KeyNames,
    check::{Checks, Level, finding},
    database::Database,
    naming::TableName,
};
use levada_table_sync::setup::survey::SourceTable;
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
    ) -> Result<Option<Diagnostic>, Failure> {
        let sql = format!("SELECT has_table_privilege({}, 'INSERT')", table.oid);
        let may = connection.session.rows("privileges can't be read", &sql).await?;
        if may.first().and_then(|row| row.get(0)) != Some("f") {
            return Ok(None);
        }
        let user = crate::net::identifier(&self.settings.login.user);
        let grant = Remedy::sql("run", format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {} TO {user}", table.sql));
        let text = format!("user {user} may not write to table {name}");
        Ok(Some(setup(self.settings.keys.table, text, grant).with_table(name.to_string())))
    }

    /// A table without a schema name is created in the first schema of the search path.
    async fn check_create(
        &self,
        connection: &mut Connection,
        name: Option<&TableName>,
    ) -> Result<Option<Diagnostic>, Failure> {
        let schema = name.and_then(|name| name.schema.as_deref());
        let name = schema.map_or_else(|| "current_schema()::text".to_owned(), crate::net::literal);
        let sql = format!(
            "SELECT quote_ident({name}), coalesce((SELECT has_schema_privilege(oid, 'CREATE') FROM pg_namespace WHERE nspname = {name}), \
         false)"
        );
        let rows = connection.session.rows("privileges can't be read", &sql).await?;
        let Some(row) = rows.first().filter(|row| row.get(1) == Some("f")) else { return Ok(None) };
        let (schema, user) = (row.get(0).unwrap_or("public"), crate::net::identifier(&self.settings.login.user));
        let sql = format!("CREATE SCHEMA IF NOT EXISTS {schema}; GRANT CREATE, USAGE ON SCHEMA {schema} TO {user}");
        let text = format!("user {user} can't create tables in schema {schema}, or there is none");
        Ok(Some(setup(self.settings.keys.create, text, Remedy::sql("run", sql))))
    }

    async fn check_mirror(&self, connection: &mut Connection) -> Result<Vec<Diagnostic>, Failure> {
        let session = &*connection.session;
        let sql = format!("WITH written AS ({})\n{}", safeguards::WRITABLE, include_str!("obstacles.sql"));
        let rows = session.rows("constraints can't be read", &sql).await?;
        let obstacles = rows.iter().filter_map(|row| {
            let mut obstacle = setup("preset", row.get(1)?.to_owned(), Remedy::sql(row.get(2)?, row.get(3)?));
            obstacle.table = row.get(0).map(str::to_owned);
            Some(obstacle)
        });

        let of_role = safeguards::advice(session).await?.map(|advice| advice.with_key("preset"));
        Ok(of_role.into_iter().chain(obstacles).collect())
    }

    fn missing_table(&self, name: &TableName) -> String {
        format!("there is no table {name}; create it, or set {} to have it created", self.settings.keys.create)
    }

    fn no_response(seconds: u64) -> String {
        format!("the server did not respond within {seconds} seconds")
    }

    fn diagnose(failure: Failure, keys: KeyNames, _connected: bool) -> Option<(Level, Diagnostic)> {
        let Failure::Server(error) = failure else { return None };
        let level = if error.kind() == ErrorKind::Retriable { Level::Advice } else { Level::Error };
        Some((level, finding(messages::access_key(&error, keys.user), messages::text(&error, keys.user))))
    }
}

/// The reports on the other mirrors that have copies of these tables.
pub(crate) fn rival_mirrors(config: &Config, tables: &[SourceTable]) -> Vec<Diagnostic> {
    levada_connector_jdbc::sink::rival_mirrors::<Postgres>(config, tables)
}

fn setup(key: &str, message: String, remedy: Remedy) -> Diagnostic {
    finding(key, message).with_kind(DiagnosticKind::SERVER_SETUP).with_remedy(remedy)
}
