//! The daemon reads what connectors declare, and not their keys.

use super::source::SourceFile;
use std::collections::BTreeSet;

/// The files that may name a connector's key. The last only prints two in a remedy, and cannot import the others.
const ALLOWED: [&str; 6] = [
    "daemon/connect/src/guesses.rs",
    "daemon/connect/src/kinds.rs",
    "daemon/connect/src/preset/spellings.rs",
    "daemon/connect/src/store/migrations.rs",
    "daemon/connect/src/validate/meaningless.rs",
    "daemon/reconciler/src/planning/needs_user.rs",
];
/// Clients, converters, transforms and fakes have keys of their own.
const EXEMPT: [&str; 4] = ["daemon/bus", "daemon/converters", "daemon/transforms", "daemon/connect/src/testing"];
/// The connectors' keys that are also settings of topics, clients or converters.
const HOMONYMS: [&str; 8] = [
    "batch.size",
    "cleanup.policy",
    "compression.type",
    "decimal.format",
    "heartbeat.interval.ms",
    "max.poll.records",
    "replace.null.with.default",
    "schema.registry.url",
];

/// A finding for each of the connectors' keys in a string literal of the daemon.
pub(super) fn check(files: &[SourceFile]) -> Vec<String> {
    let below =
        |folder: &'static str| files.iter().filter(move |file| file.path.starts_with(folder) && !file.is_test());
    let keys: BTreeSet<_> = below("connectors").flat_map(declared_keys).collect();

    let mut findings = Vec::new();
    for file in below("daemon") {
        if ALLOWED.iter().chain(&EXEMPT).any(|path| file.path.starts_with(path)) {
            continue;
        }

        for key in file.product_code().split('"').filter(|literal| keys.contains(literal)) {
            let path = file.path.display();
            findings.push(format!("{path}: `{key}` is a connector's key; read its profile, or see {}", ALLOWED[0]));
        }
    }
    findings
}

/// The keys in a file's `#[config]` attributes. A single word, such as `path`, has too many other meanings.
fn declared_keys(file: &SourceFile) -> impl Iterator<Item = &str> {
    let attributes = file.text.split("#[config(").skip(1);
    let keys = attributes.filter_map(|rest| rest.split_once(")]")?.0.split_once("key = \"")?.1.split('"').next());
    keys.filter(|key| key.contains(['.', '_']) && !HOMONYMS.contains(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_guesses_name_a_connectors_key() {
        let count = |path, text| {
            let connector = SourceFile::of("connectors/a/src/config.rs", "#[config(\n key = \"a.url\", required)]");
            check(&[connector, SourceFile::of(path, text)]).len()
        };

        assert_eq!(count("daemon/rest/src/a.rs", "config.get(\"a.url\")"), 1);
        assert_eq!(count("daemon/rest/src/a.rs", "error(\"check a.url\")"), 0);
        assert_eq!(count("daemon/rest/src/tests.rs", "config.get(\"a.url\")"), 0);
        assert_eq!(count(ALLOWED[0], "config.get(\"a.url\")"), 0);
    }
}
