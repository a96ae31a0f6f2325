//! Flattens `levada.toml` into a list of keys and string values.

use toml::Value;

/// A key as written in the file (`worker.offset.flush.interval.ms`, or bare), with its value as a string.
pub(super) type Entry = (String, String);

/// Parses a file. Nested tables, dotted keys and quoted keys are equivalent, and arrays become lists. The error is one
/// line with its position.
pub(super) fn parse(text: &str) -> Result<Vec<Entry>, String> {
    let table: toml::Table = text.parse().map_err(|error: toml::de::Error| describe(text, &error))?;
    let mut entries = Vec::new();
    for (key, value) in table {
        flatten(key, value, &mut entries)?;
    }
    Ok(entries)
}

fn describe(text: &str, error: &toml::de::Error) -> String {
    let message = error.message().lines().next().unwrap_or("invalid TOML").to_owned();
    let Some(start) = error.span().map(|span| span.start) else { return message };
    let before = text.get(..start).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    format!("line {line}, column {column}: {message}")
}

fn flatten(key: String, value: Value, into: &mut Vec<Entry>) -> Result<(), String> {
    match value {
        Value::Table(table) => {
            for (name, value) in table {
                flatten(format!("{key}.{name}"), value, into)?;
            }
        }
        Value::Array(items) => {
            let items: Result<Vec<String>, String> = items.into_iter().map(|item| scalar(&key, item)).collect();
            into.push((key, items?.join(",")));
        }
        other => {
            let text = scalar(&key, other)?;
            into.push((key, text));
        }
    }
    Ok(())
}

fn scalar(key: &str, value: Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Float(number) => Ok(number.to_string()),
        Value::Boolean(yes) => Ok(yes.to_string()),
        Value::Datetime(time) => Ok(time.to_string()),
        Value::Array(_) | Value::Table(_) => {
            Err(format!("`{key}` holds a list of lists or tables; give texts or numbers"))
        }
    }
}

/// The table that a Kafka properties file configures. A worker's file sets the key converter, and a broker's does not.
pub(crate) fn table_of(entries: &[Entry]) -> super::Table {
    if entries.iter().any(|(key, _)| key == "key.converter") { super::Table::Worker } else { super::Table::Broker }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_dotted_and_quoted_keys_mean_the_same() {
        let nested = parse("[worker.offset.flush]\ninterval.ms = 5").unwrap();
        let dotted = parse("[worker]\noffset.flush.interval.ms = 5").unwrap();
        let quoted = parse("[worker]\n\"offset.flush.interval.ms\" = \"5\"").unwrap();
        assert_eq!(nested, [("worker.offset.flush.interval.ms".to_owned(), "5".to_owned())]);
        assert_eq!(nested, dotted);
        assert_eq!(nested, quoted);
    }

    #[test]
    fn arrays_become_lists_and_nested_ones_are_rejected() {
        assert_eq!(parse("p = [\"a\", \"b\"]").unwrap(), [("p".to_owned(), "a,b".to_owned())]);
        assert!(parse("p = [[1]]").unwrap_err().contains("`p`"));
    }

    #[test]
    fn a_malformed_file_is_reported_in_one_line_with_its_position() {
        let error = parse("[worker]\nx = = 1\n").unwrap_err();
        assert!(error.starts_with("line 2, column"), "{error}");
        assert_eq!(error.lines().count(), 1);
    }
}
