//! Tables, their columns and keys.

use super::{
    generated::{Generation, generation},
    number, optional, text, texts,
};
use crate::{
    error::{Error, Result},
    net::Sql,
    quoting::TableId,
};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use tokio_postgres::SimpleQueryRow;

/// Whether the column `a` cannot have nulls. Since PostgreSQL 18, old rows keep theirs under a constraint that is `NOT VALID`.
pub(super) const HAS_NO_NULLS: &str = "(a.attnotnull AND NOT EXISTS (SELECT FROM pg_constraint nn WHERE nn.conrelid = a.attrelid \
     AND nn.contype = 'n' AND NOT nn.convalidated AND a.attnum = ANY (nn.conkey)))";

/// A column as the catalog has it now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CatalogColumn {
    /// Name.
    pub name: String,
    /// Its `attnum`, which a rename does not change.
    pub number: i16,
    /// The OID of its type.
    pub type_oid: u32,
    /// Modifier of its type.
    pub modifier: i32,
    /// Its type in SQL syntax.
    pub type_text: String,
    /// Whether it is NOT NULL.
    pub not_null: bool,
    /// Expression of its default.
    pub default: Option<String>,
    /// Whether it is an identity column.
    pub counts: bool,
    /// Whether it is a generated column.
    pub generated: bool,
    /// Whether it is a stored generated column, which can be published since PostgreSQL 18.
    pub stored: bool,
    /// How a generated column gets its values.
    pub generation: Option<Generation>,
}

/// A table as the catalog has it now.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TableInfo {
    /// Its OID.
    pub oid: u32,
    /// Name.
    pub id: TableId,
    /// `r` table, `p` partitioned.
    pub kind: u8,
    /// Replica identity: `d`, `n`, `f` or `i`.
    pub replica: u8,
    /// The estimated number of pages.
    pub pages: u64,
    /// The estimated number of rows.
    pub rows: f64,
    /// Its `relfilenode`, which a rewrite changes.
    pub file: u32,
    /// Whether other tables inherit from it, or did.
    pub has_children: bool,
    /// Columns in order.
    pub columns: Vec<CatalogColumn>,
    /// The highest number that it has given to a column, which may be dropped.
    pub highest: i16,
    /// Columns of the primary key.
    pub primary: Vec<String>,
    /// Columns of the replica identity's index.
    pub identity: Vec<String>,
    /// Columns of the first unique index.
    pub unique: Vec<String>,
    /// The part of it that the publication sends. Filled in by `Publication::restrict`, for snapshots.
    pub published: PublishedPart,
}

/// The rows and columns of a table that a publication sends; `None` is all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PublishedPart {
    /// The row filter, as SQL. A read takes it from `VisiblePart`, which adds the source's own.
    pub rows: Option<String>,
    /// The column list.
    pub columns: Option<Vec<String>>,
    /// Whether the publication is restricted. A read of the tables that inherit from this one would evade their restrictions.
    pub omits_children: bool,
}

/// An array of the names that [`TableInfo::key`] returns, for the table `c`.
pub(crate) const EVENT_KEY: &str = "ARRAY(SELECT k.attname FROM pg_attribute k WHERE k.attrelid = c.oid \
    AND k.attnum = ANY ((SELECT (i.indkey::int2[])[0:i.indnkeyatts - 1] FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid \
    WHERE i.indrelid = c.oid AND i.indisunique AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL \
    ORDER BY i.indisreplident AND c.relreplident = 'i' DESC, i.indisprimary DESC, i.indisreplident DESC, x.relname \
    LIMIT 1)::int2[]))";

impl TableInfo {
    /// Whether the two differ at most in their sizes.
    pub(crate) fn has_definition_of(&self, other: &Self) -> bool {
        *other == Self { pages: other.pages, rows: other.rows, ..self.clone() }
    }

    /// The key columns of events, unless `message.key.columns` overrides them: the primary key, or the replica
    /// identity's index if that is another one, because deletes then carry only that index's columns.
    pub(crate) fn key(&self) -> &[String] {
        let keys = match self.replica {
            b'i' => [&self.identity, &self.primary, &self.unique],
            _ => [&self.primary, &self.identity, &self.unique],
        };
        keys.into_iter().find(|key| !key.is_empty()).map_or(&[], |key| key)
    }

