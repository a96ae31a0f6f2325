//! The Markdown files use the standard terms of the glossary in CONTRIBUTING.md.
//!
//! Only words that are almost never right are checked. Code spans, code blocks and the glossary itself are exempt.

use super::source::{self, SourceFile};
use anyhow::Result;
use std::path::Path;

/// The forms of a nonstandard term, and what to write instead.
const TERMS: [(&[&str], &str); 11] = [
    (&["anew"], "again, recreate"),
    (&["mend", "mends", "mended", "mending"], "fix"),
    (&["refuse", "refuses", "refused", "refusing", "refusal", "refusals"], "reject"),
    (&["way round", "ways round"], "workaround"),
    (&["pass over", "passes over", "passed over", "passing over"], "skip"),
    (&["stand still", "stands still", "stood still"], "stall"),
    (&["passing error", "passing errors"], "transient error"),
    (&["change source", "change sources"], "CDC source"),
    (&["logins"], "authentication, credentials"),
    (&["steer", "steers", "steered"], "manage"),
    (&["is no json"], "is not valid JSON"),
];
/// Standard phrases that contain one of the terms.
const ALLOWED: [&str; 2] = ["connection refused", "one pass over"];

/// One finding for each nonstandard term in the Markdown files under `root`.
pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    Ok(source::read_files(root, "md")?.iter().flat_map(check_page).collect())
}

fn check_page(page: &SourceFile) -> Vec<String> {
    let mut findings = Vec::new();
    let (mut in_code, mut in_glossary) = (false, false);
    for (index, line) in page.text.lines().enumerate() {
        if line.trim_start().starts_with("```") {
            in_code = !in_code;
        } else if !in_code && line.starts_with('#') {
            in_glossary = line.ends_with("# Glossary");
        }
        if in_code || in_glossary {
            continue;
        }
        let words = prose(line);
        for (forms, standard) in TERMS {
            if let Some(form) = forms.iter().find(|form| words.contains(&format!(" {form} "))) {
                let (path, number) = (page.path.display(), index + 1);
                findings.push(format!("{path}:{number}: instead of \"{form}\", write: {standard}"));
            }
        }
    }
    findings
}

/// The words of a line outside its code spans, in lower case, each between single spaces.
fn prose(line: &str) -> String {
    let parts = line.split('`').step_by(2).flat_map(|part| part.split(|c: char| !c.is_alphanumeric() && c != '_'));
    let words: Vec<_> = parts.filter(|word| !word.is_empty()).collect();
    ALLOWED.iter().fold(format!(" {} ", words.join(" ").to_lowercase()), |text, phrase| text.replace(phrase, "-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(text: &str) -> Vec<String> {
        check_page(&SourceFile::of("a.md", text))
    }

    #[test]
    fn reports_the_line_and_the_standard_term() {
        assert_eq!(
            findings("# Title\nMend it.\nThe record is **passed over**."),
            ["a.md:2: instead of \"mend\", write: fix", "a.md:3: instead of \"passed over\", write: skip"]
        );
    }

    #[test]
    fn accepts_code_longer_words_and_standard_phrases() {
        let page = "We recommend `refused`.\n```sh\n# anew\n```\n\"Connection refused\" means that nothing listens.";
        assert_eq!(findings(page), Vec::<String>::new());
    }

    #[test]
    fn exempts_the_glossary_up_to_the_next_heading() {
        assert_eq!(
            findings("### Glossary\n| reject | refuse |\n## Next\nIt refuses."),
            ["a.md:4: instead of \"refuses\", write: reject"]
        );
    }
}
