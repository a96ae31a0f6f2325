//! Names and strings in SQL.

/// An identifier in backticks.
pub(crate) fn quote_name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// A string literal that means the same with and without `NO_BACKSLASH_ESCAPES`.
pub(crate) fn quote_text(text: &str) -> String {
    if text.contains(['\\', '\0']) {
        return format!("_utf8mb4 X'{}'", hex::encode(text));
    }
    format!("'{}'", text.replace('\'', "''"))
}