    /// The table with the names that its columns had earlier, by their numbers. `None` if those are its present ones.
    pub(crate) fn with_names(&self, earlier: &BTreeMap<i32, String>) -> Option<Self> {
        let name_of = |column: &CatalogColumn| match earlier.get(&column.number.into()) {
            Some(name) => name.clone(),
            // A later column must not be found by the name of an earlier one. No name has that character.
            None if earlier.values().any(|name| *name == column.name) => format!("{}\0", column.name),
            None => column.name.clone(),
        };
        let names: HashMap<_, _> = self.columns.iter().map(|column| (&column.name, name_of(column))).collect();
        if names.iter().all(|(present, name)| *present == name) {
            return None;
        }

        let mut table = self.clone();
        let keys = [&mut table.primary, &mut table.identity, &mut table.unique].into_iter().flatten();
        let listed = table.published.columns.iter_mut().flatten();
        for name in table.columns.iter_mut().map(|column| &mut column.name).chain(keys).chain(listed) {
            if let Some(earlier) = names.get(&*name) {
                name.clone_from(earlier);
            }
        }
        Some(table)
    }

    /// Whether these columns order the rows uniquely, and every change of a row includes them.
    pub(crate) fn is_ordered_by(&self, key: &[String]) -> bool {
        let has = |columns: &[String], name: &String| columns.contains(name);
        let nullable = |name: &String| self.columns.iter().any(|column| column.name == *name && !column.not_null);
        let covers = |unique: &&Vec<String>| !unique.is_empty() && unique.iter().all(|name| has(key, name));
        let brought = match self.replica {
            b'd' => self.primary.is_empty() || key.iter().all(|name| has(&self.primary, name)),
            b'i' => key.iter().all(|name| has(&self.identity, name)),
            // With the other replica identities, the old row is either complete or not sent at all.
            _ => true,
        };
        let unique = [&self.primary, &self.identity, &self.unique];
        !key.is_empty() && !key.iter().any(nullable) && unique.iter().any(covers) && brought
    }
}

/// The OID and name of every table that could be captured. A partitioned table is listed as its partitions, or as one
/// table if `by_root` is set. With `by_root`, `alone` is a query for the `oid`s of the partitions that are still
/// published individually.
pub(super) async fn list_tables(sql: &Sql, by_root: bool, alone: Option<&str>) -> Result<Vec<(u32, TableId)>> {
    let alone = alone.map(|query| format!(" OR c.oid IN (SELECT oid FROM ({query}) alone)")).unwrap_or_default();
    let kinds = if by_root {
        format!("c.relkind IN ('r', 'p') AND (NOT c.relispartition{alone})")
    } else {
        "c.relkind = 'r'".to_owned()
    };
    let query = format!(
        "SELECT c.oid, n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE {kinds} AND c.relpersistence = 'p' AND n.nspname NOT LIKE 'pg\\_%' AND n.nspname <> 'information_schema' \
         ORDER BY n.nspname, c.relname"
    );
    numbered(&sql.rows("the tables can't be listed", &query).await?)
}

/// Parses rows of OID, schema and table name.
fn numbered<T: FromIterator<(u32, TableId)>>(rows: &[SimpleQueryRow]) -> Result<T> {
    let table = |row: &SimpleQueryRow| {
        let id = TableId { schema: text(row, 1)?.to_owned(), name: text(row, 2)?.to_owned() };
        Ok((number(row, 0)?, id))
    };
    rows.iter().map(table).collect()
}

/// The partitioned ancestors of a table, nearest first.
pub(crate) async fn above(sql: &Sql, oid: u32) -> Result<Vec<TableId>> {
    let query = format!(
        "SELECT n.nspname, c.relname FROM pg_partition_ancestors({oid}::oid) WITH ORDINALITY a(relid, n) \
         JOIN pg_class c ON c.oid = a.relid JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE c.oid <> {oid}::oid ORDER BY a.n"
    );
    let rows = sql.rows("a table's place among partitions can't be read", &query).await?;
    rows.iter().map(|row| Ok(TableId { schema: text(row, 0)?.to_owned(), name: text(row, 1)?.to_owned() })).collect()
}

/// Every user table and partition.
pub(crate) async fn all_tables(sql: &Sql) -> Result<Vec<(u32, TableId)>> {
    let query = "SELECT c.oid, n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND c.oid >= 16384 ORDER BY 2, 3";
    numbered(&sql.rows("the tables can't be listed", query).await?)
}

