//! Which tables are captured, and what of them is set up at the start.

use super::engine::Engine;
pub use crate::net::connect;
use crate::{
    catalog::{self, TableId, TableInfo},
    config::{GuardrailAction, SourceConfig, identity},
    doctor::{shared_topic, too_many},
    error::{Error, Result},
    net::Sql,
    pattern::Patterns,
    pgoutput::Relation,
    table::{Labels, Table},
};
use std::sync::Arc;

/// Sets the replica identities of `replica.identity.autoset.values`; says whether there were any.
pub(super) async fn set_replica_identities(config: &SourceConfig, sql: &Sql, tables: &[&TableId]) -> Result<bool> {
    let mut any = false;
    for entry in config.streaming.replica_identity.iter().flatten() {
        let (table, identity) =
            identity(entry).map_err(|reason| Error::Setup(format!("replica.identity.autoset.values: {reason}")))?;
        let pattern = Patterns::new(&[table]);
        for id in tables.iter().filter(|id| pattern.matches(&id.to_string())) {
            let action = format!("the replica identity of {id} can't be set");
            let query = format!("ALTER TABLE {} REPLICA IDENTITY {identity}", id.quoted());
            sql.execute(&action, &query).await?;
            any = true;
        }
    }
    Ok(any)
}

impl Engine {
    /// Opens the SQL session again.
    pub(super) async fn reconnect(&mut self) -> Result<()> {
        self.sql = connect(&self.settings.config, &self.dialer, &self.login).await?;
        Ok(())
    }

    /// Opens the SQL session again when it has ended: it sleeps most of the time, and nobody keeps such sessions for ever.
    pub(super) async fn awake(&mut self) -> Result<()> {
        if self.sql.is_closed() { self.reconnect().await } else { Ok(()) }
    }

    /// Number and name of every captured table.
    pub(super) async fn captured(&self) -> Result<Vec<(u32, TableId)>> {
        let mut tables = self.publication.candidates(&self.sql, self.version).await?;
        tables.retain(|(_, id)| self.builder.filters().table(&id.schema, &id.name));
        let config = &self.settings.config.capture;
        let most = usize::try_from(config.max_tables).unwrap_or(0);
        if most > 0 && tables.len() > most && config.max_tables_action == GuardrailAction::Fail {
            return Err(Error::Setup(too_many(tables.len(), most)));
        }
        Ok(tables)
    }

    /// The announcement under the name by which its rows are captured. Rows of a partition from before the publication showed
    /// the partitioned table in its place still come as the partition's.
    pub(super) async fn under_its_name(&mut self, mut relation: Relation) -> Result<Relation> {
        let filters = self.builder.filters();
        if !self.publication.is_by_root() || filters.table(&relation.schema, &relation.name) {
            return Ok(relation);
        }
        self.awake().await?;
        let above = catalog::above(&self.sql, relation.oid).await?;
        let filters = self.builder.filters();
        if let Some(captured) = above.into_iter().find(|id| filters.table(&id.schema, &id.name)) {
            (relation.schema, relation.name) = (captured.schema, captured.name);
        }
        Ok(relation)
    }

    /// The plan of a table that the server announced, and the catalog's view of it; `None` for one that is not captured. The SQL session is opened
    /// again when it is gone: it sleeps most of the time, and nobody keeps such sessions for ever.
    pub(super) async fn announced(&mut self, relation: &Relation) -> Result<Option<(Table, Option<TableInfo>)>> {
        if !self.builder.filters().table(&relation.schema, &relation.name) {
            return Ok(None);
        }
        match self.planned(relation).await {
            Err(error @ (Error::Broken(_) | Error::Server { .. }))
                if error.kind() == levada_connector_api::ErrorKind::Retriable =>
            {
                self.reconnect().await?;
                self.planned(relation).await.map(Some)
            }
            other => other.map(Some),
        }
    }

    /// Tells of a table that came while the task runs and shares its topic with another; the start has told of the others.
    pub(super) fn tell_shared_topic(&mut self, table: &Table) {
        let sharing = self.topics.entry(Arc::clone(&table.topic)).or_default();
        if sharing.contains(&table.id) {
            return;
        }
        sharing.push(table.id.clone());
        if sharing.len() > 1 {
            let text = shared_topic(&table.topic, &sharing.iter().collect::<Vec<_>>());
            self.settings.context.warn(&format!("topic.prefix: {text}"));
        }
    }

    async fn planned(&mut self, relation: &Relation) -> Result<(Table, Option<TableInfo>)> {
        let info = catalog::table_info(&self.sql, relation.oid).await?;
        if relation.columns.iter().any(|column| !self.types.contains(column.type_oid)) {
            catalog::load_types(&self.sql, &mut self.types).await?;
        } else if Labels::of(relation, &self.types).any() {
            catalog::load_labels(&self.sql, &mut self.types).await?;
        }
        Ok((self.builder.table(relation, info.as_ref(), &self.types), info))
    }
}
