//! Renders JSON values as YAML.

use serde_json::Value as Json;

/// A whole document.
pub(crate) fn render(value: &Json) -> String {
    let mut out = String::new();
    write(&mut out, value, 0, true);
    out
}

/// Writes `value`. `begun` is true if the current line so far holds only spaces or `- `.
fn write(out: &mut String, value: &Json, indent: usize, begun: bool) {
    match value {
        Json::Object(map) if !map.is_empty() => {
            if !begun {
                out.push('\n');
            }
            for (place, (key, value)) in map.iter().enumerate() {
                if place > 0 || !begun {
                    out.extend(std::iter::repeat_n(' ', indent));
                }
                out.push_str(&scalar(key));
                out.push(':');
                write(out, value, indent + 2, false);
            }
        }
        Json::Array(list) if !list.is_empty() => {
            if !begun {
                out.push('\n');
            }
            for (place, value) in list.iter().enumerate() {
                if place > 0 || !begun {
                    out.extend(std::iter::repeat_n(' ', indent));
                }
                out.push_str("- ");
                write(out, value, indent + 2, true);
            }
        }
        value => {
            if !begun {
                out.push(' ');
            }
            match value {
                Json::String(text) => out.push_str(&scalar(text)),
                other => out.push_str(&other.to_string()),
            }
            out.push('\n');
        }
    }
}

/// A plain scalar if YAML reads it as a string, and otherwise a JSON-quoted one.
fn scalar(text: &str) -> String {
    const WORDS: [&str; 9] = ["true", "false", "yes", "no", "on", "off", "null", "y", "n"];
    let plain = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/' || c == '_')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_./-".contains(c))
        && !WORDS.iter().any(|word| word.eq_ignore_ascii_case(text));
    if plain {
        return text.to_owned();
    }
    let quoted = Json::from(text).to_string();
    // JSON allows these characters unescaped, but YAML does not.
    let barred =
        |c: char| matches!(c, '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}');
    quoted.chars().map(|c| if barred(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn nested_values_are_indented_and_ambiguous_strings_are_quoted() {
        let value = json!([
            {"name": "a b", "config": {"tasks.max": "1", "on": "no"}, "tasks": [], "lag": null},
            {"list": [1, [true, "x"]]},
            "y: z",
        ]);
        let wanted = "- name: \"a b\"\n  config:\n    tasks.max: \"1\"\n    \"on\": \"no\"\n  tasks: []\n  lag: null\n\
                      - list:\n    - 1\n    - - true\n      - x\n- \"y: z\"\n";
        assert_eq!(render(&value), wanted);
        assert_eq!(render(&json!({})), "{}\n");
        assert_eq!(scalar("a\u{85}"), "\"a\\u0085\"");
    }
}
