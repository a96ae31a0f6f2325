//! Queries the server's version and settings, the role's privileges, and the captured tables.

use super::partitions::Partitions;
use crate::{
    catalog::{self, Publication, PublicationState, Slot, SlotState, TableId, Unwritable},
    config::SourceConfig,
    error::{Error, Result},
    filter::Filters,
    net::{Sql, literal},
};
use levada_connector_api::{Diagnostic, DiagnosticKind, Remedy};
use std::collections::{BTreeSet, HashMap, HashSet};
use tokio_postgres::SimpleQueryRow;

/// A captured table.
#[derive(Clone, Debug)]
pub(crate) struct TableFacts {
    /// Name.
    pub id: TableId,
    /// Whether the role may read it, including its schema.
    pub readable: bool,
    /// Whether the role owns it.
    pub owned: bool,
    /// Whether it is a partitioned table.
    pub is_partitioned: bool,
}

/// The usage and limits of replication slots and WAL senders.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SlotFacts {
    /// Slots in use.
    pub slots: u64,
    /// `max_replication_slots`.
    pub max_slots: u64,
    /// Senders in use.
    pub senders: u64,
    /// `max_wal_senders`.
    pub max_senders: u64,
}

/// Everything that the checks need.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    /// Version: 150004.
    pub version: u32,
    /// `wal_level`.
    pub wal_level: String,
    /// Whether it is a standby.
    pub standby: bool,
    /// The authenticated role.
    pub role: String,
    /// Whether it is a superuser.
    pub superuser: bool,
    /// Whether it may replicate.
    pub replication: bool,
    /// Whether it may create publications in the database.
    pub may_create: bool,
    /// Slots and senders.
    pub usage: SlotFacts,
    /// The slot.
    pub slot: Option<SlotState>,
    /// Whether the source has a stored position. Only its task knows that.
    pub has_position: bool,
    /// The publication; `None` when there is none.
    pub publication: Option<PublicationState>,
    /// Partitions whose changes are published under a name that the filters do not select.
    pub partitions: Partitions,
    /// Whether the role may alter the publication.
    pub owns_publication: bool,
    /// The publication's tables.
    pub published: BTreeSet<TableId>,
    /// Those of them that have a row filter.
    pub with_row_filter: Vec<TableId>,
    /// The captured columns that its column lists leave out, by table.
    pub omitted_columns: Vec<(TableId, String)>,
    /// The operations that the publication omits, each with its letter in `skipped.operations`.
    pub omitted_operations: Vec<(&'static str, &'static str)>,
    /// The signal table, if it does not exist.
    pub missing_signals: Option<TableId>,
    /// Inactive slots, which might be left over.
    pub idle_slots: Vec<String>,
    /// Whether `max_slot_wal_keep_size` is unlimited.
    pub endless_log: bool,
    /// Captured tables.
    pub tables: Vec<TableFacts>,
    /// Tables of the whole database that cannot be published safely.
    pub unwritable: Vec<Unwritable>,
    /// Columns that `message.key.columns` names for captured tables, which do not have them.
    pub missing_keys: Vec<(TableId, String)>,
    /// If tables are enrolled, the result of [`unlogged`].
    pub unlogged: Vec<Diagnostic>,
}

impl Facts {
    /// Queries all facts.
    pub(crate) async fn load(sql: &Sql, config: &SourceConfig, filters: &Filters) -> Result<Self> {
        let version = catalog::server_version(sql).await?;
        // Managed databases grant this privilege through a role of their own.
        let query = "SELECT current_user, rolsuper, rolreplication OR EXISTS (SELECT FROM pg_roles lent WHERE lent.rolname IN \
             ('rds_replication', 'cloudsqlsuperuser') AND pg_has_role(current_user, lent.oid, 'MEMBER')), \
             has_database_privilege(current_database(), 'CREATE'), pg_is_in_recovery(), current_setting('wal_level'), \
             (SELECT count(*) FROM pg_replication_slots), current_setting('max_replication_slots'), \
             (SELECT count(*) FROM pg_stat_replication), current_setting('max_wal_senders'), \
             current_setting('max_slot_wal_keep_size', true) \
             FROM pg_roles WHERE rolname = current_user";
        let row = sql.row("the role can't be inspected", query).await?;
        let row = row.ok_or_else(|| Error::Protocol("no result for the role".to_owned()))?;
        let field = |index| text(&row, index);
        let number = |index| field(index).parse().unwrap_or(0);
        let publication = Publication::new(&config.streaming);
        let listed = publication.candidates(sql, version).await?;
        let missing_signals = config.snapshot.source_table().filter(|table| !listed.iter().any(|(_, id)| id == table));
        let state = publication.state(sql, version).await?;
        let by_root = publication.shows_roots(version, state);
        let partitions = Partitions::load(sql, config, filters, &listed, by_root).await?;
        let tables = tables(sql, listed, filters).await?;
        let mut omitted_columns = publication.omitted_columns(sql, version).await?;
        omitted_columns
            .retain(|(id, column)| filters.table(&id.schema, &id.name) && filters.column(&id.schema, &id.name, column));
        Ok(Self {
            version,
            wal_level: field(5).to_owned(),
            standby: field(4) == "t",
            role: field(0).to_owned(),
            superuser: field(1) == "t",
            replication: field(2) == "t" || field(1) == "t",
            may_create: field(3) == "t",
            usage: SlotFacts { slots: number(6), max_slots: number(7), senders: number(8), max_senders: number(9) },
            slot: Slot::new(&config.streaming).state(sql, version).await?,
            has_position: false,
            publication: state,
            partitions,
            owns_publication: publication.is_alterable(sql).await?,
            published: publication.tables(sql, version).await?.into_iter().collect(),
            with_row_filter: publication.with_row_filter(sql, version).await?,
            omitted_columns,
            omitted_operations: publication.omitted_operations(sql).await?,
            missing_signals,
            idle_slots: idle_slots(sql).await?,
            endless_log: field(10) == "-1",
            unwritable: catalog::unwritable(sql, config, version).await?,
            missing_keys: missing_keys(sql, filters, &tables).await?,
            unlogged: if config.enrolls_tables() { unlogged(sql, config, filters).await? } else { Vec::new() },
            tables,
        })
    }
}

