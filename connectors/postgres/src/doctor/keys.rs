//! Checks the columns of `message.key.columns`. They must exist, and the old row of each change must have them.

use super::{
    Finding, MAX_NAMES,
    Severity::{Error, Missing, Warning},
};
use crate::{
    catalog::{TableId, text},
    config::SourceConfig,
    error::Result,
    filter::Filters,
    kinds::OUTSIDE_IDENTITY,
    net::{Sql, literal},
    pattern::Patterns,
    table_reports::{TableProblem, reports, transaction},
};
use levada_connector_api::{Diagnostic, Remedy};
use std::collections::{BTreeMap, BTreeSet, HashSet};

const KEY: &str = "message.key.columns";

/// The facts about the configured key columns of the captured tables.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyFacts {
    /// The columns that their tables do not have.
    pub missing: Vec<(TableId, String)>,
    /// The tables with a column outside a replica identity. Each has those of its partitions with such an identity, or itself.
    pub outside_identity: BTreeMap<TableId, BTreeSet<TableId>>,
}

impl KeyFacts {
    pub(super) async fn load(sql: &Sql, filters: &Filters, tables: &[&TableId]) -> Result<Self> {
        let keys = |id: &TableId| filters.key_columns(&id.schema, &id.name);
        let wanted: BTreeMap<_, _> = tables.iter().filter_map(|id| Some((*id, keys(id)?))).collect();
        let mut facts = Self::default();
        if wanted.is_empty() {
            return Ok(facts);
        }
        let mut present = HashSet::new();
        for row in sql.rows("the tables' columns can't be read", &query(wanted.keys().copied())).await? {
            let id = |at: usize| -> Result<TableId> {
                Ok(TableId { schema: text(&row, at)?.to_owned(), name: text(&row, at + 1)?.to_owned() })
            };
            let (table, column) = (id(0)?, text(&row, 4)?.to_owned());
            if wanted.get(&table).is_some_and(|keys| keys.contains(&column)) {
                if text(&row, 5)? == "t" {
                    facts.outside_identity.entry(table.clone()).or_default().insert(id(2)?);
                }
                present.insert((table, column));
            }
        }
        let all = wanted.iter().flat_map(|(id, keys)| keys.iter().map(|key| ((*id).clone(), key.clone())));
        facts.missing = all.filter(|column| !present.contains(column)).collect();
        Ok(facts)
    }
}

/// Lists the columns of these tables and of their partitions, and whether an old row lacks each. It takes no table lock. A table
/// without a replica identity has no old rows, because the server rejects its updates and deletes.
fn query<'a>(tables: impl Iterator<Item = &'a TableId>) -> String {
    let names: Vec<_> = tables.map(|id| format!("({}, {})", literal(&id.schema), literal(&id.name))).collect();
    format!(
        "WITH RECURSIVE parts(schema, name, oid) AS (SELECT n.nspname, c.relname, c.oid FROM pg_class c \
         JOIN pg_namespace n ON n.oid = c.relnamespace WHERE (n.nspname, c.relname) IN ({}) \
         UNION ALL SELECT schema, name, c.oid FROM parts JOIN pg_inherits ON inhparent = parts.oid \
         JOIN pg_class c ON c.oid = inhrelid AND c.relispartition) \
         SELECT p.schema, p.name, n.nspname, c.relname, a.attname, \
         (c.relkind = 'r' AND a.attnum <> ALL ((i.indkey::int2[])[0:i.indnkeyatts - 1])) IS TRUE \
         FROM parts p JOIN pg_class c ON c.oid = p.oid JOIN pg_namespace n ON n.oid = c.relnamespace \
         JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped \
         LEFT JOIN pg_index i ON i.indrelid = c.oid \
         AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END",
        names.join(", ")
    )
}

/// Finds keys that would be null or wrong. `autoset` matches the tables whose replica identity the source is yet to set.
pub(super) fn evaluate(config: &SourceConfig, facts: &KeyFacts, autoset: &Patterns) -> Vec<Finding> {
    let entries = config.capture.message_key_columns.as_deref().unwrap_or_default();
    let mut findings = Vec::new();
    for (table, column) in facts.missing.iter().take(MAX_NAMES) {
        // A pattern may also match tables that lack these columns. They keep their own keys.
        let named = entries.split(';').any(|entry| entry.trim().starts_with(&format!("{table}:")));
        let (severity, then) = if named {
            (Error, "column names are case-sensitive")
        } else {
            (Warning, "its events have the table's own key")
        };
        let mut finding = Finding::new(KEY, severity, format!("table {table} has no column \"{column}\"; {then}"));
        finding.tables(&[table]);
        findings.push(finding);
    }
    let skips = |operation: &str| config.events.skipped.iter().any(|one| one == operation);
    if !config.streams() || skips("u") && skips("d") {
        return findings;
    }

    let unset =
        facts.outside_identity.iter().filter(|(_, parts)| !parts.iter().all(|part| autoset.matches(&part.to_string())));
    let problems = unset.map(|(table, parts)| outside_identity(table, parts));
    findings.extend(reports(problems).into_iter().map(|report| Finding::of(KEY, Missing, report)));
    findings
}

fn outside_identity(table: &TableId, parts: &BTreeSet<TableId>) -> TableProblem {
    let fault = "lacks a column of this key, so a delete gets a wrong key, and a change of the key leaves the old row";
    let fix = |part: &TableId| transaction(&format!("ALTER TABLE {} REPLICA IDENTITY FULL;", part.quoted()));
    let fixes: Vec<_> = parts.iter().map(fix).collect();

    let diagnostic = Diagnostic::note(format!("the replica identity of table {table} {fault}"))
        .with_kind(OUTSIDE_IDENTITY)
        .with_table(table.to_string())
        .with_remedy(Remedy::sql("Remove the table from this key, or run as its owner", fixes.join(" ")));
    TableProblem { diagnostic, plural: Some(format!("have a replica identity that {fault}")) }
}
