//! Finds the tables whose updates and deletes the server rejects while they are in a publication (invariant 14).
//!
//! After each change of the catalog, a table whose writes fail because of the publication is reported, and the presets
//! repair or unpublish it.

use super::{number, text};
use crate::{
    config::SourceConfig,
    error::Result,
    net::{Sql, identifier, literal},
    quoting::TableId,
    table_reports::{TableProblem, transaction},
};
use levada_connector_api::{Diagnostic, DiagnosticKind, Remedy};

/// Why the server rejects the writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    NoIdentity,
    /// Since PostgreSQL 18, a replica identity must not have a generated column that is not published.
    GeneratedColumn,
    /// The same, if `publish_generated_columns` resolves it. `pg_upgrade` does not set that option.
    StoredColumn,
    ColumnList,
    RowFilter,
}

/// A table that cannot be published safely.
#[derive(Clone, Debug)]
pub(crate) struct Unwritable {
    /// The OID of `table`.
    pub oid: u32,
    /// `part` itself, or one of its partitioned ancestors. Publishing it also publishes `part`.
    pub table: TableId,
    /// The table or partition whose writes fail.
    pub part: TableId,
    pub cause: Cause,
    /// Whether `REPLICA IDENTITY FULL` resolves it.
    pub needs_full: bool,
    /// Whether it has a usable primary key that is not its replica identity.
    pub has_spare_key: bool,
}

impl Unwritable {
    /// The statement that resolves it, unless the user has to choose columns.
    pub(crate) fn fix(&self) -> Option<String> {
        let identity = if self.needs_full { "FULL" } else { "DEFAULT" };
        (self.needs_full || self.has_spare_key)
            .then(|| format!("ALTER TABLE {} REPLICA IDENTITY {identity};", self.part.quoted()))
    }

    /// The cause as a predicate, with the advice that [`Self::fix`] cannot give.
    fn reason(&self) -> String {
        let cause = match self.cause {
            Cause::NoIdentity => "has neither a primary key nor another replica identity",
            Cause::StoredColumn => "has a stored generated column in its replica identity that is not published",
            Cause::GeneratedColumn => "has a generated column in its replica identity that is not published",
            Cause::ColumnList => "is published with a column list that does not cover its replica identity",
            Cause::RowFilter => "is published with a row filter on columns outside its replica identity",
        };
        let advice = match self.cause {
            Cause::StoredColumn => "",
            _ if self.fix().is_some() => "",
            Cause::NoIdentity | Cause::GeneratedColumn => "; give it a primary key without generated columns",
            Cause::ColumnList => "; give it a replica identity index that has only listed columns",
            Cause::RowFilter => "; give it a replica identity index that has the filter's columns",
        };
        format!("{cause}{advice}")
    }

    /// Reports that the table is in the publication.
    pub(crate) fn blocked(&self, publication: &str) -> TableProblem {
        let table = &self.table;
        let what = format!(
            "PostgreSQL rejects every UPDATE and DELETE on table {table} while it is in publication {publication}"
        );
        let plural = format!("reject every UPDATE and DELETE while they are in publication {publication}");
        self.problem(DiagnosticKind::WRITES_BLOCKED, publication, &what, &plural)
    }

    /// Reports that the table is kept out of the publication.
    pub(crate) fn withheld(&self, config: &SourceConfig) -> TableProblem {
        let (table, verb) = (&self.table, if config.preset.is_mirror() { "mirrored" } else { "captured" });
        let what =
            format!("table {table} is not {verb}, because PostgreSQL would reject every UPDATE and DELETE on it");
        let plural = format!("are not {verb}, because PostgreSQL would reject every UPDATE and DELETE on them");
        self.problem(DiagnosticKind::TABLE_NOT_CAPTURED, &config.streaming.publication_name, &what, &plural)
    }

    fn problem(&self, kind: DiagnosticKind, publication: &str, what: &str, plural: &str) -> TableProblem {
        let subject = if self.part == self.table { "it".to_owned() } else { format!("its partition {}", self.part) };
        let reason = self.reason();

        let mut diagnostic = Diagnostic::degraded(format!("{what}: {subject} {reason}"))
            .with_kind(kind)
            .with_table(self.table.to_string());
        diagnostic.remedies.extend(match self.cause {
            Cause::StoredColumn => Some(Remedy::sql("Run as the publication's owner", publishing_stored(publication))),
            _ => self.fix().map(|fix| Remedy::sql("Run as its owner", transaction(&fix))),
        });
        TableProblem { diagnostic, plural: Some(format!("{plural}: each {reason}")) }
    }
}

/// The statement that makes the publication `name` send stored generated columns.
pub(crate) fn publishing_stored(name: &str) -> String {
    format!("ALTER PUBLICATION {} SET (publish_generated_columns = stored);", identifier(name))
}

