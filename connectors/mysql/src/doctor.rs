//! Checks a server's settings, privileges and tables for change capture. All problems are reported at once, each with its key
//! and its fix. Validation calls it through the rules of the connector's definition.

use crate::{
    binlog::TableName,
    config::{LockingMode, SourceConfig},
    error::{During, Error, Result},
    event::{Emitter, Origin},
    flavor::Flavor,
    history,
    machine::ServerFacts,
    net::{DumpRequest, DumpStart, Row, Session, quote_name, quote_text},
    server::{self, Server},
    table::{Planner, Scope, Selection, is_helper_table},
};
use levada_connector_api::{Config, ConnectorConfig, config::KeyError};
use levada_connector_kit::jdbc::{CHECK_TIMEOUT, run_check};
use std::{sync::Arc, time::Duration};

const HOST: &str = "database.hostname";
const USER: &str = "database.user";
const TABLES: &str = "table.include.list";
/// The tables whose columns and privileges are checked, and those that one message names.
const CHECKED_TABLES: usize = 200;
const NAMED_TABLES: usize = 10;
/// With a shorter retention, an outage of one night loses changes.
const MIN_RETENTION_SECONDS: u64 = 24 * 3600;
/// The errors for a missing privilege.
const DENIED_CODES: [u16; 5] = [1044, 1045, 1142, 1143, 1227];

/// The problems of one configuration.
#[derive(Default)]
struct Findings {
    errors: Vec<KeyError>,
    warnings: Vec<KeyError>,
}

impl Findings {
    fn error(&mut self, key: &str, message: String) {
        self.errors.push(KeyError { key: key.to_owned(), message });
    }

    fn warn(&mut self, key: &str, message: String) {
        self.warnings.push(KeyError { key: key.to_owned(), message });
    }
}

/// The errors of an otherwise valid configuration that are due to its server.
pub(crate) fn check(config: &Config, class: Flavor) -> Vec<KeyError> {
    findings(config, class).errors
}

/// The findings that are not errors.
pub(crate) fn advice(config: &Config, class: Flavor) -> Vec<KeyError> {
    findings(config, class).warnings
}

fn findings(raw: &Config, class: Flavor) -> Findings {
    let mut found = Findings::default();
    // Errors of the configuration itself are reported by its own rules.
    let Ok(config) = SourceConfig::parse(raw) else { return found };
    if config.snapshot.max_threads > 1 {
        found.warn("snapshot.max.threads", "it has no effect: a snapshot reads its tables in one session".to_owned());
    }
    match run_check(Box::pin(examine(&config, raw, class, &mut found))) {
        Ok(Some(Ok(()))) => {}
        Ok(Some(Err(error))) => {
            let key = if let Error::Net { source, .. } = &error { source.key() } else { None };
            found.error(key.unwrap_or(HOST), error.to_string());
        }
        Ok(None) => found.error(HOST, format!("the server did not respond within {} seconds", CHECK_TIMEOUT.as_secs())),
        Err(error) => found.error(HOST, format!("the server can't be queried: {error}")),
    }
    found
}

fn is_denied(error: &Error) -> bool {
    error.code().is_some_and(|code| DENIED_CODES.contains(&code))
}