/// The OIDs of the tables that have these qualified names.
pub(crate) async fn tables_named(sql: &Sql, names: &BTreeSet<String>) -> Result<BTreeMap<String, u64>> {
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }

    let tables = all_tables(sql).await?.into_iter().map(|(oid, id)| (id.to_string(), oid.into()));
    Ok(tables.filter(|(name, _)| names.contains(name)).collect())
}

/// Finds the unlogged tables and partitions, and the foreign partitions. The log lacks their changes. Returns each after the root
/// of its partition tree, which a table is itself.
pub(crate) async fn unlogged(sql: &Sql) -> Result<Vec<(TableId, TableId)>> {
    let query = "SELECT rn.nspname, r.relname, n.nspname, c.relname FROM pg_class c \
         JOIN pg_namespace n ON n.oid = c.relnamespace \
         JOIN pg_class r ON r.oid = CASE WHEN c.relispartition THEN pg_partition_root(c.oid)::oid ELSE c.oid END \
         JOIN pg_namespace rn ON rn.oid = r.relnamespace \
         WHERE c.relkind = 'r' AND c.relpersistence = 'u' OR c.relkind = 'f' AND c.relispartition ORDER BY 1, 2, 3, 4";
    pairs(&sql.rows("the unlogged tables can't be listed", query).await?)
}

/// Parses rows of two schemas and table names.
fn pairs(rows: &[SimpleQueryRow]) -> Result<Vec<(TableId, TableId)>> {
    let id = |row: &SimpleQueryRow, at: usize| -> Result<TableId> {
        Ok(TableId { schema: text(row, at)?.to_owned(), name: text(row, at + 1)?.to_owned() })
    };
    rows.iter().map(|row| Ok((id(row, 0)?, id(row, 2)?))).collect()
}

/// The OID of each table's owner.
pub(crate) async fn owners(sql: &Sql, oids: &[u32]) -> Result<HashMap<u32, u32>> {
    if oids.is_empty() {
        return Ok(HashMap::new());
    }
    let array = oids.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
    let query = format!("SELECT oid, relowner FROM pg_class WHERE oid = ANY ('{{{array}}}'::oid[])");
    let rows = sql.rows("the tables' owners can't be read", &query).await?;
    rows.iter().map(|row| Ok((number(row, 0)?, number(row, 1)?))).collect()
}

/// The number of tables that are queried at once. Each round takes three queries, whose rows are held in memory.
const TABLES_AT_ONCE: usize = 100;

/// Describes one table without its size, which would need a lock; `None` if the table no longer exists.
pub(crate) async fn table_info(sql: &Sql, oid: u32) -> Result<Option<TableInfo>> {
    Ok(table_definitions(sql, &[oid]).await?.pop())
}

/// Like [`table_infos`], but with estimated sizes, so that it waits for no lock.
pub(crate) async fn table_definitions(sql: &Sql, oids: &[u32]) -> Result<Vec<TableInfo>> {
    infos(sql, oids, "greatest(c.relpages, 0)").await
}

/// Describes these tables in order, omitting dropped ones. Waits for locked tables.
pub(crate) async fn table_infos(sql: &Sql, oids: &[u32]) -> Result<Vec<TableInfo>> {
    let size = "pg_relation_size(c.oid) / current_setting('block_size')::int";
    infos(sql, oids, size).await
}

async fn infos(sql: &Sql, oids: &[u32], size: &str) -> Result<Vec<TableInfo>> {
    let mut all = Vec::with_capacity(oids.len());
    for oids in oids.chunks(TABLES_AT_ONCE) {
        let array = oids.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
        let array = format!("'{{{array}}}'::oid[]");
        let queries =
            async { tokio::try_join!(biased; heads(sql, &array, size), columns(sql, &array), keys(sql, &array)) };
        let (mut infos, columns, keys) = Box::pin(queries).await?;
        add_columns(columns, &mut infos)?;
        add_keys(keys, &mut infos)?;
        all.extend(oids.iter().filter_map(|oid| infos.remove(oid)));
    }
    Ok(all)
}

