//! Finds the ignored keys that were meant to mask or exclude data (invariant 16). Pure.

use crate::kinds::{MISSPELLED_RULE, UNKNOWN_KEY};
use levada_connector_api::{
    Config, Diagnostic, DiagnosticKind, Fix, Remedy,
    config::{HIDDEN, UnknownKey, nearest_within},
};
use levada_transforms::{aliases, below};

/// One finding for each unknown key, and for each transform that should hide fields and does not.
pub(super) fn findings(
    name: &str,
    stored: &Config,
    hiding_keys: &[String],
    unknown: Vec<UnknownKey>,
) -> Vec<Diagnostic> {
    let of_key = |unknown: UnknownKey| match intended(&unknown, hiding_keys) {
        Some(meant) if stored.get(meant) != stored.get(&unknown.key) => misspelled(name, stored, &unknown.key, meant),
        _ => Diagnostic::note(unknown.to_string()).with_kind(UNKNOWN_KEY).with_key(unknown.key),
    };
    let defined = stored
        .iter()
        .filter_map(|(key, class)| Some((key.strip_prefix("transforms.")?.strip_suffix(".type")?, class.trim())));
    let of_transforms = defined.flat_map(|(alias, class)| of_transform(name, stored, alias, class));
    unknown.into_iter().map(of_key).chain(of_transforms).collect()
}

/// The hiding key that an unknown key resembles: the nearest known key, or one that starts with the same two words.
fn intended<'a>(unknown: &UnknownKey, hiding_keys: &'a [String]) -> Option<&'a str> {
    let words: Vec<_> = unknown.key.trim().split(['.', '_', '-']).collect();
    let has =
        |words: &[&str], word: &str| nearest_within(word, words.iter().copied(), (word.len() / 3).min(2)).is_some();
    let starts_alike = |key: &&String| key.split('.').take(2).all(|word| has(&words[..words.len().min(2)], word));
    // "include" and "exclude" are near each other, so exact words count more.
    let likeness = |key: &&String| {
        let begins = |word: &str| {
            words.iter().any(|own| own.get(..2).zip(word.get(..2)).is_some_and(|(a, b)| a.eq_ignore_ascii_case(b)))
        };
        (key.split('.').filter(|word| begins(word)).count(), std::cmp::Reverse(key.len()))
    };
    let nearest = hiding_keys.iter().find(|key| unknown.meant.as_ref() == Some(key));
    nearest.or_else(|| hiding_keys.iter().filter(starts_alike).max_by_key(likeness)).map(String::as_str)
}

fn misspelled(name: &str, stored: &Config, key: &str, meant: &str) -> Diagnostic {
    // The name of a hashing key ends with its salt (invariant 12).
    let shown = match key.rsplit_once('.').filter(|_| meant.contains(".salt.")) {
        Some((start, _)) => format!("{}.{HIDDEN}", key.find("salt.").map_or(start, |at| &key[..at + "salt".len()])),
        None => key.to_owned(),
    };
    let message = format!(
        "the key {shown} is unknown, so the data that it should hide is not hidden: did you mean {meant}? Records that were already written keep their values"
    );
    let found = Diagnostic::degraded(message).with_kind(MISSPELLED_RULE).with_key(shown);
    // The name of a key family is a pattern, which the user has to fill in.
    if meant.contains('(') {
        return found;
    }
    let values: Vec<_> = [meant, key].iter().filter_map(|key| stored.get(*key)).map(String::as_str).collect();
    let set = vec![(meant.to_owned(), values.join(","))];
    let fix = Fix::Configure { connector: name.to_owned(), set, remove: vec![key.to_owned()] };
    found.with_remedy(Remedy::fix("Run", fix))
}

fn of_transform(name: &str, stored: &Config, alias: &str, class: &str) -> Vec<Diagnostic> {
    let (prefix, keys) = (format!("transforms.{alias}."), levada_transforms::hiding_keys(class));
    let Some(class) = levada_transforms::find(class).filter(|_| !keys.is_empty()) else { return Vec::new() };
    let (own, mut listed) = (below(stored, &prefix), aliases(stored, "transforms"));
    if listed.contains(&alias) {
        let keys: Vec<_> = keys.iter().map(|key| (*key).to_owned()).collect();
        let unknown = class.config_def().unknown_keys(&own, |_| false);
        let found = unknown.iter().filter_map(|unknown| Some((&unknown.key, intended(unknown, &keys)?)));
        return found
            .map(|(key, meant)| misspelled(name, stored, &format!("{prefix}{key}"), &format!("{prefix}{meant}")))
            .collect();
    }
    if !keys.iter().any(|key| own.contains_key(*key)) || listed.iter().any(|alias| alias.contains("${")) {
        return Vec::new();
    }
    listed.push(alias);
    let message = format!(
        "the transform {alias} would hide fields, but it does not run, because the key transforms does not list it"
    );
    let found = Diagnostic::note(message).with_kind(DiagnosticKind::INEFFECTIVE_MASK).with_key("transforms");
    vec![found.with_remedy(Remedy::set("Run", name, &[("transforms", &listed.join(","))]))]
}
