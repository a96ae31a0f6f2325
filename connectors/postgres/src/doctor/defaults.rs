//! Finds the nullable columns that have a default. The worker reports them if a converter would replace their nulls.

use super::{Finding, Severity};
use crate::{error::Result, filter::Filters, net::Sql};
use levada_connector_api::{Diagnostic, DiagnosticKind};

/// Finds a captured nullable column with a default.
pub(super) async fn find(sql: &Sql, filters: &Filters) -> Result<Option<Finding>> {
    let query = "SELECT n.nspname, c.relname, a.attname FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid \
         JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum \
         WHERE c.relkind IN ('r', 'p') AND n.nspname NOT LIKE 'pg\\_%' AND NOT a.attnotnull AND NOT a.attisdropped \
         AND CASE WHEN a.attgenerated = '' THEN pg_get_expr(d.adbin, 0) END NOT LIKE 'NULL%' ORDER BY 1, 2, a.attnum";
    let rows = sql.rows("the columns' defaults can't be read", query).await?;
    let captured = |row: &&tokio_postgres::SimpleQueryRow| {
        let name = |index| row.get(index).unwrap_or_default();
        filters.table(name(0), name(1)) && filters.column(name(0), name(1), name(2))
    };
    let mut found = rows.iter().filter(captured);
    let Some(first) = found.next() else { return Ok(None) };
    let name = |index| first.get(index).unwrap_or_default();
    let others = match found.count() {
        0 => String::new(),
        more => format!(" (and {more} more columns)"),
    };
    let table = format!("{}.{}", name(0), name(1));
    let text = format!("column {} of table {table}{others} may be null and has a default", name(2));
    Ok(Some(Finding::of(
        "value.converter",
        Severity::Advice,
        Diagnostic::note(text).with_kind(DiagnosticKind::NULLABLE_DEFAULT).with_table(table),
    )))
}
