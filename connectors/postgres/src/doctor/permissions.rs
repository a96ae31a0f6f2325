//! Asks the server about the privileges that the catalog does not show. Managed services grant them through hooks, so
//! only an attempt can prove that one is missing.

use super::facts::{Facts, Permission};
use crate::{
    catalog::TableId,
    config::{PublicationMode, SourceConfig},
    error::{Error, Result},
    net::{LEVADA, Lock, SourceServer, Sql},
    preparation::Publishing,
};

const ACTION: &str = "the role's privileges can't be tested";
const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// Tries what the source needs and the catalog leaves in doubt. Nothing is committed.
pub(crate) async fn try_permissions(
    server: &SourceServer,
    sql: &Sql,
    config: &SourceConfig,
    facts: &mut Facts,
) -> Result<()> {
    if facts.replication == Permission::Doubtful {
        facts.replication = permission(Box::pin(server.connect_replication(LEVADA)).await.map(drop))?;
    }

    if let Some(statements) = doubtful_statements(config, facts) {
        sql.execute(ACTION, "BEGIN").await?;
        facts.publishing = permission(sql.alter(ACTION, Lock::ShareUpdateExclusive, &statements).await)?;
        sql.execute(ACTION, "ROLLBACK").await?;
    }
    Ok(())
}

fn permission(attempt: Result<()>) -> Result<Permission> {
    match attempt {
        Ok(()) => Ok(Permission::Granted),
        Err(Error::Server { code, .. }) if code == INSUFFICIENT_PRIVILEGE => Ok(Permission::Denied),
        // A lock or a lack of senders says nothing about the privilege.
        Err(Error::Server { .. }) => Ok(Permission::Doubtful),
        Err(error) => Err(error),
    }
}

/// The statements on the publication that the source needs, if plain PostgreSQL would reject them. One table stands for
/// all, so that no other is locked.
fn doubtful_statements(config: &SourceConfig, facts: &Facts) -> Option<String> {
    if facts.publishing != Permission::Doubtful || facts.standby || facts.reports_each_table(config) {
        return None;
    }

    let access = &facts.access;
    let create = |tables: Option<&[&TableId]>| {
        access.publishing(Publishing::Create { tables, via_root: false, has_stored: false })
    };
    let add = |table: &TableId| access.publishing(Publishing::Add(&[table]));

    let has_foreign_publication = facts.publication.is_some() && !facts.owns_publication;
    let is_left = |id| !facts.published.contains(id) && !facts.access.delegates(id);
    let mut missing = facts.tables.iter().filter(|table| is_left(&table.id));
    let table = missing.find(|table| has_foreign_publication || !table.owned).map(|table| &table.id);

    match (config.streaming.publication_mode, facts.publication, table) {
        (PublicationMode::AllTables, None, _) => create(None),
        (PublicationMode::Filtered, None, Some(table)) if config.enrolls_tables() => {
            Some(format!("{} {}", create(Some(&[]))?, add(table)?))
        }
        (PublicationMode::Captured | PublicationMode::Filtered, None, Some(table)) => create(Some(&[table])),
        (PublicationMode::Captured | PublicationMode::Filtered | PublicationMode::NoTables, None, _)
            if !facts.may_create =>
        {
            create(Some(&[]))
        }
        (PublicationMode::Filtered, Some(state), Some(table)) if !state.all_tables => add(table),
        _ => None,
    }
}
