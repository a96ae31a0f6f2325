//! The tables that a publication names, and what an administrator has restricted there (invariant 16).
//!
//! A publication is *restricted* if it has a row filter, a column list or `EXCEPT`. Its comment then gets a mark and a line
//! for each restricted table, because a table's restriction disappears with its entry.

use super::{TableId, text};
use crate::{
    error::{Error, Result},
    net::{Sql, literal},
};
use serde::Deserialize;
use std::collections::BTreeMap;

/// `pg_publication_rel` with the same columns in all versions. A column that the server lacks is found in the outer query.
/// A row with `prexcept` keeps its table out of the publication.
pub(crate) const ENTRIES: &str = "(SELECT known.* FROM (SELECT false, NULL::text, NULL::int2vector) absent (prexcept, prqual, prattrs), \
    LATERAL (SELECT oid, prpubid, prrelid, prexcept, prqual, prattrs FROM pg_publication_rel) known)";

/// The condition that a row of [`ENTRIES`] restricts its table.
pub(crate) const RESTRICTS: &str = "(prexcept OR prqual IS NOT NULL OR prattrs IS NOT NULL)";

/// The line in the comment of a restricted publication. Existing databases have it, so it must not change.
pub(crate) const RESTRICTION_MARK: &str = "This publication is restricted, so Levada adds no table to it.";

/// The condition that the row `p` of `pg_publication` is restricted.
pub(crate) fn is_restricted() -> String {
    format!(
        "(strpos(coalesce(obj_description(p.oid, 'pg_publication'), ''), {}) > 0 \
         OR EXISTS (SELECT FROM {ENTRIES} e WHERE prpubid = p.oid AND {RESTRICTS}))",
        literal(RESTRICTION_MARK)
    )
}

/// A table that a publication names.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub table: TableId,
    /// Whether it is named in `EXCEPT`, and so is not published.
    pub is_excepted: bool,
    /// The columns that its row filter reads; `None` without a filter.
    pub filter_columns: Option<Vec<String>>,
    /// Its column list, sorted by name.
    pub columns: Option<Vec<String>>,
    /// The columns that this list leaves out, apart from generated ones.
    pub omitted_columns: Vec<String>,
}

impl Entry {
    pub(crate) fn is_restricted(&self) -> bool {
        self.is_excepted || self.filter_columns.is_some() || self.columns.is_some()
    }
}

/// The entries of an existing publication, and the record in its comment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Listing {
    /// The publication's OID.
    pub number: u32,
    /// By the tables' OIDs.
    pub entries: BTreeMap<u32, Entry>,
    /// The OID and name of each table that has ever been seen restricted. `None` unless the comment has the mark.
    pub record: Option<Vec<(u32, TableId)>>,
}

/// The result of [`query`].
#[derive(Deserialize)]
struct Row {
    number: u32,
    comment: Option<String>,
    entries: Vec<RowEntry>,
}

/// A table's OID, schema and name, and then the other members of its [`Entry`].
#[derive(Deserialize)]
struct RowEntry(u32, String, String, bool, Option<Vec<String>>, Option<Vec<String>>, Vec<String>);

impl Listing {
    /// Queries the publication with this name; `None` if it does not exist. No table is locked.
    pub(crate) async fn load(sql: &Sql, name: &str) -> Result<Option<Self>> {
        let Some(row) = sql.row("the publication's tables can't be listed", &query(name)).await? else {
            return Ok(None);
        };
        let row: Row = serde_json::from_str(text(&row, 0)?)
            .map_err(|error| Error::Protocol(format!("an invalid list of published tables: {error}")))?;

        let entry = |RowEntry(oid, schema, name, is_excepted, filter_columns, columns, omitted_columns)| {
            (oid, Entry { table: TableId { schema, name }, is_excepted, filter_columns, columns, omitted_columns })
        };
        let entries = row.entries.into_iter().map(entry).collect();
        Ok(Some(Self { number: row.number, entries, record: row.comment.as_deref().and_then(record) }))
    }

    /// Whether the publication has a restriction, or the mark of a former one.
    pub(crate) fn is_restricted(&self) -> bool {
        self.record.is_some() || self.entries.values().any(Entry::is_restricted)
    }

    /// The tables that were added to it by name, with their OIDs.
    pub(crate) fn members(&self) -> impl Iterator<Item = (u32, &Entry)> {
        self.entries.iter().filter(|(_, entry)| !entry.is_excepted).map(|(oid, entry)| (*oid, entry))
    }
}

/// Parses a comment that may have the mark. The administrator's own lines are skipped.
fn record(comment: &str) -> Option<Vec<(u32, TableId)>> {
    let table = |line: &str| {
        let (oid, schema, name) = serde_json::from_str(line).ok()?;
        Some((oid, TableId { schema, name }))
    };
    comment.contains(RESTRICTION_MARK).then(|| comment.lines().filter_map(table).collect())
}

/// A filter's columns are read from its expression tree, because `pg_get_expr` locks the table.
fn query(name: &str) -> String {
    let columns = |condition: &str, order: &str| {
        format!(
            "ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped \
             AND {condition} ORDER BY {order})"
        )
    };
    let filtered = columns("strpos(prqual::text, ':varattno ' || attnum || ' ') > 0", "attname");
    let listed = columns("attnum = ANY (prattrs)", "attname");
    let omitted = columns("attnum <> ALL (prattrs) AND attgenerated = ''", "attnum");

    format!(
        "SET LOCAL jit = off; SELECT json_build_object('number', p.oid::int8, 'comment', obj_description(p.oid, 'pg_publication'), \
         'entries', ARRAY(SELECT json_build_array(c.oid::int8, nspname, relname, prexcept, \
         CASE WHEN prqual IS NOT NULL THEN {filtered} END, CASE WHEN prattrs IS NOT NULL THEN {listed} END, \
         CASE WHEN prattrs IS NOT NULL THEN {omitted} ELSE '{{}}' END) \
         FROM {ENTRIES} e JOIN pg_class c ON c.oid = prrelid JOIN pg_namespace n ON n.oid = relnamespace WHERE prpubid = p.oid)) \
         FROM pg_publication p WHERE pubname = {}",
        literal(name)
    )
}
