//! The description of a library, as reported by a child process that loaded it.
//!
//! The child is the hidden command `levada plugin-scan FILE`. Loading runs the library's constructors, which may crash,
//! hang or exit. The report is one marked line, because a constructor may also print.

use super::abilities::Abilities;
use levada_connector_api::{
    ConnectorKind,
    abi::host::{Library, load, load_transforms},
};
use serde_json::{Value, json};
use std::path::Path;

/// The prefix of the report line.
const MARK: &str = "levada-plugin-scan ";
/// The names that the libraries of Levada's own connectors declare, in all releases.
const FIRST_PARTY: [&str; 4] = [
    "levada-connector-file-plugin",
    "levada-connector-http-plugin",
    "levada-connector-postgres-plugin",
    "levada-connector-s3-plugin",
];

/// A connector class of a library.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScannedClass {
    /// The class name.
    pub class: String,
    /// `source` or `sink`.
    pub kind: String,
    /// The plugin's version.
    pub version: String,
    /// Whether its library is one of those that `make plugins` builds.
    pub is_first_party: bool,
    /// What it offers through extension calls.
    pub abilities: Abilities,
}

/// The library's classes, or why it is not a plugin library.
pub(crate) type Report = Result<Vec<ScannedClass>, String>;

/// Loads a library and describes it in the format that [`read`] parses. Call it only in a process that may crash.
pub(super) fn write(file: &Path) -> String {
    // SAFETY: the library is untrusted, which is why this process does nothing else.
    let report = match unsafe { load(file).and_then(|library| load_transforms(file).map(|_| library)) } {
        Ok(library) => describe(&library),
        Err(error) => json!({ "refused": error.to_string() }),
    };
    // The previous output may not end with a newline.
    format!("\n{MARK}{report}\n")
}

/// The report of a library that could be loaded.
pub(super) fn describe(library: &Library) -> Value {
    match Abilities::of_classes(library, FIRST_PARTY.contains(&library.name.as_str())) {
        Ok(abilities) => json!({ "connectors": classes(library, abilities) }),
        Err(error) => json!({ "refused": error.to_string() }),
    }
}

fn classes(library: &Library, abilities: Vec<Abilities>) -> Value {
    library
        .connectors
        .iter()
        .zip(abilities)
        .map(|(connector, abilities)| {
            let kind = match connector.info.kind {
                ConnectorKind::Source => "source",
                ConnectorKind::Sink => "sink",
            };
            json!({
                "class": connector.info.class,
                "kind": kind,
                "version": connector.info.version,
                "library": library.name,
                "abilities": abilities,
            })
        })
        .collect()
}

/// Finds the report in a child's output, if there is one.
pub(super) fn read(output: &[u8]) -> Option<Report> {
    let output = String::from_utf8_lossy(output);
    let line = output.lines().rev().find_map(|line| line.strip_prefix(MARK))?;
    let report: Value = serde_json::from_str(line).ok()?;
    if let Some(reason) = report["refused"].as_str() {
        return Some(Err(reason.to_owned()));
    }
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let class = |value: &Value| {
        Some(ScannedClass {
            class: text(&value["class"])?,
            kind: text(&value["kind"])?,
            version: text(&value["version"])?,
            is_first_party: FIRST_PARTY.iter().any(|name| value["library"] == *name),
            abilities: serde_json::from_value(value["abilities"].clone()).unwrap_or_default(),
        })
    };
    report["connectors"].as_array()?.iter().map(class).collect::<Option<_>>().map(Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_report_among_the_output_of_constructors() {
        let report = json!({ "connectors": [{ "class": "c", "kind": "sink", "version": "1" }] });
        let output = format!("hello{MARK}no\nworld\n{MARK}{report}\nbye");
        let class = ScannedClass {
            class: "c".into(),
            kind: "sink".into(),
            version: "1".into(),
            is_first_party: false,
            abilities: Abilities::default(),
        };
        assert_eq!(read(output.as_bytes()), Some(Ok(vec![class])));
        assert_eq!(read(b"\nlevada-plugin-scan {\"refused\":\"why\"}\n"), Some(Err("why".into())));
        for nothing in ["", "hello", "levada-plugin-scan {", "levada-plugin-scan {\"connectors\":[{}]}"] {
            assert_eq!(read(nothing.as_bytes()), None, "{nothing}");
        }
    }

    #[test]
    fn reports_a_file_that_is_not_a_library() {
        let written = write(Path::new("/dev/null"));
        assert!(matches!(read(written.as_bytes()), Some(Err(reason)) if reason.contains("can't be loaded")));
    }
}
