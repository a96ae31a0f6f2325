//! The development build saves time in two ways, and neither may drop a check.
//!
//! Debug assertions are on only in the crates that `Cargo.toml` lists. Clippy sees a library only with its unit tests.

use super::source::SourceFile;
use anyhow::{Context, Result};
use std::{fs, path::Path};

/// Code whose checks need debug assertions.
const CHECKED_CODE: [&str; 6] =
    ["debug_assert!", "debug_assert_", "debug_assertions", "unsafe {", "unsafe fn", "unsafe impl"];

/// Findings for the code of the workspace's crates that the development build would not check.
pub(super) fn check(root: &Path, files: &[SourceFile]) -> Result<Vec<String>> {
    let workspace = fs::read_to_string(root.join("Cargo.toml"))?;
    let mut findings = Vec::new();

    // This crate quotes the patterns that it looks for.
    for file in files.iter().filter(|file| !file.path.starts_with("xtask")) {
        let is_member = |directory: &&Path| workspace.contains(&format!("\n    \"{}\",\n", directory.display()));
        let Some(directory) = file.path.ancestors().find(is_member) else { continue };
        findings.extend(unlinted_code(file));

        let mut matches = CHECKED_CODE.iter().flat_map(|code| file.text.match_indices(code));
        if matches.any(|(start, _)| !file.text[..start].ends_with(is_in_name)) {
            let setting = format!("{}.debug-assertions = true", package_name(&root.join(directory))?);
            if !workspace.lines().any(|line| line == setting) {
                findings.push(format!("{}: add `{setting}` to `profile.dev.package`", file.path.display()));
            }
        }
    }
    Ok(findings)
}

fn is_in_name(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

fn package_name(directory: &Path) -> Result<String> {
    let manifest = fs::read_to_string(directory.join("Cargo.toml"))?;
    let name = manifest.lines().find_map(|line| line.strip_prefix("name = ")).context("a manifest has no name")?;
    Ok(name.trim_matches('"').to_owned())
}

/// What Clippy does not report when it compiles a library with its unit tests.
fn unlinted_code(file: &SourceFile) -> Option<String> {
    if file.is_test() {
        return None;
    }

    let code = file.product_code();
    if code.contains("not(test)") {
        return Some(format!("{}: Clippy does not see code under `not(test)`; use `cfg!(test)`", file.path.display()));
    }

    code.match_indices("::*").find_map(|(end, _)| {
        let name = code[..end].rsplit(|letter| !is_in_name(letter)).next()?;
        name.starts_with(char::is_uppercase)
            .then(|| format!("{}: import the variants of `{name}` by name (`enum_glob_use`)", file.path.display()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_that_clippy_would_miss_is_found() {
        let is_found = |text| unlinted_code(&SourceFile::of("a/src/b.rs", text)).is_some();

        assert!(is_found("use super::{Action::*, Step};"));
        assert!(is_found("#[cfg(not(test))]\nfn f() {}"));
        assert!(!is_found("use super::*;\n#[cfg(test)]\nmod tests {\nuse Action::*;\n}"));
    }

    #[test]
    fn an_assertion_needs_its_crate_in_the_profile() {
        let root = super::super::workspace_root().unwrap();
        let findings = |path| check(&root, &[SourceFile::of(path, "debug_assert!(true);")]).unwrap();

        assert!(findings("lib/env/src/a.rs").is_empty());
        assert!(findings("lib/backoff/src/a.rs")[0].contains("levada-backoff.debug-assertions = true"));
    }
}
