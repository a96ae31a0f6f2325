//! The expressions of generated columns, which the server evaluates on the values of events.

use super::optional;
use crate::{error::Result, net::Sql};
use serde::Deserialize;
use std::time::Duration;

/// Whether the source's role may evaluate the expression `g`. It reads the expression's tree, because `pg_get_expr` locks the table.
///
/// The role needs no further privilege, and runs no code of a role that lacks its own privileges: neither a function, nor the
/// check of a domain. A system column has no value in an event, and a partition may have another expression.
const IS_EVALUABLE: &str = "g.adbin::text !~ ':varattno -|COERCETODOMAIN ' \
    AND NOT EXISTS (SELECT FROM regexp_matches(g.adbin::text, 'funcid ([0-9]+)', 'g') m JOIN pg_proc f ON f.oid = m[1]::oid \
    WHERE NOT (pg_has_role(f.proowner, current_user, 'USAGE') AND has_function_privilege(f.oid, 'EXECUTE') \
    AND has_schema_privilege(f.pronamespace, 'USAGE'))) \
    AND NOT EXISTS (SELECT FROM regexp_matches(g.adbin::text, '(?:var|const|result)type ([0-9]+)', 'g') m \
    JOIN pg_type y ON y.oid = m[1]::oid WHERE y.oid >= 16384 AND NOT CASE WHEN y.typtype = 'd' THEN y.typbasetype < 16384 \
    ELSE y.typtype IN ('b', 'e') AND y.typelem = 0 AND has_schema_privilege(y.typnamespace, 'USAGE') END) \
    AND NOT EXISTS (WITH RECURSIVE down(id) AS (SELECT inhrelid FROM pg_inherits WHERE inhparent = g.adrelid \
    UNION SELECT unnest(ARRAY(SELECT inhrelid FROM pg_inherits WHERE inhparent = id)) FROM down) \
    SELECT FROM down JOIN pg_attribute h ON h.attrelid = id AND h.attname = a.attname \
    JOIN pg_attrdef o ON o.adrelid = id AND o.adnum = h.attnum \
    WHERE regexp_replace(o.adbin::text, '(attno|attnosyn|location|list_start|list_end) -?[0-9]+', '', 'g') \
    <> regexp_replace(g.adbin::text, '(attno|attnosyn|location|list_start|list_end) -?[0-9]+', '', 'g'))";

/// The distance up to which two transaction ids are compared, because they wrap around.
const RECENT_XIDS: u32 = 1 << 30;

/// The numbers of the columns that the expression `g` reads, as an array.
const INPUTS: &str =
    "ARRAY(SELECT DISTINCT m[1]::int FROM regexp_matches(g.adbin::text, ':varattno (-?[0-9]+)', 'g') m ORDER BY 1)";

/// The transaction that has written the expression `g`, if that has happened after the table's creation and within
/// [`RECENT_XIDS`]. The row of the system column `ctid` is as old as the table.
fn added_by() -> String {
    format!(
        "CASE WHEN age(g.xmin) BETWEEN 0 AND {RECENT_XIDS} AND NOT g.xmin = \
         (SELECT xmin FROM pg_attribute WHERE attrelid = g.adrelid AND attnum = -1) THEN g.xmin::text::int8 END"
    )
}

/// How a generated column gets its values.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
pub(crate) struct Generation {
    /// The numbers of the columns that its expression reads.
    pub inputs: Vec<i16>,
    /// A hash of the expression.
    pub version: i32,
    /// Whether the source's role may evaluate the expression.
    pub is_evaluable: bool,
    /// The transaction that has given an existing table this expression.
    added_by: Option<u32>,
}

impl Generation {
    /// Whether the transaction `xid` is older than the expression, so that its rows had another one or none.
    pub(crate) fn is_newer_than(&self, xid: u32) -> bool {
        self.added_by.is_some_and(|added_by| (1..RECENT_XIDS).contains(&added_by.wrapping_sub(xid)))
    }
}

/// The [`Generation`] of the column `a` as JSON, or null for an ordinary column.
pub(super) fn generation() -> String {
    format!(
        "CASE WHEN a.attgenerated <> '' THEN (SELECT json_build_object('inputs', {INPUTS}, 'version', hashtext(g.adbin::text), \
         'is_evaluable', {IS_EVALUABLE}, 'added_by', {}) FROM pg_attrdef g WHERE g.adrelid = a.attrelid AND g.adnum = a.attnum) END",
        added_by()
    )
}

/// Identifies one expression of a generated column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ExpressionId {
    /// The table's OID.
    pub table: u32,
    /// The column's number.
    pub column: i16,
    /// See [`Generation::version`].
    pub version: i32,
}

/// A subquery that computes a generated value from the strings `k.aN`, where `N` is the number of an input. `None` if the
/// column no longer has that expression. It waits for a locked table, for up to `lock_wait`.
pub(crate) async fn expression(sql: &Sql, id: ExpressionId, lock_wait: Option<Duration>) -> Result<Option<String>> {
    let ExpressionId { table, column, version } = id;
    let limit = lock_wait.map(|wait| format!("SET LOCAL lock_timeout = {}; ", wait.as_millis())).unwrap_or_default();

    let inputs = format!(
        "SELECT string_agg(format('k.a%s::%s%s AS %I', i.attnum, \
         CASE WHEN y.typtype = 'd' THEN format_type(y.typbasetype, y.typtypmod) ELSE format_type(y.oid, i.atttypmod) END, \
         (SELECT format(' COLLATE %s.%I', collnamespace::regnamespace, collname) FROM pg_collation WHERE oid = i.attcollation), \
         i.attname), ', ') FROM pg_attribute i JOIN pg_type y ON y.oid = i.atttypid \
         WHERE i.attrelid = a.attrelid AND i.attnum = ANY ({INPUTS})"
    );
    // The cast to the column's type is implicit in the expression, and may round its result.
    let query = format!(
        "{limit}SELECT format('(SELECT CAST((%s) AS %s) FROM (SELECT %s) t)', pg_get_expr(g.adbin, g.adrelid), \
         format_type(a.atttypid, a.atttypmod), ({inputs})) \
         FROM pg_attribute a JOIN pg_attrdef g ON g.adrelid = a.attrelid AND g.adnum = a.attnum \
         WHERE a.attrelid = {table} AND a.attnum = {column} AND a.attgenerated <> '' \
         AND hashtext(g.adbin::text) = {version} AND {IS_EVALUABLE}"
    );

    let row = sql.row("the expression of a generated column can't be read", &query).await?;
    Ok(row.as_ref().and_then(|row| optional(row, 0)).map(str::to_owned))
}
