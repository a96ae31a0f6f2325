//! Orders plugin versions and matches them against Maven's ranges, as Kafka Connect does (KIP-891). Pure.

use std::cmp::Ordering;

/// The versions that select a built-in class, newest first. It runs the configurations of all earlier releases.
pub const BUILT_IN_VERSIONS: &[&str] = &[env!("CARGO_PKG_VERSION"), "0.5.0", "0.4.0", "0.3.0", "0.2.0", "0.1.0"];

/// The qualifiers that precede a release, oldest first.
const PRERELEASES: [&[&str]; 5] = [&["alpha", "a"], &["beta", "b"], &["milestone", "m"], &["rc", "cr"], &["snapshot"]];
/// The qualifiers that mean the release itself.
const RELEASES: [&str; 3] = ["final", "ga", "release"];

/// A run of digits or letters. The variants are in ascending order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Token {
    Prerelease(usize),
    /// Also stands for a missing token.
    Zero,
    Qualifier(String),
    Number(u128),
}

fn tokens(version: &str) -> Vec<Token> {
    let characters: Vec<char> = version.trim().to_lowercase().chars().collect();
    let runs = characters.chunk_by(|a, b| (a.is_numeric(), a.is_alphabetic()) == (b.is_numeric(), b.is_alphabetic()));
    let words = runs.filter(|run| run[0].is_alphanumeric()).map(String::from_iter);
    let token = |word: String| match (word.parse(), PRERELEASES.iter().position(|names| names.contains(&&*word))) {
        (Ok(0), _) => Token::Zero,
        (Ok(number), _) => Token::Number(number),
        (_, Some(rank)) => Token::Prerelease(rank),
        _ => Token::Qualifier(word),
    };
    words.filter(|word| !RELEASES.contains(&word.as_str())).map(token).collect()
}

/// A version that does not start with a number, such as `undefined`, is older than any that does.
pub(super) fn compare(a: &str, b: &str) -> Ordering {
    let is_numbered = |version: &str| version.trim().starts_with(|first: char| first.is_ascii_digit());
    let (mut first, mut second) = (tokens(a), tokens(b));
    let length = first.len().max(second.len());
    first.resize(length, Token::Zero);
    second.resize(length, Token::Zero);
    (is_numbered(a), first).cmp(&(is_numbered(b), second))
}

/// The requirement in the value of a `plugin.version` key; `None` if any version will do.
pub(crate) fn requirement(value: Option<&String>) -> Option<&str> {
    value.map(|value| value.trim()).filter(|value| !value.is_empty() && *value != "latest")
}

/// Whether `version` is the one that `requirement` names, or lies in one of its ranges, such as `[1.0,2.0),[3.1]`.
pub(crate) fn satisfies(version: &str, requirement: &str) -> bool {
    if !requirement.starts_with(['[', '(']) {
        return compare(version, requirement).is_eq();
    }
    let within = |range: &str| {
        let inner = range.strip_prefix(['[', '('])?.strip_suffix([']', ')'])?;
        let (lower, upper) = inner.split_once(',').unwrap_or((inner, inner));
        let respects = |bound: &str, side: Ordering, is_inclusive: bool| {
            let order = compare(version, bound);
            bound.trim().is_empty() || order == side || (order.is_eq() && is_inclusive)
        };
        Some(
            respects(lower, Ordering::Greater, range.starts_with('['))
                && respects(upper, Ordering::Less, range.ends_with(']')),
        )
    };
    requirement.split_inclusive([']', ')']).any(|range| within(range.trim_start_matches([',', ' '])) == Some(true))
}

/// The first of the items with the newest version.
pub(super) fn newest<T>(items: impl Iterator<Item = T>, version: impl Fn(&T) -> &str) -> Option<T> {
    items.reduce(|best, item| if compare(version(&item), version(&best)).is_gt() { item } else { best })
}

/// The key that selects one of the versions of a connector's class.
pub(crate) const VERSION_KEY: &str = "connector.plugin.version";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_by_numbers_and_qualifiers() {
        let ascending = [
            "undefined",
            "0.9",
            "1.0.0.Alpha2",
            "1.0.0.CR1",
            "1.0.0-SNAPSHOT",
            "1.0",
            "1.0.0-sp1",
            "1.0.1",
            "1.9",
            "1.10",
        ];
        for (index, older) in ascending.iter().enumerate() {
            for newer in &ascending[index + 1..] {
                assert!(compare(older, newer).is_lt() && compare(newer, older).is_gt(), "{older} < {newer}");
            }
        }
        assert!(compare("3.7.0.Final", "3.7").is_eq());
    }

    #[test]
    fn a_requirement_is_a_version_or_ranges() {
        for requirement in ["2.0", "2", "[2.0]", "[1,2]", "(1,)", "(,3)", "[0,1), [2,3)"] {
            assert!(satisfies("2.0", requirement), "{requirement}");
        }
        for requirement in ["1.0", "[1,2)", "(2,)", "[3]", "[1,3", "[", "x"] {
            assert!(!satisfies("2.0", requirement), "{requirement}");
        }
    }
}
