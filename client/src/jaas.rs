//! Parses `sasl.jaas.config`, a JAAS entry of the form `CLASS required key="value" ... ;`.

use std::collections::BTreeMap;

/// A parsed JAAS entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JaasEntry {
    /// The last part of the class's name, such as `PlainLoginModule`.
    pub class: String,
    /// Its options.
    pub options: BTreeMap<String, String>,
}

/// Parses an entry. The error describes the problem without quoting any value.
pub fn parse_jaas(text: &str) -> Result<JaasEntry, String> {
    let mut words = words(text)?.into_iter();
    let class = words.next().ok_or("it is empty")?;
    let flag = words.next().unwrap_or_default();
    if !["required", "requisite", "sufficient", "optional"].iter().any(|known| flag.eq_ignore_ascii_case(known)) {
        return Err(format!("{class} must be followed by `required`"));
    }
    let mut entry =
        JaasEntry { class: class.rsplit('.').next().unwrap_or_default().to_owned(), ..JaasEntry::default() };
    loop {
        match words.next().as_deref() {
            Some(";") => break,
            Some(key) => {
                if words.next().as_deref() != Some("=") {
                    return Err(format!("the option {key} has no value: write {key}=\"...\""));
                }
                let value =
                    words.next().filter(|value| value != ";").ok_or(format!("the option {key} has no value"))?;
                entry.options.insert(key.to_owned(), value);
            }
            None => return Err("it must end with a semicolon".to_owned()),
        }
    }
    match words.next() {
        Some(_) => Err("it has more than one module".to_owned()),
        None => Ok(entry),
    }
}

/// Words, quoted strings, `=` and `;`.
fn words(text: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut rest = text.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            c if c.is_whitespace() => {}
            '=' | ';' => words.push(c.to_string()),
            '"' => {
                let mut word = String::new();
                loop {
                    match rest.next().ok_or("a quotation mark is not closed")? {
                        '"' => break,
                        '\\' => word.extend(rest.next()),
                        c => word.push(c),
                    }
                }
                words.push(word);
            }
            c => {
                let mut word = c.to_string();
                while let Some(c) = rest.next_if(|c| !c.is_whitespace() && !matches!(c, '=' | ';' | '"')) {
                    word.push(c);
                }
                words.push(word);
            }
        }
    }
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_kafkas_documentation_is_read() {
        let line = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
            username="admin" password="a \"secret\"; =" user_admin = "x" user_alice=y;"#;
        let entry = parse_jaas(line).unwrap();
        assert_eq!(entry.class, "PlainLoginModule");
        assert_eq!(entry.options["password"], "a \"secret\"; =");
        assert_eq!((&*entry.options["user_admin"], &*entry.options["user_alice"]), ("x", "y"));
    }

    #[test]
    fn errors_omit_the_secret() {
        for bad in [
            "",
            "A",
            "A required",
            "A required k;",
            "A required k=;",
            "A required k=\"hush",
            "A maybe k=hush;",
            "A required; B",
        ] {
            let error = parse_jaas(bad).unwrap_err();
            assert!(!error.contains("hush"), "{error}");
        }
    }
}
