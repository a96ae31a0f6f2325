//! Translates the include and exclude lists to SQL, because a script is printed without a connection. Pure.

use crate::{
    config::{SYSTEM_TABLES, SourceConfig},
    provider::Provider,
    quoting::literal,
};
use levada_connector_api::{ConnectorError, Result};

/// The conditions on `schema` and `qualified` under which the configuration selects a table.
pub(super) fn conditions(config: &SourceConfig) -> Result<Vec<String>> {
    let (selection, capture) = (&config.selection, &config.capture);
    let lists = [
        ("schema.include.list", "schema", "", selection.schema_include.as_deref()),
        ("schema.exclude.list", "schema", "NOT ", selection.schema_exclude.as_deref()),
        ("table.include.list", "qualified", "", capture.table_include.as_deref()),
        ("table.exclude.list", "qualified", "NOT ", capture.table_exclude.as_deref()),
    ];

    let mut selected = Vec::new();
    for (key, column, negation, patterns) in lists {
        if let Some(patterns) = patterns.filter(|patterns| !patterns.is_empty()) {
            selected.push(format!("{negation}({})", matching(key, column, patterns)?));

            // The source reports the tables that this leaves out, if it selects them.
            if patterns.iter().any(|pattern| may_overlook(pattern.trim(), !negation.is_empty())) {
                selected.push(format!("{column} ~ '^[[:ascii:]]*$'"));
            }
        }
    }

    let mut conditions = vec![format!("NOT ({SYSTEM_TABLES})")];
    if selection.schema_include.is_none() && capture.table_include.is_none() {
        conditions.extend(Provider::schema_conditions("schema").map(|condition| format!("NOT ({condition})")));
    }
    match config.snapshot.source_table() {
        Some(signals) if !selected.is_empty() => {
            conditions.push(format!("({} OR qualified = {})", selected.join(" AND "), literal(&signals.to_string())));
        }
        _ => conditions.extend(selected),
    }
    Ok(conditions)
}

/// The schemas whose tables the functions accept.
pub(super) enum Schemas {
    /// These, or none without the functions.
    Named(Vec<String>),
    /// All but those of the server and of a managed service, also future ones.
    All,
}

impl Schemas {
    /// All if the source captures all. An exclude list may be meant to keep the role out of a schema.
    pub(super) fn of(config: &SourceConfig) -> Self {
        let includes = config.selection.schema_include.is_some() || config.capture.table_include.is_some();
        if includes || config.excludes_tables() { Self::Named(named_schemas(config)) } else { Self::All }
    }

    pub(super) fn names(&self) -> &[String] {
        match self {
            Self::Named(names) => names,
            Self::All => &[],
        }
    }

    /// An array that has the name of the schema `n` if that is accepted.
    pub(super) fn sql(&self) -> String {
        if let Self::Named(names) = self {
            return array(names);
        }

        let excluded: Vec<_> = Provider::schema_conditions("n.nspname").collect();
        format!(
            "ARRAY(SELECT n.nspname WHERE NOT (n.nspname ~ '^(pg_|information_schema$)' OR {}))",
            excluded.join(" OR ")
        )
    }
}

/// The schemas that the include lists name, or else `public`.
fn named_schemas(config: &SourceConfig) -> Vec<String> {
    let of_schemas = config.selection.schema_include.as_deref().unwrap_or_default().iter();
    let mut names: Vec<_> = of_schemas.filter_map(|pattern| plain_text(without_flag(pattern))).collect();

    if names.is_empty() {
        let of_tables = config.capture.table_include.as_deref().unwrap_or_default().iter();
        names.extend(of_tables.filter_map(|pattern| {
            let (schema, _) = without_flag(pattern).split_once('.')?;
            plain_text(schema.trim_end_matches(['\\', '[']))
        }));
    }
    if names.is_empty() {
        names.push("public".to_owned());
    }

    names.sort();
    names.dedup();
    names
}

/// An array of these strings.
fn array(texts: &[impl AsRef<str>]) -> String {
    let literals: Vec<_> = texts.iter().map(|text| literal(text.as_ref())).collect();
    format!("ARRAY[{}]", literals.join(", "))
}

