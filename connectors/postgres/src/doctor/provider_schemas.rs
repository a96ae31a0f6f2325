//! Finds the captured tables that belong to a managed service, such as Supabase's `auth.users`. Pure.

use super::{Facts, Finding, Severity};
use crate::{catalog::TableId, config::SourceConfig, kinds::PROVIDER_SCHEMA, provider::Provider};
use std::collections::BTreeSet;

/// Whether a table is the provider's, and is selected only because the configuration has no include list.
pub(crate) fn is_unrequested(config: &SourceConfig, provider: Provider, table: &TableId) -> bool {
    let has_list = config.selection.schema_include.is_some() || config.capture.table_include.is_some();
    !has_list && provider.owns_schema(&table.schema)
}

/// The facts without such tables, if there are any.
pub(super) fn application_only(config: &SourceConfig, facts: &Facts) -> Option<Facts> {
    let is_application = |id: &TableId| !is_unrequested(config, facts.provider, id);
    if facts.tables.iter().all(|table| is_application(&table.id)) {
        return None;
    }

    let mut narrowed = facts.clone();
    narrowed.tables.retain(|table| is_application(&table.id));
    narrowed.published.retain(is_application);
    Some(narrowed)
}

/// The finding, if any table of the provider is captured.
pub(super) fn finding(facts: &Facts, severity: Severity) -> Option<Finding> {
    let schemas: BTreeSet<_> = facts.tables.iter().map(|table| table.id.schema.as_str()).collect();
    let (provided, own): (Vec<_>, Vec<_>) = schemas.into_iter().partition(|name| facts.provider.owns_schema(name));
    if provided.is_empty() {
        return None;
    }

    let patterns: Vec<_> = own.into_iter().map(pattern).collect();
    let list = if patterns.is_empty() { "public".to_owned() } else { patterns.join(",") };
    let text = format!(
        "the selected tables include {}'s own schemas ({}), which can hold password hashes, tokens and keys. To \
         capture only the application's, set schema.include.list={list}",
        facts.provider.name(),
        provided.join(", ")
    );

    let mut finding = Finding::new("schema.include.list", severity, text);
    finding.kind(PROVIDER_SCHEMA);
    Some(finding)
}

/// A pattern for a schema's name that needs no escapes in a list, in JSON or in a shell.
fn pattern(schema: &str) -> String {
    schema.replace(|character: char| !character.is_alphanumeric() && !"_-".contains(character), ".")
}
