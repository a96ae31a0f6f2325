//! Which sources keep a table, and what they read. Pure.

use const_fnv1a_hash::fnv1a_hash_str_64;
use levada_connector_api::{Config, cluster::ACCEPT_KEY};
use levada_table_sync::format::keyed_rows;
use std::path::{Component, Path, PathBuf};

/// A source whose table depends on its offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claimant {
    pub(crate) name: String,
    /// A hash of its folder, its part of a bucket or its URL, which may contain a secret.
    pub(super) input: u64,
    /// Whether it leaves the same rows however often it reads its input.
    pub(super) is_idempotent: bool,
    /// The value of `target.accept`.
    pub(super) accepted: String,
    /// The cluster's number of recoveries at the task's start.
    pub(crate) recoveries: u16,
}

impl Claimant {
    /// Reads the effective configuration of one of Levada's own sources. `None` if it needs no claims.
    pub(crate) fn of(name: &str, config: &Config) -> Option<Self> {
        let is = |key: &str, value: &str| config.get(key).is_some_and(|given| given.trim().eq_ignore_ascii_case(value));

        // Such a source reads no file twice, and changes no earlier row.
        let consumes_files =
            config.contains_key("cleanup.policy") && !is("cleanup.policy", "NONE") && is("file.on.change", "add");
        if !keyed_rows::is_selected(config) || consumes_files {
            return None;
        }

        Some(Self {
            name: name.to_owned(),
            input: fnv1a_hash_str_64(&input(config)?),
            is_idempotent: is("sync.deletes", "false"),
            accepted: config.get(ACCEPT_KEY).map_or("", |value| value.trim()).to_owned(),
            recoveries: 0,
        })
    }
}

/// Whether a key names the bucket or the container of a connector.
pub(crate) fn names_bucket(key: &str) -> bool {
    key.ends_with(".bucket.name") || key.ends_with(".container.name")
}

/// Ignores the keys that select within the input, because two selections may overlap.
fn input(config: &Config) -> Option<String> {
    let value = |key: &str| config.get(key).map(|value| value.trim());

    if let Some(path) = value("input.path") {
        let path: PathBuf = Path::new(path).components().filter(|part| *part != Component::CurDir).collect();
        return Some(path.display().to_string());
    }
    if let Some((_, bucket)) = config.iter().find(|(key, _)| names_bucket(key)) {
        return Some(format!("{}/{}", bucket.trim(), value("topics.dir").unwrap_or_default().trim_matches('/')));
    }

    let url = value("url").or_else(|| value("http.request.url"))?;
    let url = url.split_once('?').map_or(url, |(before, _)| before);
    let url = url.split_once("://").map_or(url, |(_, after)| after);
    let (authority, path) = url.split_once('/').unwrap_or((url, ""));

    // A reader of the hash could guess a password (invariant 12).
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    Some(format!("{host}/{}", path.trim_end_matches('/')))
}

/// Whether two stored configurations differ only in what a copy of a connector must change.
pub(super) fn is_copy(first: &Config, second: &Config) -> bool {
    let mut keys = first.keys().chain(second.keys()).filter(|key| !["name", ACCEPT_KEY].contains(&key.as_str()));
    keys.all(|key| first.get(key) == second.get(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(pairs: &[(&str, &str)]) -> Config {
        let all = [("preset", "table")].iter().chain(pairs);
        all.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn input_of(pairs: &[(&str, &str)]) -> Option<u64> {
        Claimant::of("in", &config(pairs)).map(|source| source.input)
    }

    #[test]
    fn spellings_of_one_input_are_equal_and_other_inputs_are_not() {
        for (key, first, same, other) in [
            ("input.path", "in/a", "./in//a/", "in/b"),
            ("url", "https://h/items", "http://ann:secret@h/items/?size=9", "https://h/users"),
            ("http.request.url", "https://h/items?a=1", "https://h/items", "https://g/items"),
            ("gcs.bucket.name", "exports", " exports", "imports"),
        ] {
            assert!(input_of(&[(key, first)]).is_some());
            assert_eq!(input_of(&[(key, first)]), input_of(&[(key, same)]));
            assert_ne!(input_of(&[(key, first)]), input_of(&[(key, other)]));
        }

        let in_bucket = |directory| input_of(&[("s3.bucket.name", "exports"), ("topics.dir", directory)]);
        assert_eq!(in_bucket("a"), in_bucket("a/"));
        assert_ne!(in_bucket("a"), in_bucket("b"));
    }

    #[test]
    fn sources_that_never_change_a_row_need_no_claims() {
        let folder = |cleanup, on_change| {
            input_of(&[("input.path", "in"), ("cleanup.policy", cleanup), ("file.on.change", on_change)])
        };

        assert_eq!(folder("MOVE", "add"), None);
        assert!(folder("MOVE", "replace").is_some());
        assert!(folder("NONE", "add").is_some());
        assert_eq!(input_of(&[("webhook.json.only", "true")]), None);
        assert_eq!(input_of(&[("input.path", "in"), ("preset", "import")]), None);
    }

    #[test]
    fn a_copy_differs_only_in_its_name() {
        let first = config(&[("name", "a"), ("url", "u")]);

        assert!(is_copy(&first, &config(&[("url", "u"), ("name", "b"), (ACCEPT_KEY, "x")])));
        assert!(!is_copy(&first, &config(&[("name", "b"), ("url", "u"), ("bearer.token", "other tenant")])));
    }
}
