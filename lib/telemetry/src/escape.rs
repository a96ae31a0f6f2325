//! Keeps text that users chose from forging a log line or controlling a terminal.

use std::{borrow::Cow, fmt::Write as _};

/// Whether `c` moves the cursor, begins an escape sequence or changes the reading direction.
pub fn is_unsafe(c: char) -> bool {
    c.is_control() || matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Appends `c` as JSON escapes it, so that JSON and YAML keep their meaning.
pub fn push_escaped(out: &mut String, c: char) {
    match c {
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        // Writing to a String can't fail.
        _ => drop(write!(out, "\\u{:04x}", u32::from(c))),
    }
}

/// `line` with every unsafe character escaped, except a final newline.
pub(crate) fn one_line(line: &str) -> Cow<'_, str> {
    let body = line.strip_suffix('\n').unwrap_or(line);
    if !body.contains(is_unsafe) {
        return Cow::Borrowed(line);
    }
    let mut out = String::with_capacity(line.len() + 16);
    for c in body.chars() {
        if is_unsafe(c) { push_escaped(&mut out, c) } else { out.push(c) }
    }
    out.push_str(&line[body.len()..]);
    Cow::Owned(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_forge_a_line_or_control_the_terminal() {
        assert_eq!(one_line("group=a\nERROR b\r\u{1b}[2J\u{202e}é\n"), "group=a\\nERROR b\\r\\u001b[2J\\u202eé\n");
        assert!(matches!(one_line("plain\n"), Cow::Borrowed("plain\n")));
    }

    #[test]
    fn json_lines_keep_their_value() {
        let value = serde_json::json!({ "group": "a\n\u{9b}\u{7f}\u{2028}" });
        let line = one_line(&value.to_string()).into_owned();
        assert!(line.is_ascii());
        assert_eq!(serde_json::from_str::<serde_json::Value>(&line).unwrap(), value);
    }
}