/// The condition that one of the patterns matches `column`.
fn matching(key: &str, column: &str, patterns: &[String]) -> Result<String> {
    let mut names = Vec::new();
    let mut expressions = Vec::new();
    for pattern in patterns.iter().map(|pattern| pattern.trim()) {
        if let Some(name) = case_sensitive(pattern).and_then(plain_text) {
            names.push(name);
        } else if is_portable(pattern) {
            expressions.push(pattern);
        } else {
            return Err(ConnectorError::config(format!(
                "{key}: PostgreSQL's regular expressions differ from the pattern {pattern}; write it without flags, \
                 nested classes and escapes other than \\d, \\s and \\w, or request the functions"
            )));
        }
    }

    let mut conditions = Vec::new();
    if !names.is_empty() {
        conditions.push(format!("{column} = ANY ({})", array(&names)));
    }
    if !expressions.is_empty() {
        conditions.push(format!("{column} ~* {}", literal(&format!("^(?:{})$", expressions.join("|")))));
    }
    Ok(conditions.join(" OR "))
}

/// Whether PostgreSQL could select a name that a pattern rules out. The source's classes and cases cover Unicode, whereas
/// those of the only collation that every database has cover ASCII.
fn may_overlook(pattern: &str, excludes: bool) -> bool {
    let is_negative = excludes || ["(?!", "(?<!", "[^"].iter().any(|negation| pattern.contains(negation));
    let needs_unicode = !pattern.is_ascii() || [r"\d", r"\s", r"\w"].iter().any(|class| pattern.contains(class));
    is_negative && needs_unicode && case_sensitive(pattern).is_none()
}

/// The inside of `(?-i:...)`, with which the web UI and the CLI select one table.
fn case_sensitive(pattern: &str) -> Option<&str> {
    pattern.strip_prefix("(?-i:")?.strip_suffix(')')
}

fn without_flag(pattern: &str) -> &str {
    case_sensitive(pattern.trim()).unwrap_or(pattern.trim())
}

/// The text that a pattern without operators stands for.
fn plain_text(pattern: &str) -> Option<String> {
    let mut text = String::new();
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => text.push(characters.next().filter(|escaped| !escaped.is_alphanumeric())?),
            _ if "^$.|?*+()[]{}".contains(character) => return None,
            _ => text.push(character),
        }
    }
    Some(text).filter(|text| !text.is_empty())
}

/// Whether a valid Java pattern means the same to PostgreSQL.
fn is_portable(pattern: &str) -> bool {
    let mut is_in_class = false;
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        let is_same = match character {
            '\\' => characters.next().is_some_and(|escaped| !escaped.is_alphanumeric() || "dsw".contains(escaped)),
            '[' => !std::mem::replace(&mut is_in_class, true) && !rest.trim_start_matches('^').starts_with(']'),
            ']' => {
                is_in_class = false;
                true
            }
            _ if is_in_class => character != '&' || !rest.starts_with('&'),
            '(' => !rest.starts_with('?') || ["?:", "?=", "?!", "?<=", "?<!"].iter().any(|kind| rest.starts_with(kind)),
            // PostgreSQL has no possessive quantifiers.
            '*' | '+' | '?' | '}' => !rest.starts_with('+'),
            _ => true,
        };
        if !is_same {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_that_postgresql_reads_differently_is_not_translated() {
        for pattern in [r"public\.t_\d+", "s[12][.](?!tmp).*", r"a\[b", "(a|b){1,2}", "[*+]"] {
            assert!(is_portable(pattern), "{pattern}");
        }
        for pattern in [r"\bt", r"\Qa.b\E", "(?i)a", "a*+", "[a-z&&[^b]]", "[[:alpha:]]", r"\p{L}", "(?-i:a.*)"] {
            assert!(!is_portable(pattern), "{pattern}");
        }
    }

    #[test]
    fn only_a_negative_pattern_that_needs_unicode_can_overlook_a_name() {
        for (pattern, excludes) in [(r"s\.t_\w+", true), ("s.gehälter", true), (r"s\.(?!t_\w+$).*", false)] {
            assert!(may_overlook(pattern, excludes), "{pattern}");
        }
        for (pattern, excludes) in [(r"s\.t_.*", true), (r"(?-i:s\.gehälter)", true), (r"s\.bücher_\d", false)] {
            assert!(!may_overlook(pattern, excludes), "{pattern}");
        }
    }
}
