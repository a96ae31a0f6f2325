//! Tests lie in the same places in every crate: see "Style" in CONTRIBUTING.md.

use super::source::SourceFile;

/// The integration test executables that a crate may have. Each further one would link all its dependencies again.
const EXECUTABLES: [&str; 2] = ["it", "simulation"];

/// A finding if `file` has tests in an unusual place.
pub(super) fn check(file: &SourceFile) -> Option<String> {
    let path = file.path.to_string_lossy().replace('\\', "/");
    if path.ends_with("_tests.rs") {
        return Some(format!("{path}: put unit tests in `tests.rs` or `tests/` beside their module"));
    }
    let (_, inside) = path.split_once("/tests/").filter(|(before, _)| !before.split('/').any(|part| part == "src"))?;
    let executable =
        inside.strip_suffix("/main.rs").or(inside.strip_suffix(".rs")).filter(|name| !name.contains('/'))?;
    (!EXECUTABLES.contains(&executable)).then(|| format!("{path}: make it a module of `tests/it/main.rs`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_usual_places_are_accepted() {
        let accepted = |path| check(&SourceFile::of(path, "")).is_none();
        for path in ["a/src/b/tests.rs", "a/src/tests/b.rs", "a/tests/it/main.rs", "a/tests/it/b.rs", "a/src/b.rs"] {
            assert!(accepted(path), "{path}");
        }
        for path in ["a/src/b_tests.rs", "a/tests/b.rs", "a/tests/b/main.rs"] {
            assert!(!accepted(path), "{path}");
        }
    }
}
