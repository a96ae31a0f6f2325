//! Names, literals and lists in DuckDB's SQL.

use std::collections::HashMap;

/// Adds those of `columns` that a relation lacks. A new column is in no file until the table's next change.
pub(crate) fn with_columns(relation: &str, columns: &[String]) -> String {
    if columns.is_empty() {
        return relation.to_owned();
    }
    format!("(\n  FROM {relation}\n  UNION ALL BY NAME SELECT {} WHERE false)", nulls(columns))
}

/// Numbers the names that differ from an earlier one only in case, as DuckDB does when it reads a file.
pub(crate) fn distinct(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut repetitions = HashMap::<String, usize>::new();
    let mut distinct = Vec::new();
    for mut name in names {
        while let Some(count) = repetitions.get_mut(&name.to_ascii_lowercase()) {
            *count += 1;
            name = format!("{name}_{count}");
        }

        repetitions.insert(name.to_ascii_lowercase(), 0);
        distinct.push(name);
    }
    distinct
}

pub(crate) fn unused_name(wanted: &str, columns: &[String]) -> String {
    let mut name = wanted.to_owned();
    while columns.iter().any(|column| column.eq_ignore_ascii_case(&name)) {
        name.push('_');
    }
    name
}

pub(crate) fn nulls(names: &[String]) -> String {
    names.iter().map(|name| format!("NULL AS {}", quoted(name))).collect::<Vec<_>>().join(", ")
}

pub(crate) fn list(names: &[String]) -> String {
    names.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ")
}

/// A list of `names` that compares with the results of DuckDB's `lower`.
pub(crate) fn lowercase_list(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let names: Vec<_> = names.into_iter().map(|name| literal(name.as_ref())).collect();
    format!("list_transform([{}]::varchar[], lambda wanted: lower(wanted))", names.join(", "))
}

pub(crate) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The statement that gives a variable the result of `query`.
pub(crate) fn set_variable(name: &str, query: &str) -> String {
    format!("SET VARIABLE {} = (\n  {query});\n", quoted(name))
}
