//! PostgreSQL's part of a fingerprint: the identity of the tables behind a target, and the text of its rows.

use super::{
    columns::Column,
    config::Settings,
    mapping,
    rows::Plan,
    statement::{Keys, Time, column},
    tables::Target,
};
use crate::{
    error::{Error, Result},
    net::Sql,
    rewrites::locking,
};
use levada_connector_api::Value;
use levada_connector_jdbc::query::{COMPARED_CHARACTERS, Cells, Identity, Position, Probe, row_digest};
use tokio_postgres::SimpleQueryRow;

pub(super) struct TargetProbe<'a> {
    pub sql: &'a Sql,
    pub settings: &'a Settings,
    pub target: &'a Target,
    pub columns: &'a [Column],
    pub keys: &'a Keys,
    pub identity_gap: Option<&'static str>,
    /// Expressions that change with the identity that was read last, and cost far less than reading it.
    pub identity_signs: Vec<String>,
}

impl TargetProbe<'_> {
    /// The name of the incrementing column, or else of the first timestamp column.
    fn key(&self) -> &str {
        self.keys.incrementing.as_ref().or(self.keys.times.first().map(|time| &time.name)).map_or("", String::as_str)
    }
}

impl Probe for TargetProbe<'_> {
    type Error = Error;

    fn id(&self) -> String {
        column(self.key())
    }

    fn columns(&self) -> Vec<(String, String)> {
        let is_compared = |of: &&Column| of.name != self.key() && mapping::field(self.settings, of).is_some();
        let described = |of: &Column| {
            (
                format!("{} {} {}", of.name, of.kind.name(), of.modifier),
                format!("left({}::text, {COMPARED_CHARACTERS})", column(&of.name)),
            )
        };
        self.columns.iter().filter(is_compared).map(described).collect()
    }

    async fn identity(&mut self) -> Result<Identity> {
        let action = self.target.action();
        let ids =
            self.sql.describe(&action, &format!("SELECT {}, _q.* FROM {} AS _q", self.id(), self.target.from)).await?;
        // A computed column has no table, so another column names it.
        let origin = ids.columns().iter().find_map(tokio_postgres::Column::table_oid).unwrap_or(0);
        self.identity_gap = (origin == 0).then_some(
            "a recreated table can go unnoticed, so that its rows count as read, because all columns of the query are computed. \
             Select one column of the table unchanged, or reset the offsets after such a change",
        );
        match self.sql.row(&action, &identity_query(origin)).await {
            Ok(row) => {
                let field = |index| row.as_ref().and_then(|row| row.get(index)).unwrap_or_default();
                self.identity_signs = identity_signs(field(2));
                Ok(Identity::new(field(0), field(1) == "t"))
            }
            // A PostgreSQL-compatible server may lack these catalogs or functions.
            Err(error) if error.code().is_some() => {
                tracing::debug!(%error, "the table's identity can't be read");
                self.identity_gap = Some(
                    "a TRUNCATE or a restore can go unnoticed, so that new rows count as read, because the server rejects the query \
                     for a table's identity. Grant the user EXECUTE on pg_control_system(), or reset the offsets after such a change",
                );
                self.identity_signs = vec![format!("{origin}::regclass")];
                Ok(Identity::new(&origin.to_string(), false))
            }
            Err(error) => Err(error),
        }
    }

    fn identity_gap(&self) -> Option<&'static str> {
        self.identity_gap
    }

    fn time_is(&self, operator: &str, position: Position) -> String {
        Time::new(self.keys, &self.settings.zone, self.settings.utc).is(operator, position)
    }

    async fn has_row(&mut self, position: Position) -> Result<bool> {
        let (target, mut is_found) = (self.target, false);
        let (plan, condition) =
            (Plan::new(self.settings, target, self.columns, self.keys), self.time_is("=", position));
        let query = format!("COPY (SELECT {} FROM {} AS _q WHERE {condition}) TO STDOUT", plan.list(), target.from);
        let lock = locking(&format!("{} AS _q WHERE {condition}", target.from));
        self.sql
            .copy_after_lock(&target.action(), &lock, &query, async |line| {
                if let Ok((Value::Struct(row), found)) = plan.decode(target, &line) {
                    is_found |= position.is_of_row(found, row_digest(&line, row.values.len()));
                }
                Ok(())
            })
            .await?;
        Ok(is_found)
    }

    async fn rows(&mut self, sql: String) -> Result<Vec<Cells>> {
        Ok(self.sql.rows(&self.target.action(), &sql).await?.iter().map(cells).collect())
    }

    fn is_rejection(error: &Error) -> bool {
        // Data exceptions, errors that functions raise, and a column that was dropped since it was described.
        error.code().is_some_and(|code| code.starts_with("22") || code.starts_with("P0") || code == "42703")
    }
}

pub(super) fn cells(row: &SimpleQueryRow) -> Cells {
    (0..row.len()).map(|index| row.get(index).map(Vec::from)).collect()
}

/// The signs for the last column of [`identity_query`], which has the kind and the OID of each relation.
///
/// A relation loses its name when another one replaces it, and a timeline starts only with a restart or a promotion.
fn identity_signs(relations: &str) -> Vec<String> {
    let mut signs = vec!["pg_postmaster_start_time()".to_owned(), "pg_is_in_recovery()".to_owned()];
    for (kind, oid) in relations.split(' ').filter_map(|relation| relation.split_at_checked(1)) {
        let storage = match kind {
            "v" => format!("(SELECT sum(xmin::text::int8) FROM pg_rewrite WHERE ev_class = '{oid}')"),
            _ => format!("pg_relation_filenode('{oid}')"),
        };
        signs.push(format!("concat('{oid}'::regclass, ' ', {storage})"));
    }
    signs
}

/// Describes a relation, the relations behind it if it is a view, and their sequences.
///
/// `TRUNCATE` and `ALTER SEQUENCE RESTART` change a file node. Another cluster can have the same OIDs, and a failover or
/// point-in-time recovery keeps them but starts a timeline. Partitions are left out, because they come and go routinely.
fn identity_query(origin: u32) -> String {
    format!(
        "WITH RECURSIVE r (oid) AS (SELECT {origin}::oid UNION SELECT n.oid FROM r, LATERAL (\
         SELECT d.refobjid FROM pg_rewrite w JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = w.oid \
         WHERE w.ev_class = r.oid AND d.refclassid = 'pg_class'::regclass \
         UNION ALL SELECT d.objid FROM pg_depend d JOIN pg_sequence s ON s.seqrelid = d.objid \
         WHERE d.classid = 'pg_class'::regclass AND d.refclassid = 'pg_class'::regclass AND d.refobjid = r.oid) AS n (oid)) \
         SELECT concat_ws(' ', \
         string_agg(concat(c.oid, ':', CASE WHEN c.relkind IN ('r', 'S') THEN c.relfilenode END), ' ' ORDER BY c.oid), \
         (SELECT system_identifier FROM pg_control_system()), \
         CASE WHEN NOT pg_is_in_recovery() THEN left(pg_walfile_name(pg_current_wal_lsn()), 8) END), \
         bool_or(c.relkind = 'r') AND bool_and(c.relkind IN ('r', 'v', 'm', 'S') AND NOT c.relhassubclass), \
         string_agg(concat(c.relkind, c.oid), ' ' ORDER BY c.oid) \
         FROM r JOIN pg_class c ON c.oid = r.oid"
    )
}