async fn examine(config: &SourceConfig, raw: &Config, class: Flavor, found: &mut Findings) -> Result<()> {
    let (server, mut session) = Server::open(config, class).await?;
    let user = first_text(&session.query("SELECT CURRENT_USER()").await.during("identifying the user")?, 0).to_owned();
    let (name, host) = user.rsplit_once('@').unwrap_or((&user, "%"));
    let account = format!("{}@{}", quote_name(name), quote_name(host));
    let emitter = Emitter::new(config, &Origin { class, task: 0, run_id: String::new() });
    let planner =
        Planner::new(config, raw, Arc::clone(&emitter.source_schema), Arc::clone(&emitter.schemas.transaction));
    if config.streams() {
        let (facts, may_replicate) = match server::facts(&server, &mut session, true).await {
            Err(error) if is_denied(&error) => (server::facts(&server, &mut session, false).await?, false),
            facts => {
                let facts = facts?;
                let may_dump = may_dump(&server, &facts).await?;
                (facts, may_dump)
            }
        };
        for fault in facts.faults(&planner.scope) {
            found.error(HOST, fault);
        }
        if !may_replicate {
            let grant = format!("GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {account};");
            found.error(USER, format!("user {user} may not read the binlog; run as administrator: {grant}"));
        }
        check_retention(&mut session, found).await?;
        check_locks(config, &mut session, &account, found).await?;
    }
    Box::pin(check_tables(config, &planner, &mut session, &account, found)).await?;
    session.close().await;
    Ok(())
}

fn first_text(rows: &[Row], column: usize) -> &str {
    rows.first().and_then(|row| row.text(column)).unwrap_or_default()
}

/// Requests the end of the binlog. With the id 0, the server ends no other replica's stream.
async fn may_dump(server: &Server, facts: &ServerFacts) -> Result<bool> {
    let Some(end) = facts.files.last() else { return Ok(true) };
    let start = DumpStart::Position { file: end.file.to_string(), position: 4 };
    let request = DumpRequest { server_id: 0, start, heartbeat: Duration::from_secs(1), stop_at_end: true };
    let session = server.session().await?;
    let first = async { session.dump(&request).await?.next().await };
    match Box::pin(first).await.during("requesting the binlog") {
        Err(error) if is_denied(&error) => Ok(false),
        first => first.map(|_| true),
    }
}

/// Nothing holds the binlog back for a connector that is stopped.
async fn check_retention(session: &mut Session, found: &mut Findings) -> Result<()> {
    let rows = session
        .query("SHOW GLOBAL VARIABLES LIKE 'binlog_expire_logs_seconds'")
        .await
        .during("reading the server's settings")?;
    let mut seconds = first_text(&rows, 1).parse::<u64>().ok().filter(|seconds| *seconds > 0);
    let mut fix = "set binlog_expire_logs_seconds to 604800 or more";
    // Amazon RDS has a setting of its own, without which it purges the binlog at once.
    if let Ok(rows) =
        session.query("SELECT value FROM mysql.rds_configuration WHERE name = 'binlog retention hours'").await
    {
        seconds = Some(first_text(&rows, 0).parse::<u64>().unwrap_or(0).saturating_mul(3600));
        fix = "run CALL mysql.rds_set_configuration('binlog retention hours', 168)";
    }
    if let Some(seconds) = seconds.filter(|seconds| *seconds < MIN_RETENTION_SECONDS) {
        let text = format!(
            "the server keeps its binlog for only {seconds} seconds, so a longer outage or snapshot loses changes; {fix}"
        );
        found.warn(HOST, text);
    }
    Ok(())
}

/// Only MySQL needs a lock to find the position of a snapshot.
async fn check_locks(config: &SourceConfig, session: &mut Session, account: &str, found: &mut Findings) -> Result<()> {
    if session.server().flavor != Flavor::MySql || config.initial.locking == LockingMode::None {
        return Ok(());
    }
    let grants = session.query("SHOW GRANTS").await.during("reading the user's privileges")?;
    let allows =
        |grant: &str| ["ALL PRIVILEGES", "RELOAD", "FLUSH_TABLES", "LOCK TABLES"].iter().any(|it| grant.contains(it));
    if !grants.iter().filter_map(|row| row.text(0)).any(allows) {
        let text = format!(
            "the user may take no lock, so a busy server gives no exact snapshot of a table without a key; run as administrator: \
             GRANT RELOAD ON *.* TO {account};"
        );
        found.warn(USER, text);
    }
    Ok(())
}

