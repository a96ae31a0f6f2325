//! Generates docs/reference/settings.md from the key tables, and checks that the committed page matches.

use crate::config::{
    all_keys,
    key::{KeyDef, Kind, Table},
};
use std::{fmt::Write as _, path::Path};

/// Set to write the page instead of comparing it.
const WRITE: &str = "LEVADA_WRITE_README";

const INTRODUCTION: &str = "\
# Settings
<!-- Generated from the key tables: LEVADA_WRITE_README=1 cargo test -p levada --lib settings_reference -->

Each setting belongs to a table of `levada.toml`, and can be given in three ways. [Install and configure](../guides/configuration.md#configure)
explains which one wins, and `levada config` shows the values in effect.

| Where | Example |
|---|---|
| File | `log.level = \"debug\"` under `[node]` |
| Environment | `LEVADA_NODE_LOG_LEVEL=debug` |
| Flag | `--set node.log.level=debug` |

A key that ends in `*` is a prefix for further keys. Lists are comma-separated.
";

fn words(words: &[&str]) -> String {
    words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
}

fn values(kind: Kind) -> String {
    let is_open = |bound: i64| bound.unsigned_abs() >= i32::MAX as u64;
    match kind {
        Kind::Boolean => "boolean".to_owned(),
        Kind::Integer(min, max) if is_open(min) && is_open(max) => "integer".to_owned(),
        Kind::Integer(min, max) if is_open(max) => format!("integer, at least {min}"),
        Kind::Integer(min, max) => format!("{min} to {max}"),
        Kind::Number(min, _) if min < -1e18 => "number".to_owned(),
        Kind::Number(min, max) if max > 1e18 => format!("number, at least {min}"),
        Kind::Number(min, max) => format!("{min:?} to {max:?}"),
        Kind::List => "list".to_owned(),
        Kind::OneOf(allowed) => words(allowed),
        Kind::ListOf(allowed) => format!("list of {}", words(allowed)),
        Kind::Text | Kind::NonEmpty | Kind::Prefix | Kind::NoEffect(_) | Kind::Guarded(..) => "string".to_owned(),
    }
}

/// Escapes what Markdown would read as a cell border, emphasis or a tag.
fn cell(text: &str) -> String {
    let escape = |(index, part): (usize, &str)| {
        if index % 2 == 0 { part.replace('*', "\\*").replace('<', "&lt;") } else { part.to_owned() }
    };
    text.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`").replace('|', "\\|")
}

fn row(key: &KeyDef) -> String {
    assert!(!key.doc.is_empty(), "{} has no description", key.full_name());
    let star = if key.kind == Kind::Prefix { "*" } else { "" };
    let default = key.default.as_deref().filter(|default| !default.is_empty());
    let default = default.map(|default| format!("`{default}`")).unwrap_or_default();
    format!("| `{}{star}` | {} | {} | {} |\n", key.name, values(key.kind), cell(&default), cell(&key.doc))
}

fn page() -> String {
    let (mut page, mut keys) = (INTRODUCTION.to_owned(), all_keys());
    keys.sort_by(|a, b| a.name.cmp(&b.name));
    for table in Table::ALL {
        write!(page, "\n## {table}\n| Key | Values | Default | Description |\n|---|---|---|---|\n").unwrap();
        page.extend(keys.iter().filter(|key| key.table == table && key.kind.is_used()).map(row));
    }
    page.push_str(
        "\n## Other keys of Apache Kafka\nLevada accepts the other keys of Kafka's broker and worker, and warns that they have no effect. For \
         the following ones, it rejects a value that asks for behaviour that it does not have.\n\n",
    );
    for table in Table::ALL {
        let guarded = keys.iter().filter(|key| key.table == table && matches!(key.kind, Kind::Guarded(..)));
        let names: Vec<&str> = guarded.map(|key| &*key.name).collect();
        if !names.is_empty() {
            writeln!(page, "- `[{table}]`: {}", words(&names)).unwrap();
        }
    }
    page
}

#[test]
fn settings_reference_matches_the_key_tables() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/settings.md");
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(&path, page()).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == page(), "run this test with {WRITE}=1 to update the page");
}
