//! Describes a source's database for `levada mirror`.

use crate::{
    binlog::TableName,
    config::SourceConfig,
    error::{During, Result},
    flavor::Flavor,
    net::quote_text,
    server::{Server, list_tables},
    table::Scope,
};
use levada_connector_api::{self as api, Config, ConnectorConfig, ConnectorError};
use levada_connector_cdc::mirror::survey::{DatabaseIdentity, MYSQL_INSTANCE, SourceSurvey, SourceTable};
use levada_connector_kit::jdbc::{CHECK_TIMEOUT, run_check};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Describes the database of a CDC source. Nothing is changed, and no table is read.
pub(crate) fn survey_source(raw: &Config) -> api::Result<SourceSurvey> {
    let config = SourceConfig::parse(raw)?;
    let late = || format!("the server did not respond within {} seconds", CHECK_TIMEOUT.as_secs());
    Ok(run_check(Box::pin(survey(&config, raw)))?.ok_or_else(|| ConnectorError::retriable(late()))??)
}

async fn survey(config: &SourceConfig, raw: &Config) -> Result<SourceSurvey> {
    let ((_, mut session), scope) = (Server::open(config, Flavor::MySql).await?, Scope::new(config, raw));
    let mut listed = list_tables(&mut session, &scope).await?;
    listed.retain(|table| scope.has_history(&table.name));
    listed.sort_by(|a, b| a.name.cmp(&b.name));
    let rows = session.query(&format!("SELECT {MYSQL_INSTANCE}")).await.during("identifying the server")?;
    let identity = DatabaseIdentity {
        started: rows.first().and_then(|row| row.text(0)).unwrap_or_default().to_owned(),
        database: listed.first().map(|table| table.name.database.clone()).unwrap_or_default(),
        ..DatabaseIdentity::default()
    };
    let (mut columns, mut hidden_keys) = (HashMap::<_, BTreeMap<_, _>>::new(), BTreeSet::new());
    for database in listed.iter().map(|table| &table.name.database).collect::<BTreeSet<_>>() {
        let sql = format!(
            "SELECT TABLE_NAME, COLUMN_NAME, COLUMN_KEY FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = {}",
            quote_text(database)
        );
        for row in session.query(&sql).await.during("listing the columns")? {
            let [table, column] = [0, 1].map(|index| row.text(index).unwrap_or_default().to_owned());
            if row.text(2) == Some("PRI") && !scope.filters.leaves_intact(database, &table, &column) {
                hidden_keys.insert(TableName { database: database.clone(), table: table.clone() });
            }
            if scope.filters.column(database, &table, &column) {
                let mask = scope.filters.mask_fingerprint(database, &table, &column);
                columns.entry(TableName { database: database.clone(), table }).or_default().insert(column, mask);
            }
        }
    }
    session.close().await;
    let tables = listed.into_iter().map(|it| SourceTable {
        columns: columns.remove(&it.name).unwrap_or_default(),
        hides_key: hidden_keys.contains(&it.name),
        schema: it.name.database,
        name: it.name.table,
        estimated_rows: it.rows,
    });
    Ok(SourceSurvey { identity, tables: tables.collect(), ..SourceSurvey::default() })
}
