//! Code cites invariants by number. Each number must be listed in ARCHITECTURE.md, and each file named there must
//! exist.

use super::source::SourceFile;
use anyhow::{Context, Result};
use std::{collections::BTreeSet, fs, path::Path};

const LIST: &str = "ARCHITECTURE.md";
const HEADING: &str = "## Invariants";

/// Findings about the list itself and about every citation in `files`.
pub(super) fn check(root: &Path, files: &[SourceFile]) -> Result<Vec<String>> {
    let text = fs::read_to_string(root.join(LIST)).with_context(|| format!("{LIST} can't be read"))?;
    let section = section(&text);
    let known: BTreeSet<u32> = section.lines().filter_map(listed).collect();
    let mut findings = Vec::new();
    if known.is_empty() {
        findings.push(format!("{LIST}: no list below `{HEADING}`"));
    }
    for path in named_files(section).filter(|path| !root.join(path).exists()) {
        findings.push(format!("{LIST}: `{path}` enforces an invariant and is not there"));
    }
    for file in files {
        for (at, line) in file.text.lines().enumerate() {
            for number in cited(line).into_iter().filter(|number| !known.contains(number)) {
                findings.push(format!("{}:{}: invariant {number} is not in {LIST}", file.path.display(), at + 1));
            }
        }
    }
    Ok(findings)
}

fn section(text: &str) -> &str {
    let Some((_, rest)) = text.split_once(HEADING) else { return "" };
    rest.split_once("\n## ").map_or(rest, |(section, _)| section)
}

/// The number of a list's line: `7. A source offset ...`.
fn listed(line: &str) -> Option<u32> {
    line.split_once(". ")?.0.parse().ok()
}

/// Source files in backticks.
fn named_files(section: &str) -> impl Iterator<Item = &str> {
    section.split('`').skip(1).step_by(2).filter(|name| name.strip_suffix(".rs").is_some())
}

/// The numbers after `invariant` in `invariant 7`, `Invariants 1, 4 and 5` or `Invariants (9)`.
fn cited(line: &str) -> Vec<u32> {
    let lower = line.to_ascii_lowercase();
    let mut numbers = Vec::new();
    for (_, rest) in lower.match_indices("invariant").filter_map(|(at, word)| lower.split_at_checked(at + word.len())) {
        let rest = rest.strip_prefix('s').unwrap_or(rest).trim_start_matches([' ', '(']);
        for word in rest.split([' ', ',']).filter(|word| !word.is_empty() && *word != "and") {
            let digits = word.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
            let Ok(number) = digits.parse() else { break };
            numbers.push(number);
            if digits != word {
                break;
            }
        }
    }
    numbers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn citations_are_found_in_all_their_forms() {
        for (line, numbers) in [
            ("// (invariant 12). 3 more", &[12][..]),
            ("//! Invariants 1, 4 and 5 under power loss", &[1, 4, 5]),
            ("//! Invariants (9): no method", &[9]),
            ("invariant 7 names 2 things; invariant 10: x", &[7, 10]),
            ("fn invariants_hold_over_many_schedules()", &[]),
            ("//! Invariant: the file never", &[]),
        ] {
            assert_eq!(cited(line), numbers, "{line}");
        }
    }

    #[test]
    fn the_list_ends_with_its_section() {
        let text = "# A\n1. no\n## Invariants\nText.\n1. One (`a/b.rs`).\n2. Two.\n\n## Next\n3. no `c/d.rs`\n";
        assert_eq!(section(text).lines().filter_map(listed).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(named_files(section(text)).collect::<Vec<_>>(), ["a/b.rs"]);
    }
}
