//! Finds the patterns that select tables and match nothing, and says how to correct them. Those that hide data are
//! [checked more strictly](crate::ineffective).

use crate::pattern::Patterns;
use levada_connector_api::{Config, Diagnostic, DiagnosticKind};
use levada_java_compat::regex::split_list;
use std::collections::BTreeSet;

/// The keys that list tables.
const LISTS: [&str; 3] =
    ["table.include.list", "snapshot.include.collection.list", "snapshot.select.statement.overrides"];

/// A diagnostic for each pattern that matches none of the server's `tables`, captured or not, as pairs of namespace and name.
/// `namespace` is `schema` or `database`.
pub fn unmatched_patterns(config: &Config, namespace: &str, tables: &[(&str, &str)]) -> Vec<Diagnostic> {
    let value = |key: &str| config.get(key).map_or("", String::as_str);
    let table_of = |entry: &str| Some(entry.rsplit_once(':')?.0.to_owned());
    let mut keys = Vec::from(LISTS.map(|key| (key, split_list(value(key)))));
    let (columns, identities) = ("message.key.columns", "replica.identity.autoset.values");
    keys.push((columns, value(columns).split(';').filter_map(table_of).collect()));
    keys.push((identities, split_list(value(identities)).iter().map(String::as_str).filter_map(table_of).collect()));
    let names: Vec<_> = tables.iter().map(|(namespace, name)| format!("{namespace}.{name}")).collect();
    let mut found = Vec::new();
    for (key, patterns) in keys {
        for pattern in without_match(&patterns, &names) {
            let fix = qualification(pattern, &names);
            let fix = fix.unwrap_or_else(|| format!("a pattern must match the whole of {namespace}.table"));
            found.push(diagnostic(key, pattern, &format!("no table; {fix}")));
        }
    }
    let namespaces: Vec<_> = tables.iter().map(|(namespace, _)| (*namespace).to_owned()).collect();
    let key = format!("{namespace}.include.list");
    for pattern in without_match(&split_list(value(&key)), &namespaces) {
        found.push(diagnostic(&key, pattern, &format!("no {namespace} that has a table")));
    }
    found
}

fn without_match<'a>(patterns: &'a [String], names: &'a [String]) -> impl Iterator<Item = &'a str> {
    patterns.iter().map(|pattern| pattern.trim()).filter(|pattern| {
        let compiled = Patterns::new(&[pattern]);
        !pattern.is_empty() && !names.iter().any(|name| compiled.matches(name))
    })
}

fn diagnostic(key: &str, pattern: &str, what: &str) -> Diagnostic {
    Diagnostic::note(format!("{pattern} in {key} matches {what}"))
        .with_kind(DiagnosticKind::UNMATCHED_PATTERN)
        .with_key(key)
        .with_occurrence(pattern)
}

/// The fix for a pattern that matches one of the qualified `names` only without its namespace.
pub(crate) fn qualification(pattern: &str, names: &[String]) -> Option<String> {
    qualified_forms(pattern, names).first().map(|form| format!("write the qualified name, {form}"))
}

/// The pattern with each namespace in which it matches the rest of one of the qualified `names`.
pub(crate) fn qualified_forms(pattern: &str, names: &[String]) -> Vec<String> {
    let compiled = Patterns::new(&[pattern]);
    let unanchored = pattern.trim_start_matches('^').replace("|^", "|");
    let rest = if unanchored.contains('|') { format!("({unanchored})") } else { unanchored };

    let mut seen = BTreeSet::new();
    let parts = names.iter().filter_map(|name| name.split_once('.'));
    let matched = parts.filter(|(namespace, name)| compiled.matches(name) && seen.insert(*namespace));
    matched.map(|(namespace, _)| format!("{namespace}.{rest}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(key: &str, value: &str) -> Vec<String> {
        let config = Config::from_iter([(key.to_owned(), value.to_owned())]);
        let found = unmatched_patterns(&config, "schema", &[("public", "orders"), ("audit", "log")]);
        assert!(found.iter().all(|one| one.has_impact() && one.key.as_deref() == Some(key)));
        found.into_iter().map(|one| one.message).collect()
    }

    #[test]
    fn each_pattern_without_a_match_is_named_with_its_fix() {
        for key in LISTS {
            assert_eq!(
                messages(key, r"public\.ord.*, log,public.itmes,"),
                [
                    format!("log in {key} matches no table; write the qualified name, audit.log"),
                    format!("public.itmes in {key} matches no table; a pattern must match the whole of schema.table"),
                ]
            );
        }
        assert!(messages("table.include.list", "orders|items")[0].ends_with("public.(orders|items)"));
        assert_eq!(messages("message.key.columns", "public.orders:a,b;log:c").len(), 1);
        assert_eq!(messages("replica.identity.autoset.values", "public.orders:FULL,log:FULL").len(), 1);
        assert_eq!(messages("schema.include.list", "audit,adit").len(), 1);
    }
}