async fn heads(sql: &Sql, oids: &str, size: &str) -> Result<HashMap<u32, TableInfo>> {
    let query = format!(
        "SELECT n.nspname, c.relname, c.relkind, greatest(c.relpages, 0), greatest(c.reltuples, 0), \
         coalesce(pg_relation_filenode(c.oid), 0), \
         CASE WHEN c.relkind = 'p' THEN 0 ELSE {size} END, \
         c.relreplident, c.oid, c.relkind = 'r' AND c.relhassubclass, c.relnatts \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = ANY ({oids})"
    );
    let mut infos = HashMap::new();
    for row in sql.rows("tables can't be inspected", &query).await? {
        // A table that was dropped after the snapshot began is still in the catalog, but has no size.
        if optional(&row, 6).is_none() {
            continue;
        }
        let info = TableInfo {
            oid: number(&row, 8)?,
            id: TableId { schema: text(&row, 0)?.to_owned(), name: text(&row, 1)?.to_owned() },
            kind: text(&row, 2)?.bytes().next().unwrap_or(b'r'),
            replica: text(&row, 7)?.bytes().next().unwrap_or(b'd'),
            pages: number(&row, 6)?,
            rows: number(&row, 4)?,
            file: number(&row, 5)?,
            has_children: text(&row, 9)? == "t",
            columns: Vec::new(),
            highest: number(&row, 10)?,
            primary: Vec::new(),
            identity: Vec::new(),
            unique: Vec::new(),
            published: PublishedPart::default(),
        };
        infos.insert(info.oid, info);
    }
    Ok(infos)
}

async fn columns(sql: &Sql, oids: &str) -> Result<Vec<SimpleQueryRow>> {
    let generation = generation();
    // A default names no column, and with its table's OID, `pg_get_expr` would wait for that table's lock.
    let query = format!(
        "SELECT a.attname, a.atttypid, a.atttypmod, {HAS_NO_NULLS}, \
         CASE WHEN a.attgenerated = '' THEN pg_get_expr(d.adbin, 0) END, a.attgenerated <> '', \
         a.attgenerated = 's', a.attnum, a.attidentity <> '', format_type(a.atttypid, a.atttypmod), a.attrelid, {generation} \
         FROM pg_attribute a LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum \
         WHERE a.attrelid = ANY ({oids}) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attrelid, a.attnum"
    );
    sql.rows("columns can't be read", &query).await
}

fn add_columns(rows: Vec<SimpleQueryRow>, infos: &mut HashMap<u32, TableInfo>) -> Result<()> {
    for row in rows {
        let Some(info) = infos.get_mut(&number(&row, 10)?) else { continue };
        let generated = text(&row, 5)? == "t";
        let generation = optional(&row, 11).map(serde_json::from_str).transpose();
        let generation = generation.map_err(|error| Error::Protocol(format!("a generated column: {error}")))?;

        info.columns.push(CatalogColumn {
            name: text(&row, 0)?.to_owned(),
            number: number(&row, 7)?,
            type_oid: number(&row, 1)?,
            modifier: number(&row, 2)?,
            type_text: text(&row, 9)?.to_owned(),
            not_null: text(&row, 3)? == "t",
            default: optional(&row, 4).map(str::to_owned),
            counts: text(&row, 8)? == "t",
            generated,
            stored: text(&row, 6)? == "t",
            generation,
        });
    }
    Ok(())
}

async fn keys(sql: &Sql, oids: &str) -> Result<Vec<SimpleQueryRow>> {
    let query = format!(
        "SELECT i.indisprimary, i.indisreplident, \
         (SELECT json_agg(a.attname ORDER BY k.n) FROM unnest(i.indkey) WITH ORDINALITY k(attnum, n) \
          JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum WHERE k.n <= i.indnkeyatts), i.indrelid \
         FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid \
         WHERE i.indrelid = ANY ({oids}) AND i.indisunique AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL \
         ORDER BY i.indrelid, c.relname"
    );
    sql.rows("keys can't be read", &query).await
}

fn add_keys(rows: Vec<SimpleQueryRow>, infos: &mut HashMap<u32, TableInfo>) -> Result<()> {
    for row in rows {
        let Some(info) = infos.get_mut(&number(&row, 3)?) else { continue };
        let columns = texts(optional(&row, 2));
        if text(&row, 0)? == "t" {
            info.primary.clone_from(&columns);
        }
        if text(&row, 1)? == "t" {
            info.identity.clone_from(&columns);
        }
        if info.unique.is_empty() {
            info.unique = columns;
        }
    }
    Ok(())
}
