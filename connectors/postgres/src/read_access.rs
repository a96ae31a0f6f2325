//! Makes sure that a query returns all rows of its table, or fails.
//!
//! `row_security = off` turns hidden rows into an error. It also rejects a policy that hides nothing, which the manual
//! offers in place of `BYPASSRLS`. So the setting follows the table's policies, and is local to a transaction (invariant 14).

use crate::{
    catalog::{TableId, number, text},
    error::Result,
    net::{Sql, literal},
};

/// Whether a policy lets the role read all rows of the table `c`, and no restrictive one applies.
const HAS_OPEN_POLICY: &str = "(SELECT bool_and(p.polpermissive) \
    AND bool_or(CASE WHEN p.polqual::text LIKE '{CONST %' THEN pg_get_expr(p.polqual, 0) END = 'true') \
    FROM pg_policy p WHERE p.polrelid = c.oid AND p.polcmd IN ('r', '*') AND p.polqual IS NOT NULL AND EXISTS \
    (SELECT FROM unnest(p.polroles) r WHERE CASE WHEN r = 0 THEN true ELSE pg_has_role(r, 'USAGE') END)) IS TRUE";

/// Makes the transaction's queries fail on a table whose policies apply to the role, whatever they say.
pub(crate) const REJECT_POLICIES: &str = "SET LOCAL row_security = off";
/// Lets policies apply again.
pub(crate) const ACCEPT_POLICIES: &str = "SET LOCAL row_security = on";

/// Why the role cannot read all rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Denial {
    #[error("the connector's role may not read it; grant it SELECT on the table, and USAGE on the schema")]
    NoPrivilege,
    #[error("row-level security may hide its rows from the connector's role; give that role BYPASSRLS")]
    HiddenRows,
}

/// A table that the role may not read, or whose policies apply to it.
#[derive(Clone, Debug)]
pub(crate) struct RestrictedTable {
    pub oid: u32,
    pub id: TableId,
    /// `None` if a policy shows all rows.
    pub denial: Option<Denial>,
    /// Whether its policies hide rows from the role, or will once the role may read it.
    pub hides_rows: bool,
}

/// The statements after which the transaction's queries return all rows of a table, or fail. They return no row, and fail
/// themselves if rows are hidden now. `table` is a name in SQL.
///
/// The first query locks the table, so that its policies stay as they are. A view is left to its own definition.
pub(crate) fn require_all_rows(table: &str) -> String {
    let probe = probe(table);
    let setting = format!(
        "SELECT CASE WHEN relkind NOT IN ('r', 'p') OR row_security_active(c.oid) AND {HAS_OPEN_POLICY} THEN 'on' \
         ELSE 'off' END FROM pg_class c WHERE c.oid = {}::regclass",
        literal(table)
    );

    format!(
        "{ACCEPT_POLICIES}; {probe}; \
         SELECT WHERE set_config('row_security', coalesce(({setting}), 'off'), true) IS NULL; {probe}"
    )
}

/// A query that locks a table without its partitions, and returns no row.
pub(crate) fn probe(table: &str) -> String {
    format!("SELECT FROM ONLY {table} LIMIT 0")
}

/// The restricted tables among `oids`, or among all tables. The query waits for no lock.
pub(crate) async fn restricted_tables(sql: &Sql, oids: Option<&[u32]>) -> Result<Vec<RestrictedTable>> {
    let condition = oids.map(|oids| format!("c.oid = ANY (ARRAY{oids:?}::oid[])"));
    select(sql, condition.as_deref().unwrap_or("c.oid >= 16384")).await
}

/// Why the role cannot read all rows of a table, which is a name in SQL.
pub(crate) async fn denial(sql: &Sql, table: &str) -> Result<Option<Denial>> {
    let found = select(sql, &format!("c.oid = to_regclass({})", literal(table))).await?;
    Ok(found.first().and_then(|table| table.denial))
}

async fn select(sql: &Sql, condition: &str) -> Result<Vec<RestrictedTable>> {
    let may_read = "has_schema_privilege(n.oid, 'USAGE') AND has_any_column_privilege(c.oid, 'SELECT')";
    let query = format!(
        "SELECT c.oid, nspname, relname, {may_read}, row_security_active(c.oid) AND NOT ({HAS_OPEN_POLICY}) \
         FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE {condition} AND relkind IN ('r', 'p') \
         AND (relrowsecurity AND row_security_active(c.oid) OR NOT ({may_read}))"
    );

    let mut tables = Vec::new();
    for row in sql.rows("the role's access to tables can't be checked", &query).await? {
        let id = TableId { schema: text(&row, 1)?.to_owned(), name: text(&row, 2)?.to_owned() };
        let hides_rows = row.get(4) == Some("t");
        let denial = if row.get(3) != Some("t") {
            Some(Denial::NoPrivilege)
        } else if hides_rows {
            Some(Denial::HiddenRows)
        } else {
            None
        };
        tables.push(RestrictedTable { oid: number(&row, 0)?, id, denial, hides_rows });
    }
    Ok(tables)
}