/// Describes the selected tables whose changes are missing from the log. Only those that are captured in part lower the health.
pub(crate) async fn unlogged(sql: &Sql, config: &SourceConfig, filters: &Filters) -> Result<Vec<Diagnostic>> {
    let verb = if config.preset.is_mirror() { "mirrored" } else { "captured" };
    let describe = |(root, part): (TableId, TableId)| {
        let diagnostic = if root == part {
            Diagnostic::note(format!("table {root} is not {verb}, because it is unlogged. Exclude it"))
        } else {
            Diagnostic::degraded(format!(
                "the copy of table {root} lacks the changes of partition {part}, which is unlogged or foreign. Detach it"
            ))
        };
        let fix = Remedy::sql("or run", format!("ALTER TABLE {} SET LOGGED;", part.quoted()));
        diagnostic.with_kind(DiagnosticKind::TABLE_NOT_CAPTURED).with_table(root.to_string()).with_remedy(fix)
    };
    let found = catalog::unlogged(sql).await?.into_iter();
    Ok(found.filter(|(root, _)| filters.table(&root.schema, &root.name)).map(describe).collect())
}

fn text(row: &SimpleQueryRow, index: usize) -> &str {
    row.try_get(index).ok().flatten().unwrap_or_default()
}

async fn idle_slots(sql: &Sql) -> Result<Vec<String>> {
    let query = "SELECT slot_name FROM pg_replication_slots WHERE NOT active ORDER BY 1 LIMIT 20";
    let rows = sql.rows("slots can't be listed", query).await?;
    Ok(rows.iter().map(|row| text(row, 0).to_owned()).collect())
}

async fn tables(sql: &Sql, mut listed: Vec<(u32, TableId)>, filters: &Filters) -> Result<Vec<TableFacts>> {
    listed.retain(|(_, id)| filters.table(&id.schema, &id.name));
    let mut names: HashMap<_, _> = listed.into_iter().map(|(oid, id)| (oid.to_string(), id)).collect();
    let query = "SELECT c.oid, has_schema_privilege(n.oid, 'USAGE') AND (has_table_privilege(c.oid, 'SELECT') OR \
         has_any_column_privilege(c.oid, 'SELECT')), pg_has_role(c.relowner, 'USAGE'), c.relkind = 'p' \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE c.relkind IN ('r', 'p') ORDER BY n.nspname, c.relname";
    let rows = sql.rows("the tables' privileges can't be read", query).await?;
    let table = |row: &SimpleQueryRow| {
        Some(TableFacts {
            id: names.remove(text(row, 0))?,
            readable: text(row, 1) == "t",
            owned: text(row, 2) == "t",
            is_partitioned: text(row, 3) == "t",
        })
    };
    Ok(rows.iter().filter_map(table).collect())
}

async fn missing_keys(sql: &Sql, filters: &Filters, tables: &[TableFacts]) -> Result<Vec<(TableId, String)>> {
    let keys = |id: &TableId| filters.key_columns(&id.schema, &id.name);
    let wanted: Vec<_> = tables.iter().filter_map(|table| Some((&table.id, keys(&table.id)?))).collect();
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let name = |(id, _): &(&TableId, _)| format!("({}, {})", literal(&id.schema), literal(&id.name));
    let query = format!(
        "SELECT n.nspname, c.relname, a.attname FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid \
         JOIN pg_namespace n ON n.oid = c.relnamespace WHERE (n.nspname, c.relname) IN ({}) AND a.attnum > 0 \
         AND NOT a.attisdropped",
        wanted.iter().map(name).collect::<Vec<_>>().join(", ")
    );
    let rows = sql.rows("the tables' columns can't be read", &query).await?;
    let there: HashSet<_> = rows.iter().map(|row| (text(row, 0), text(row, 1), text(row, 2))).collect();
    let lacks = |id: &TableId, key: &str| !there.contains(&(id.schema.as_str(), id.name.as_str(), key));
    let of = |(id, keys): (&TableId, &[String])| {
        let lacking = keys.iter().filter(|key| lacks(id, key)).map(|key| (id.clone(), key.clone()));
        lacking.collect::<Vec<_>>()
    };
    Ok(wanted.into_iter().flat_map(of).collect())
}
