//! Column masks and column lists that have no effect. A mistyped pattern would otherwise send a sensitive column in clear.

use super::{Facts, Finding, Severity};
use crate::{
    catalog::{self, TableId, number, text},
    config::SourceConfig,
    datatype::{Codec, Placeholder, TypeRegistry},
    error::Result,
    mask,
    net::Sql,
    pattern::Patterns,
};
use levada_connector_api::{Config, Diagnostic, DiagnosticKind, SchemaType};
use levada_java::regex::split_list;
use std::collections::BTreeSet;

/// The maximum number of columns that one finding names.
const MAX_NAMES: usize = 20;

/// A column of a captured table.
struct Column {
    /// `schema.table.column`.
    name: String,
    /// Whether its values are sent, and are not strings. Masks apply only to strings.
    is_unmaskable: bool,
}

/// A finding for each pattern that matches no column, and for each mask that matches a column that it can't change.
pub(crate) async fn ineffective_masks(
    sql: &Sql,
    config: &SourceConfig,
    raw: &Config,
    facts: &Facts,
) -> Result<Vec<Finding>> {
    let list = |key: &'static str| Some((key, raw.get(key)?.as_str(), false));
    let lists = ["column.exclude.list", "column.include.list"].into_iter().filter_map(list);
    let keys: Vec<_> = mask::families(raw).map(|(key, patterns)| (key, patterns, true)).chain(lists).collect();
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    let columns = columns(sql, config, facts).await?;
    let mut findings = Vec::new();
    for (key, patterns, is_mask) in keys {
        let patterns = split_list(patterns);
        let texts =
            patterns.iter().map(|pattern| pattern.trim()).filter_map(|pattern| evaluate(pattern, is_mask, &columns));
        findings.extend(texts.map(|text| {
            Finding::of(key, Severity::Warning, Diagnostic::note(text).with_kind(DiagnosticKind::INEFFECTIVE_MASK))
        }));
    }
    Ok(findings)
}

fn evaluate(pattern: &str, is_mask: bool, columns: &[Column]) -> Option<String> {
    let compiled = Patterns::new(&[pattern]);
    let matched: Vec<_> = columns.iter().filter(|column| compiled.matches(&column.name)).collect();
    if matched.is_empty() && !pattern.is_empty() {
        return Some(format!(
            "{pattern} matches no column of a captured table, so it has no effect; a pattern must match all of schema.table.column"
        ));
    }
    let clear = matched.iter().filter(|column| is_mask && column.is_unmaskable);
    let clear: Vec<_> = clear.take(MAX_NAMES).map(|column| column.name.as_str()).collect();
    (!clear.is_empty()).then(|| {
        format!(
            "{pattern} matches columns that are not strings and are sent unchanged ({}); to hide them, use column.exclude.list",
            clear.join(", ")
        )
    })
}

async fn columns(sql: &Sql, config: &SourceConfig, facts: &Facts) -> Result<Vec<Column>> {
    let mut types = TypeRegistry::default();
    catalog::load_types(sql, &mut types).await?;
    let (placeholder, filters) = (Placeholder::new(""), config.filters());
    let captured: BTreeSet<_> = facts.tables.iter().map(|table| &table.id).collect();
    let query = "SELECT n.nspname, c.relname, a.attname, a.atttypid, a.atttypmod FROM pg_attribute a \
         JOIN pg_class c ON c.oid = a.attrelid JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE c.relkind IN ('r', 'p') AND n.nspname NOT LIKE 'pg\\_%' AND a.attnum > 0 AND NOT a.attisdropped \
         ORDER BY 1, 2, a.attnum";
    let mut columns = Vec::new();
    for row in sql.rows("the tables' columns can't be read", query).await? {
        let (id, name) =
            (TableId { schema: text(&row, 0)?.to_owned(), name: text(&row, 1)?.to_owned() }, text(&row, 2)?);
        if captured.contains(&id) {
            let codec = Codec::of(&config.types, &types, &placeholder, number(&row, 3)?, number(&row, 4)?);
            let is_unmaskable = filters.column(&id.schema, &id.name, name)
                && codec.is_some_and(|codec| codec.schema.kind != SchemaType::String);
            columns.push(Column { name: format!("{}.{}.{name}", id.schema, id.name), is_unmaskable });
        }
    }
    Ok(columns)
}
