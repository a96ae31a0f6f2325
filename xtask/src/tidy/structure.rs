//! The structure of each crate: no import cycle, no type whose methods are spread over many files, and no I/O in a state machine.

use super::{cycles, source::SourceFile};
use std::collections::{BTreeMap, BTreeSet};

/// The crates below these directories may have no import cycle and no spread type. Elsewhere these are only notes, except for a
/// cycle that includes a folder. Add a crate once it has no notes.
const STRICT: [&str; 11] = [
    "connectors/iceberg",
    "connectors/mysql",
    "connectors/postgres",
    "connectors/shared/table-format",
    "connectors/shared/table-sync",
    "broker-core",
    "daemon/connect",
    "daemon/monitor",
    "daemon/reconciler",
    "daemon/status",
    "daemon/views",
];
/// The maximum number of files with an inherent `impl` block of one type.
const MAX_FILES: usize = 2;
/// Stateless facades with one file for each Kafka API, to which that maximum does not apply.
const FACADES: [&str; 1] = ["GroupCoordinator"];
/// Directories of pure state machines.
const PURE: [&str; 2] = ["connectors/mysql/src/machine", "connectors/postgres/src/cdc/machine"];
/// Words that such a directory must not use.
const IMPURE: [&str; 9] = ["async", "await", "tokio", "fs", "thread", "Instant", "SystemTime", "Sql", "Replication"];

/// The violations of the structure rules.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// Violations that fail the check.
    pub findings: Vec<String>,
    /// Violations that are only printed.
    pub notes: Vec<String>,
}

/// Checks the product code of every crate.
pub(super) fn check(files: &[SourceFile]) -> Report {
    let mut crates: BTreeMap<String, Vec<&SourceFile>> = BTreeMap::new();
    for file in files.iter().filter(|file| !file.is_test() && !file.generated) {
        if let Some(directory) = file.crate_directory() {
            crates.entry(directory).or_default().push(file);
        }
    }
    let mut report = Report::default();
    for (directory, files) in &crates {
        let strict = STRICT.iter().any(|strict| directory.starts_with(strict));
        let cycles = cycles::find(files).into_iter().map(|cycle| {
            (
                strict || cycle.has_folder,
                format!("these modules import each other in a cycle: {}", cycle.modules.join(", ")),
            )
        });
        for (fails, message) in cycles.chain(spread_types(files).into_iter().map(|message| (strict, message))) {
            let list = if fails { &mut report.findings } else { &mut report.notes };
            list.push(format!("{directory}: {message}"));
        }
        report.findings.extend(files.iter().filter_map(|file| impurity(file)));
    }
    report
}

/// One message for each type that is implemented in too many of a crate's files.
fn spread_types(files: &[&SourceFile]) -> Vec<String> {
    let codes: Vec<_> = files.iter().map(|file| (file.module(), file.product_code())).collect();
    let mut definitions: BTreeMap<&str, Vec<&[String]>> = BTreeMap::new();
    for (module, code) in &codes {
        for name in code.lines().filter_map(defined) {
            definitions.entry(name).or_default().push(module);
        }
    }
    let mut places: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (module, code) in &codes {
        for name in code.lines().filter_map(implemented) {
            // Of several types with one name, the nearest is meant.
            let nearness =
                |home: &&&[String]| (**home == *module, home.iter().zip(module).take_while(|(a, b)| a == b).count());
            if let Some(home) = definitions.get(name).and_then(|homes| homes.iter().max_by_key(nearness)) {
                places.entry((*home, name)).or_default().insert(module);
            }
        }
    }
    let spread = places.into_iter().filter(|((_, name), modules)| modules.len() > MAX_FILES && !FACADES.contains(name));
    let text = |((home, name), modules): ((&[String], &str), BTreeSet<_>)| {
        let (home, count) = (home.join("::"), modules.len());
        format!("{home}::{name} is implemented in {count} files, divide the type (at most {MAX_FILES})")
    };
    spread.map(text).collect()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !(c.is_alphanumeric() || c == '_')).filter(|word| !word.is_empty())
}