/// Checks all user tables against the source's publication, or the one that it would create, whether they are in it or not.
pub(crate) async fn unwritable(sql: &Sql, config: &SourceConfig, version: u32) -> Result<Vec<Unwritable>> {
    let mut found = Vec::new();
    for row in sql.rows("the tables' replica identities can't be read", &query(config, version)).await? {
        let id = |at: usize| -> Result<TableId> {
            Ok(TableId { schema: text(&row, at)?.to_owned(), name: text(&row, at + 1)?.to_owned() })
        };
        let cause = match text(&row, 5)? {
            "generated" => Cause::GeneratedColumn,
            "stored" => Cause::StoredColumn,
            "list" => Cause::ColumnList,
            "filter" => Cause::RowFilter,
            _ => Cause::NoIdentity,
        };
        let (needs_full, has_spare_key) = (text(&row, 6)? == "t", text(&row, 7)? == "t");
        found.push(Unwritable { oid: number(&row, 4)?, table: id(0)?, part: id(2)?, cause, needs_full, has_spare_key });
    }
    Ok(found)
}

/// It takes no table lock. `f.key` has the columns of the replica identity, and `f.unsent` the generated ones that are not published.
fn query(config: &SourceConfig, version: u32) -> String {
    let index = |condition: &str| {
        format!(
            "(SELECT (i.indkey::int2[])[0:i.indnkeyatts - 1] FROM pg_index i WHERE i.indrelid = c.oid AND i.{condition} \
             AND i.indisvalid AND i.indimmediate LIMIT 1)"
        )
    };
    let columns = |condition: &str| {
        format!(
            "ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND {condition})"
        )
    };
    // With `publish_via_partition_root`, the topmost published ancestor has the list and the filter, in its own column numbers.
    let own = |numbers: &str| {
        columns(&format!(
            "attname IN (SELECT attname FROM pg_attribute WHERE attrelid = r.prrelid AND attnum = ANY ({numbers}))"
        ))
    };
    let (list, filtered, via_root) = if version >= 150_000 {
        let numbers = "ARRAY(SELECT m[1]::int2 FROM regexp_matches(r.prqual::text, ':varattno ([0-9]+)', 'g') m)";
        (
            format!("CASE WHEN r.prattrs IS NOT NULL THEN {} END", own("r.prattrs::int2[]")),
            format!("CASE WHEN r.prqual IS NULL THEN '{{}}' ELSE {} END", own(numbers)),
            "p.pubviaroot",
        )
    } else {
        ("NULL::int2[]".to_owned(), "'{}'::int2[]".to_owned(), "false")
    };
    let is_sent = format!("coalesce(attnum = ANY ({list}), p.pubgencols = 's', {})", config.enrolls_tables());
    let is_unsent = format!("(attgenerated = 'v' OR attgenerated = 's' AND NOT {is_sent})");
    let unsent = columns(if version >= 180_000 { &is_unsent } else { "false" });
    let virtual_columns = columns(if version >= 180_000 { "attgenerated = 'v'" } else { "false" });
    let (primary, chosen, all) = (index("indisprimary"), index("indisreplident"), columns("true"));
    format!(
        "SET LOCAL jit = off; \
         WITH facts AS MATERIALIZED (SELECT c.oid, c.relnamespace, c.relname, c.relreplident, {primary} AS primary_key, \
         CASE c.relreplident WHEN 'd' THEN {primary} WHEN 'i' THEN {chosen} WHEN 'f' THEN {all} END AS key, \
         {unsent} AS unsent, {virtual_columns} AS virtual_columns, {list} AS list, \
         {filtered} AS filtered \
         FROM pg_class c LEFT JOIN pg_publication p ON p.pubname = {} \
         LEFT JOIN pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = CASE WHEN c.relispartition AND {via_root} THEN \
         (SELECT prrelid FROM pg_partition_ancestors(c.oid) WITH ORDINALITY up(relid, height) \
         JOIN pg_publication_rel ON prrelid = relid AND prpubid = p.oid ORDER BY height DESC LIMIT 1) ELSE c.oid END \
         WHERE c.relpersistence = 'p' AND c.oid >= 16384 AND (p.pubupdate OR p.pubdelete) IS NOT FALSE \
         AND (c.relkind = 'r' OR c.relkind = 'p' AND NOT EXISTS (SELECT FROM pg_inherits WHERE inhparent = c.oid))), \
         causes AS (SELECT *, CASE WHEN key IS NULL THEN 'identity' \
         WHEN key && unsent THEN CASE WHEN key && virtual_columns OR list IS NOT NULL THEN 'generated' ELSE 'stored' END \
         WHEN list IS NOT NULL AND (relreplident = 'f' OR NOT key <@ list) THEN 'list' \
         WHEN NOT filtered <@ key THEN 'filter' END AS cause FROM facts) \
         SELECT n.nspname, o.relname, (SELECT nspname FROM pg_namespace WHERE oid = f.relnamespace), f.relname, o.oid, f.cause, \
         f.unsent = '{{}}' AND f.list IS NULL, (NOT f.primary_key && f.unsent AND f.filtered <@ f.primary_key \
         AND f.primary_key <@ coalesce(f.list, f.primary_key)) IS TRUE \
         FROM causes f LEFT JOIN LATERAL pg_partition_ancestors(f.oid) a ON true \
         JOIN pg_class o ON o.oid = coalesce(a.relid::oid, f.oid) JOIN pg_namespace n ON n.oid = o.relnamespace \
         WHERE f.cause IS NOT NULL ORDER BY 1, 2, 3, 4",
        literal(&config.streaming.publication_name)
    )
}
