//! Every kind of report is in the catalogue: see "Add a kind of report" in CONTRIBUTING.md.
//!
//! The reference is generated from the tables that the binary joins. So a declared name that it lacks shows a table
//! which nothing includes.

use super::source::SourceFile;
use anyhow::{Context, Result};
use std::{fs, path::Path};

const REFERENCE: &str = "docs/reference/findings.md";
/// The module that defines the macro for tables, and names the kinds that all connectors share.
const API: &str = "connector-api/src/diagnostic";
/// This file, whose strings resemble declarations.
const RULE: &str = "xtask/src/tidy/catalogue.rs";

/// Findings about the kinds that `files` declare.
pub(super) fn check(root: &Path, files: &[SourceFile]) -> Result<Vec<String>> {
    let reference = fs::read_to_string(root.join(REFERENCE)).with_context(|| format!("{REFERENCE} can't be read"))?;
    Ok(files.iter().flat_map(|file| check_file(file, &reference)).collect())
}

fn check_file(file: &SourceFile, reference: &str) -> Vec<String> {
    if file.is_test() || file.path.starts_with(RULE) {
        return Vec::new();
    }

    let path = file.path.display();
    let code = file.product_code();
    let is_api = file.path.starts_with(API);
    if !is_api && code.contains("DiagnosticKind::new") {
        return vec![format!("{path}: declare the kind in this crate's `kinds.rs`, not with `DiagnosticKind::new`")];
    }

    let before_name = if is_api {
        "Self::new(\""
    } else if code.contains("declare_kinds! {") {
        " = \""
    } else {
        return Vec::new();
    };
    let entries = code.lines().filter(|line| !line.starts_with("title"));
    let names = entries.filter_map(|line| Some(line.split_once(before_name)?.1.split_once('"')?.0));
    names
        .filter(|name| !reference.contains(&format!("\n#### `{name}`\n")))
        .map(|name| format!("{path}: {REFERENCE} lacks `{name}`; join its table, and generate that page again"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_must_be_in_a_table_that_the_reference_shows() {
        let count = |path, text: &str| check_file(&SourceFile::of(path, text), "\n#### `known`\n").len();
        let table = |name| format!("declare_kinds! {{\n title = \"T\";\n pub A = \"{name}\", None, AtDismissal;\n}}");
        let constant = "const A: DiagnosticKind = DiagnosticKind::new(\"known\", Impact::None);";

        assert_eq!(count("a/src/kinds.rs", &table("known")), 0);
        assert_eq!(count("a/src/kinds.rs", &table("other")), 1);
        assert_eq!(count("a/src/b.rs", constant), 1);
        assert_eq!(count("a/src/tests.rs", constant), 0);
        assert_eq!(count("connector-api/src/diagnostic/kind.rs", "const A: Self = Self::new(\"other\", x);"), 1);
    }
}
