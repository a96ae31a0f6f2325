//! The present names of tables and columns, through which masks and exclusions follow renames (invariant 16).

use super::text;
use crate::{
    error::{Error, Result},
    filter::Filters,
    net::Sql,
};

/// The stream may lack generated columns, and those outside a publication's column list. Old servers have no `prattrs`.
const COLUMNS: &str = "SELECT json_agg(json_build_object('number', a.attnum, 'name', a.attname, 'is_text', t.typcategory = 'S', \
    'is_optional', a.attgenerated <> '' OR EXISTS (SELECT FROM pg_publication_rel r WHERE r.prrelid = c.oid \
    AND to_jsonb(r) ->> 'prattrs' IS NOT NULL)) ORDER BY a.attnum) \
    FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped";

/// Shows the filters `only` one table, or all. Call it after reading the catalog entries that a plan is built from.
pub(crate) async fn observe_names(sql: &Sql, filters: &Filters, only: Option<u32>) -> Result<()> {
    let redaction = &filters.redaction;
    if !redaction.has_rules() {
        return Ok(());
    }
    let columns = if redaction.hides_columns() { COLUMNS } else { "NULL::json" };
    let condition = only
        .map_or_else(|| "true".to_owned(), |oid| format!("c.oid IN ({oid}::oid, pg_partition_root({oid}::oid)::oid)"));
    let query = format!(
        "SET LOCAL jit = off; SELECT json_build_object('id', c.oid::int8, 'namespace', n.nspname, 'name', c.relname, \
         'root', CASE WHEN c.relispartition THEN pg_partition_root(c.oid)::oid::int8 END, 'columns', coalesce(({columns}), '[]')) \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relkind IN ('r', 'p') AND {condition} \
         AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema' ORDER BY c.relispartition, c.oid"
    );
    let mut tables = Vec::new();
    for row in sql.rows("the names of the tables can't be read", &query).await? {
        tables.push(
            serde_json::from_str(text(&row, 0)?)
                .map_err(|error| Error::Protocol(format!("an invalid table: {error}")))?,
        );
    }
    redaction.observe(&tables, only.map(u64::from));
    Ok(())
}