fn named<'a>(tables: impl IntoIterator<Item = &'a TableName>) -> String {
    tables.into_iter().take(NAMED_TABLES).map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

async fn check_tables(
    config: &SourceConfig,
    planner: &Planner,
    session: &mut Session,
    account: &str,
    found: &mut Findings,
) -> Result<()> {
    let mut tables: Vec<_> =
        server::list_tables(session, &planner.scope).await?.into_iter().map(|table| table.name).collect();
    tables.sort();
    if tables.is_empty() {
        let text = format!(
            "{TABLES} and database.include.list select no table that the user may see; a pattern must match the whole of \
             database.table, and the user needs GRANT SELECT ON database.* TO {account};"
        );
        found.warn(TABLES, text);
    }
    session.execute("SET SESSION lock_wait_timeout = 1").await.during("setting up a session")?;
    let mut unreadable = Vec::new();
    for name in tables.iter().take(CHECKED_TABLES) {
        let planned = server::describe(session, name, false)
            .await
            .and_then(|table| table.map(|table| planner.of_definition(&table)).transpose());
        match planned {
            Ok(Some(table)) => {
                let sql = table.select(&Selection { limit: Some(0), ..Selection::default() })?;
                let is_unreadable =
                    session.query(&sql).await.during("reading a table").is_err_and(|error| is_denied(&error));
                unreadable.extend(is_unreadable.then_some(name));
            }
            Ok(None) => {}
            Err(Error::Setup(reason)) => found.error(TABLES, reason),
            Err(error) => return Err(error),
        }
    }
    if let Some(first) = unreadable.first() {
        let grant = format!("GRANT SELECT ON {}.* TO {account};", quote_name(&first.database));
        let text = format!("the user may not read {}; run as administrator: {grant}", named(unreadable));
        if config.snapshots_rows() || config.preset.is_mirror() {
            found.error(USER, text);
        } else {
            found.warn(USER, text);
        }
    }
    check_engines(config, &planner.scope, &tables, session, found).await?;
    if config.streams() {
        let references =
            server::unlogged_references(session, tables.iter().map(|name| name.database.clone()).collect()).await?;
        let finding = |name: &TableName| {
            Some(format!(
                "table {name}: {}",
                history::finding(&history::triggers(name, &references), config.preset.is_mirror())?
            ))
        };
        tables.iter().filter_map(finding).take(NAMED_TABLES).for_each(|text| found.warn(TABLES, text));
    }
    Ok(())
}

/// Names the tables without transactions, and those that a mirror takes for the helpers of a migration tool.
async fn check_engines(
    config: &SourceConfig,
    scope: &Scope,
    tables: &[TableName],
    session: &mut Session,
    found: &mut Findings,
) -> Result<()> {
    let mut databases: Vec<_> = tables.iter().map(|name| quote_text(&name.database)).collect();
    databases.dedup();
    if databases.is_empty() {
        return Ok(());
    }
    let sql = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, TRANSACTIONS FROM information_schema.TABLES JOIN information_schema.ENGINES USING (ENGINE) \
         WHERE TABLE_SCHEMA IN ({}) AND TABLE_TYPE = 'BASE TABLE'",
        databases.join(", ")
    );
    let (mut plain, mut helpers) = (Vec::new(), Vec::new());
    for row in session.query(&sql).await.during("listing the tables")? {
        let text = |index| row.text(index).unwrap_or_default().to_owned();
        let name = TableName { database: text(0), table: text(1) };
        if config.preset.is_mirror() && is_helper_table(&name.table) {
            helpers.push(name);
        } else if text(2) != "YES" && scope.has_table(&name) {
            plain.push(name);
        }
    }
    if !plain.is_empty() {
        let text = format!(
            "the storage engine of {} has no transactions, so a snapshot during writes can duplicate rows without a key; use InnoDB",
            named(&plain)
        );
        found.warn(TABLES, text);
    }
    if !helpers.is_empty() {
        let text = format!(
            "preset=mirror skips {}, because gh-ost and pt-online-schema-change use such names",
            named(&helpers)
        );
        found.warn(TABLES, text);
    }
    Ok(())
}
