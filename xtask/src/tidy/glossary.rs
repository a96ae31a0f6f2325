//! Markdown files, Rust comments and Rust identifiers use the standard terms of the glossary in CONTRIBUTING.md.
//!
//! Only words that are almost never right are checked. Code spans and code blocks are exempt. So are string literals, which hold
//! the names that are stored or sent over the network.

use super::source::SourceFile;

/// The forms of a nonstandard term, and what to write instead.
const TERMS: [(&[&str], &str); 18] = [
    (&["anew"], "again, recreate"),
    (&["answer", "answers", "answered", "answering", "unanswered"], "response, respond, return"),
    (&["mend", "mends", "mended", "mending"], "fix"),
    (&["refuse", "refuses", "refused", "refusing", "refusal", "refusals"], "reject"),
    (&["way round", "ways round"], "workaround"),
    (&["pass over", "passes over", "passed over", "passing over"], "skip"),
    (&["stand still", "stands still", "stood still", "standing still"], "stall"),
    (&["passing error", "passing errors"], "transient error"),
    (&["change source", "change sources"], "CDC source"),
    (&["logins"], "authentication, credentials"),
    (&["rights"], "permissions, privileges, ACLs"),
    (&["steer", "steers", "steered"], "manage"),
    (&["is no json"], "is not valid JSON"),
    (&["trouble", "troubles", "troubled"], "error, problem"),
    (&["wish", "wishes"], "command, effect"),
    (&["untold"], "unreported"),
    (&["patience"], "timeout, retry policy"),
    (&["stranger", "strangers"], "unknown client, unauthenticated peer"),
];
/// Standard phrases, and paths of public items, that contain one of the terms.
const ALLOWED: [&str; 4] = ["connection refused", "one pass over", "client error refused", "token error refused"];
/// Variants and fields of the public crates, with the code that may use them. They cannot have a deprecated alias, so they stay.
const PUBLIC_NAMES: [(&str, &str); 4] = [
    ("Refused", "client"),
    ("WrongAnswer", "client"),
    ("trouble", "client/src/consumer/member.rs"),
    ("mend", "streams"),
];

/// One finding for each nonstandard term in a Markdown file.
pub(super) fn check_markdown(page: &SourceFile) -> Vec<String> {
    let mut in_code = false;
    let lines = page.text.lines().map(|line| {
        in_code ^= line.trim_start().starts_with("```");
        if in_code { "" } else { line }
    });
    findings(page, lines)
}

/// One finding for each nonstandard term in the comments and identifiers of a Rust file.
pub(super) fn check_rust(file: &SourceFile) -> Vec<String> {
    // The released examples are kept as their users wrote them.
    if file.generated || file.path.starts_with("tests/released") {
        return Vec::new();
    }
    findings(file, without_literals(&file.text).lines())
}

fn findings<'a>(file: &SourceFile, lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut findings = Vec::new();
    let exempt: Vec<_> =
        PUBLIC_NAMES.iter().filter(|(_, scope)| file.path.starts_with(scope)).map(|(name, _)| *name).collect();
    let words = lines.map(|line| words(line, &exempt)).collect::<Vec<_>>().join("\n");
    let words = ALLOWED.iter().fold(words, |text, phrase| text.replace(phrase, "-"));
    for (form, standard) in TERMS.iter().flat_map(|(forms, standard)| forms.iter().map(move |form| (form, standard))) {
        let numbers = words
            .match_indices(&format!(" {form} "))
            .map(|(at, _)| words[..at].matches('\n').count() + 1)
            .collect::<Vec<_>>();
        let path = file.path.display();
        findings
            .extend(numbers.iter().map(|number| format!("{path}:{number}: instead of \"{form}\", write: {standard}")));
    }
    findings
}

/// The words of a line outside its code spans, in lower case, each between single spaces. Identifiers are split into words.
fn words(line: &str, exempt: &[&str]) -> String {
    let tokens = line.split('`').step_by(2).flat_map(|part| part.split(|c: char| !c.is_alphanumeric()));
    let mut words = String::from(" ");
    for token in tokens.filter(|token| !token.is_empty() && !exempt.contains(token)) {
        let mut after_lower_case = false;
        for c in token.chars() {
            if after_lower_case && c.is_uppercase() {
                words.push(' ');
            }
            words.push(c.to_ascii_lowercase());
            after_lower_case = c.is_lowercase();
        }
        words.push(' ');
    }
    words
}

/// Rust code in which each string literal is replaced by its line breaks.
fn without_literals(code: &str) -> String {
    let (mut kept, mut rest) = (String::new(), code);
    while let Some(start) = rest.find(['/', '\'', '"']) {
        let (before, token) = rest.split_at(start);
        kept.push_str(before);
        let length = if token.starts_with('"') {
            let length = string_length(before, token);
            kept.extend(token[..length].matches('\n'));
            length
        } else {
            let comment = token.starts_with("//").then(|| token.find('\n').unwrap_or(token.len()));
            let quote = ["'\"'", "'\\\"'"].iter().find(|quote| token.starts_with(**quote));
            let length = comment.or(quote.map(|quote| quote.len())).unwrap_or(1);
            kept.push_str(&token[..length]);
            length
        };
        rest = &token[length..];
    }
    kept + rest
}

/// The length of the string literal at the start of `token`. The end of `before` tells whether it is a raw string.
fn string_length(before: &str, token: &str) -> usize {
    let prefix = before.trim_end_matches('#');
    let end = if prefix.ends_with('r') {
        let closing = format!("\"{}", &before[prefix.len()..]);
        token[1..].find(&closing).map(|at| at + closing.len())
    } else {
        let mut escaped = false;
        let closes = |c: char| {
            let closes = c == '"' && !escaped;
            escaped = c == '\\' && !escaped;
            closes
        };
        token[1..].find(closes).map(|at| at + 1)
    };
    end.map_or(token.len(), |end| end + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn markdown(text: &str) -> Vec<String> {
        check_markdown(&SourceFile::of("a.md", text))
    }

    fn rust_lines(text: &str) -> Vec<String> {
        let findings = check_rust(&SourceFile::of("a.rs", text));
        let mut lines: Vec<_> = findings.iter().map(|finding| finding.split(':').nth(1).unwrap().to_owned()).collect();
        lines.sort();
        lines
    }

    #[test]
    fn reports_the_line_and_the_standard_term() {
        assert_eq!(
            markdown("# Title\nMend it.\nThe record is **passed over**."),
            ["a.md:2: instead of \"mend\", write: fix", "a.md:3: instead of \"passed over\", write: skip"]
        );
    }

    #[test]
    fn accepts_code_longer_words_and_standard_phrases() {
        let page = "We recommend `refused`.\n```sh\n# anew\n```\n\"Connection refused\" means that nothing listens.";
        assert_eq!(markdown(page), Vec::<String>::new());
    }

    #[test]
    fn finds_terms_in_comments_and_identifiers() {
        let code = "// It \"mends.\nfn start_anew() {}\nstruct NodeAnswer;\nconst PATIENCE: u8 = 1;\nfn fine() {}";
        assert_eq!(rust_lines(code), ["1", "2", "3", "4"]);
    }

    #[test]
    fn skips_string_literals_and_public_variants() {
        let code = r##"f("an \" answer
anew \\", '"', r#"a "wish" \"#, ClientError::Refused, ErrorKind::ConnectionRefused);
let refusal: &'a str = "//";"##;
        assert_eq!(rust_lines(code), ["3"]);
    }
}
