//! Suggests the known name that a misspelt one was meant to be.

use super::{Config, ConfigDef};

/// A key of a configuration that no definition knows. It is kept, as Connect does, with a warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownKey {
    /// The key as given.
    pub key: String,
    /// The most similar known key, if there is one.
    pub meant: Option<String>,
}

impl std::fmt::Display for UnknownKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "unknown configuration key {}", self.key)?;
        match &self.meant {
            Some(meant) => write!(f, ": did you mean {meant}?"),
            None => Ok(()),
        }
    }
}

impl ConfigDef {
    /// The keys of `config` that are not in the definition and that `known_elsewhere` does not claim
    /// (Connect's common keys, converter and client prefixes).
    pub fn unknown_keys(&self, config: &Config, known_elsewhere: impl Fn(&str) -> bool) -> Vec<UnknownKey> {
        let unknown = |key: &&String| self.key_or_family(key).is_none() && !known_elsewhere(key);
        let names = || self.keys.iter().map(|key| key.name.as_str());
        config
            .keys()
            .filter(unknown)
            .map(|key| UnknownKey { key: key.clone(), meant: nearest(key, names()).map(str::to_owned) })
            .collect()
    }
}

/// The candidate that `word` was most likely meant to be; `None` when none is near. Longer candidates tolerate more edits,
/// and `_`, `-` and `.` are equal.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let normalize = |word: &str| word.to_lowercase().replace(['_', '-'], ".");
    nearest_by(word, candidates, normalize, |candidate| (candidate.len() / 4).clamp(1, 4))
}

/// The candidate nearest to `word` that is at most `max_edits` away, ignoring case.
pub fn nearest_within<'a>(
    word: &str,
    candidates: impl IntoIterator<Item = &'a str>,
    max_edits: usize,
) -> Option<&'a str> {
    nearest_by(word, candidates, str::to_lowercase, |_| max_edits)
}

/// Swapping two adjacent characters counts as one edit, and the shorter candidate wins a tie. Words over 200 bytes
/// match no candidate, because the comparison costs the product of the lengths (invariant 9).
fn nearest_by<'a>(
    word: &str,
    candidates: impl IntoIterator<Item = &'a str>,
    normalize: fn(&str) -> String,
    max_edits: impl Fn(&str) -> usize,
) -> Option<&'a str> {
    const MAX_BYTES: usize = 200;
    if word.len() > MAX_BYTES {
        return None;
    }
    let word = normalize(word);
    candidates
        .into_iter()
        .filter(|candidate| candidate.len() <= MAX_BYTES)
        .map(|candidate| (strsim::osa_distance(&word, &normalize(candidate)), candidate))
        .filter(|(distance, candidate)| *distance <= max_edits(candidate))
        .min_by_key(|(distance, candidate)| (*distance, candidate.len()))
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_the_key_for_a_typo() {
        let keys = ["topic", "batch.size", "file", "max.line.bytes"];
        for (slip, meant) in
            [("topci", "topic"), ("batch_size", "batch.size"), ("bacth.size", "batch.size"), ("flie", "file")]
        {
            assert_eq!(nearest(slip, keys), Some(meant), "{slip}");
        }
        assert_eq!(nearest("transforms", keys), None);
        assert_eq!(nearest("", keys), None);
        assert_eq!(nearest(&"x".repeat(1 << 20), keys), None);
    }
}