/// The struct or enum that a line defines.
fn defined(line: &str) -> Option<&str> {
    let mut words = words(line).skip_while(|word| ["pub", "crate", "super"].contains(word));
    words.next().filter(|word| ["struct", "enum"].contains(word)).and_then(|_| words.next())
}

/// The type whose own methods a line begins; `None` for the `impl` of a trait.
fn implemented(line: &str) -> Option<&str> {
    let mut rest = line.strip_prefix("impl").filter(|rest| rest.starts_with([' ', '<']) && !rest.contains(" for "))?;
    if rest.starts_with('<') {
        let mut depth = 0;
        let closes = |c: char| {
            depth += i32::from(c == '<') - i32::from(c == '>');
            depth == 0
        };
        rest = rest.split_once(closes)?.1;
    }
    words(rest.split(['<', '{']).next()?).last()
}

fn impurity(file: &SourceFile) -> Option<String> {
    PURE.iter().find(|directory| file.path.starts_with(directory))?;
    let code = file.product_code();
    // Skip string literals.
    let word =
        code.replace("\\\"", "").split('"').step_by(2).flat_map(words).find(|word| IMPURE.contains(word))?.to_owned();
    Some(format!("{}: a state machine must not use `{word}`: make it a command for the shell", file.path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(directory: &str, files: &[(&str, &str)]) -> Report {
        let files: Vec<_> =
            files.iter().map(|(path, text)| SourceFile::of(&format!("{directory}/src/{path}"), text)).collect();
        check(&files)
    }

    #[test]
    fn a_type_in_three_files_is_a_finding_in_a_strict_crate_and_a_note_elsewhere() {
        let files = [
            ("a.rs", "pub struct Queue<T>(T);\nimpl<T: Into<u8>> Queue<T> {}"),
            ("b.rs", "impl Queue<u8> {}"),
            ("c.rs", "impl super::Queue<u16> {}"),
        ];
        let strict = checked(STRICT[0], &files);
        assert!(
            matches!(&strict.findings[..], [text] if text.contains("a::Queue is implemented in 3 files")),
            "{strict:?}"
        );
        let other = checked("other", &files);
        assert_eq!((other.findings.len(), other.notes.len()), (0, 1));
    }

    #[test]
    fn traits_and_types_of_the_same_name_do_not_count() {
        let own = "struct Queue;\nimpl Queue {}";
        let files = [
            ("a.rs", own),
            ("b.rs", own),
            ("c.rs", own),
            ("d.rs", "impl Drop for Queue {}"),
            ("e.rs", "impl Queue {}"),
        ];
        assert!(checked(STRICT[0], &files).findings.is_empty());
    }

    #[test]
    fn a_cycle_is_a_finding_in_a_strict_crate() {
        assert_eq!(checked(STRICT[0], &[("a.rs", "use crate::b::B;"), ("b.rs", "use crate::a::A;")]).findings.len(), 1);
    }

    #[test]
    fn a_cycle_with_a_folder_is_a_finding_in_every_crate() {
        let files = [("a.rs", "use crate::b::B;"), ("b/mod.rs", "mod c;"), ("b/c.rs", "use crate::a::A;")];
        assert_eq!(checked("other", &files).findings.len(), 1);
        let report = checked("other", &[("a.rs", "use crate::b::B;"), ("b.rs", "use crate::a::A;")]);
        assert_eq!((report.findings.len(), report.notes.len()), (0, 1));
    }

    #[test]
    fn a_state_machine_reads_no_clock() {
        let findings = |text| checked("connectors/postgres", &[("cdc/machine/a.rs", text)]).findings.len();
        assert_eq!(findings("fn f() { Instant::now(); }"), 1);
        assert_eq!(findings("// no Instant\nconst A: &str = \"no \\\" thread\";"), 0);
    }
}
