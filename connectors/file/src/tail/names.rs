//! Derives rotation from file names, and assigns files to tasks.

use crate::hash::hash;
use std::{
    collections::HashSet,
    path::{Path, PathBuf},
};

/// The name that all files of a rotation share: the path without a compression suffix and without a rotation suffix
/// (`.1`, `-20260131`, `.2026-01-31`, `.old`).
///
/// A number after a dash is a rotation suffix only if the remaining name has an extension (`a.log-20260131`).
/// `part-00001` and `part-00002` thus remain unrelated files.
pub(crate) fn rotation_stem(path: &Path) -> String {
    let text = path.to_string_lossy();
    let (directory, mut name) = match text.rfind('/') {
        Some(slash) => text.split_at(slash + 1),
        None => ("", &*text),
    };
    loop {
        let shorter = shortened(name);
        if shorter == name || shorter.is_empty() {
            return format!("{directory}{name}");
        }
        name = shorter;
    }
}

/// The suffixes that compression programs append.
const COMPRESSION_SUFFIXES: [&str; 5] = [".gz", ".zst", ".zstd", ".bz2", ".xz"];

/// Whether the name has the suffix of a compression program.
pub(super) fn is_compressed(path: &Path) -> bool {
    COMPRESSION_SUFFIXES.iter().any(|suffix| path.to_string_lossy().ends_with(suffix))
}

/// The suffix that logrotate's `renamecopy` appends to the log while it copies the log to its rotated name.
const TEMPORARY: &str = ".tmp";

/// The name without [`TEMPORARY`], and without the timer value that Logback puts before it: `a.log8841250917.tmp`.
fn without_temporary(name: &str) -> &str {
    let Some(rest) = name.strip_suffix(TEMPORARY) else { return name };
    let without_timer = rest.trim_end_matches(|c: char| c.is_ascii_digit());
    let has_timer = rest.len() - without_timer.len() >= 9 && without_timer.ends_with(char::is_alphabetic);
    if has_timer { without_timer } else { rest }
}

fn shortened(name: &str) -> &str {
    const SUFFIXES: [&str; 8] = [".gz", ".zst", ".zstd", ".bz2", ".xz", ".old", ".bak", "~"];
    if name.ends_with(TEMPORARY) {
        return without_temporary(name);
    }
    if let Some(rest) = SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix)) {
        return rest;
    }
    let without_digits = name.trim_end_matches(|c: char| c.is_ascii_digit());
    if without_digits.len() == name.len() {
        return name;
    }
    match without_digits.strip_suffix('.') {
        Some(rest) => rest,
        None => match without_digits.strip_suffix(['-', '_']) {
            Some(rest) if has_extension(rest) => rest,
            _ => name,
        },
    }
}

/// Whether the name has a dot that is followed by an extension, or by a date as in `a.2026-01-31`.
fn has_extension(name: &str) -> bool {
    name.rfind('.').is_some_and(|dot| dot > 0 && dot + 1 < name.len())
}

/// The file name without anything that a rotation adds, either after the name (`a.log.1`) or before its extension
/// (`a.1.log`, `a-20260131.log`).
///
/// It is more lenient than [`rotation_stem`], because it only selects which files are compared.
pub(crate) fn family(path: &Path) -> String {
    let stem = rotation_stem(path);
    let name = stem.rsplit('/').next().unwrap_or(&stem);
    match middle_number(name) {
        Some((base, _, extension)) => format!("{base}{extension}"),
        None => name.to_owned(),
    }
}

/// `("a", ".1", ".log")` of `a.1.log`: where a rotation that keeps the extension puts its number or date.
fn middle_number(name: &str) -> Option<(&str, &str, &str)> {
    let (rest, extension) = name.split_at(name.rfind('.')?);
    let base = rest.trim_end_matches(|c: char| c.is_ascii_digit());
    let digits = rest.len() - base.len();
    let base = match base.strip_suffix('.') {
        Some(base) if digits > 0 => base,
        _ => base.strip_suffix('-').filter(|_| digits >= 8)?,
    };
    (!base.is_empty()).then(|| (base, rest.get(base.len()..).unwrap_or_default(), extension))
}

/// The log that a logging library has rolled over to `path`: `a.log` for `a-2026-01-31-2.log.gz` and `a-2.log.gz`.
///
/// Such a file is compared with that log only. Two files that differ in their dates or numbers are never copies.
pub(crate) fn rolled_from(path: &Path) -> Option<PathBuf> {
    let stem = rotation_stem(path);
    if let Some(log) = without_date(&stem) {
        return Some(log.into());
    }

    // Without compression, `a-2.log` is more likely the log of a second process.
    if !is_compressed(path) {
        return None;
    }
    let (rest, extension) = stem.rsplit_once('.').filter(|(_, extension)| !extension.contains('/'))?;
    let (base, number) = rest.rsplit_once(['-', '_'])?;
    let is_counter = !number.starts_with('0') && number.parse::<u16>().is_ok();
    is_counter.then(|| format!("{base}.{extension}").into())
}

/// Removes a date before the extension, and the time or counter that follows the date.
fn without_date(path: &str) -> Option<String> {
    const DATE_SHAPES: [&str; 4] = ["-0000-00-00", "-00-00-0000", "-00000000", "-0000-00"];
    let (rest, extension) = path.rsplit_once('.').filter(|(_, extension)| !extension.contains('/'))?;

    let start = rest.trim_end_matches(|c: char| c.is_ascii_digit() || "-_.:TZ".contains(c)).len();
    let shape = rest[start..].replace(|c: char| c.is_ascii_digit(), "0").replace(['_', '.'], "-");
    let base = &rest[..start + DATE_SHAPES.iter().find_map(|date| shape.find(date))?];
    Some(format!("{base}.{extension}"))
}

/// The [families](family) of the files that the file at `path` may be a copy of.
pub(crate) fn original_families(path: &Path) -> Vec<String> {
    [Some(path), rolled_from(path).as_deref()].into_iter().flatten().map(family).collect()
}

/// Whether the file at `path` may be a copy of the file that was read at `original`. Rotation creates copies by copying
/// a log before truncating it, or by compressing it after a rename. A copy has the longer name: `a.log.1` for `a.log`,
/// `a.log.2.gz` for `a.log.1`. A new file with the shorter name is never a copy, even if it starts with the same lines.
pub(crate) fn may_be_copy(path: &Path, original: &Path) -> bool {
    has_longer_name(path, original) && original_families(path).contains(&family(original))
}

/// Whether the file name of `path` is longer than that of `other`. `a.log.tmp` counts as `a.log`: it is the log itself.
pub(crate) fn has_longer_name(path: &Path, other: &Path) -> bool {
    let len = |path: &Path| path.file_name().map_or(0, |name| without_temporary(&name.to_string_lossy()).len());
    len(path) > len(other)
}

/// How many rotations back [`earlier_names`] goes.
const ROTATIONS: u32 = 5;

/// The names that a rotated file may have had before: uncompressed, with a lower number, the original name, or the
/// temporary one.
pub(crate) fn earlier_names(path: &Path) -> Vec<PathBuf> {
    let own = path.to_string_lossy();
    if own.ends_with(TEMPORARY) {
        return Vec::new();
    }
    let (plain, suffix) =
        match COMPRESSION_SUFFIXES.iter().find_map(|suffix| Some((own.strip_suffix(suffix)?, *suffix))) {
            Some(split) => split,
            None => (&*own, ""),
        };
    let (directory, name) = plain.split_at(plain.rfind('/').map_or(0, |slash| slash + 1));
    let mut names = vec![plain.to_owned(), rotation_stem(path), format!("{directory}{}", family(path))];
    let numbered = match (name.rsplit_once('.'), middle_number(name)) {
        (Some((base, number)), _) if number.parse::<u32>().is_ok() => Some((base, number, "")),
        (_, Some((base, number, extension))) => Some((base, number.trim_start_matches('.'), extension)),
        _ => None,
    };
    if let Some((base, number, extension)) = numbered
        && let Ok(number) = number.parse::<u32>()
    {
        for earlier in (number.saturating_sub(ROTATIONS)..number).rev() {
            names.push(format!("{directory}{base}.{earlier}{extension}"));
            names.push(format!("{directory}{base}.{earlier}{extension}{suffix}"));
        }
    }
    let first = format!("{directory}{}", family(path));
    if first != plain {
        names.push(first + TEMPORARY);
    }
    names.extend(rolled_from(path).map(|log| log.to_string_lossy().into_owned()));
    let mut seen = HashSet::from([own.into_owned()]);
    names.into_iter().filter(|name| seen.insert(name.clone())).map(PathBuf::from).collect()
}

/// The index of the task that reads the file. All files of a rotation go to one task, because only the task that read a
/// file recognizes it under its next name.
pub(crate) fn task_of(path: &Path, tasks: usize) -> usize {
    let stem = rotation_stem(path);
    let log = without_date(&stem).unwrap_or(stem);
    (hash(log.as_bytes()) % tasks.max(1) as u64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn files_of_a_rotation_share_their_stem() {
        let same = [
            "a.log",
            "a.log.1",
            "a.log.12",
            "a.log.2.gz",
            "a.log-20260131",
            "a.log-20260131.zst",
            "a.log.2026-01-31",
            "a.log.old",
            "a.log.tmp",
            "a.log-20260131-1700000000.gz",
        ];
        for name in same {
            assert_eq!(rotation_stem(&Path::new("/var/log").join(name)), "/var/log/a.log", "{name}");
        }
    }

    #[test]
    fn numbered_files_stay_apart() {
        let apart = ["part-00001", "part-00002", "part-00001.csv", "part-00002.csv.gz", "2026-01-31", "7"];
        let mut stems: Vec<_> = apart.iter().map(|name| rotation_stem(Path::new(name))).collect();
        stems.dedup();
        assert_eq!(stems.len(), apart.len(), "{stems:?}");
    }

    #[test]
    fn earlier_names_are_those_of_earlier_rotations() {
        let names = |name: &str| -> Vec<String> {
            earlier_names(Path::new(name)).iter().map(|name| name.display().to_string()).collect()
        };
        assert_eq!(names("/a.log"), Vec::<String>::new());
        assert_eq!(
            names("/a.log.2.gz"),
            ["/a.log.2", "/a.log", "/a.log.1", "/a.log.1.gz", "/a.log.0", "/a.log.0.gz", "/a.log.tmp"]
        );
        assert_eq!(names("/a.log-20260131.zst"), ["/a.log-20260131", "/a.log", "/a.log.tmp"]);
        assert_eq!(
            names("/a.2.log.gz"),
            ["/a.2.log", "/a.log", "/a.1.log", "/a.1.log.gz", "/a.0.log", "/a.0.log.gz", "/a.log.tmp"]
        );
        assert!(names("/a.log.4294967295").len() < 13);
    }

    #[test]
    fn a_copy_has_the_longer_name_of_the_same_rotation() {
        let may = |copy: &str, original: &str| may_be_copy(Path::new(copy), Path::new(original));
        for (copy, original) in [
            ("/l/a.log.1", "/l/a.log"),
            ("/l/a.log.2.gz", "/l/a.log.1"),
            ("/l/old/a.log.1", "/l/a.log"),
            ("/l/a.1.log", "/l/a.log"),
            ("/l/a.1.log.xz", "/l/a.1.log"),
            ("/l/a-20260131.log", "/l/a.log"),
            ("/l/a.log-20260131.gz", "/l/a.log-20260131"),
        ] {
            assert!(may(copy, original) && !may(original, copy), "{copy} of {original}");
        }
        for (copy, original) in
            [("/l/ab.log.1", "/l/a.log"), ("/l/part-00001.csv", "/l/part.csv"), ("/a.log", "/a.log")]
        {
            assert!(!may(copy, original), "{copy} of {original}");
        }
    }

    #[test]
    fn a_dated_file_belongs_to_the_log_that_it_was_rolled_from() {
        for (rolled, log) in [
            ("/l/app-2026-01-05-3.log.gz", "/l/app.log"),
            ("/l/app-01-05-2026-12.log.gz", "/l/app.log"),
            ("/l/app.2026-01-05.0.log8841250917.tmp", "/l/app.log"),
            ("/l/app-2026-01-05T10-11-12.123.log.gz", "/l/app.log"),
            ("/l/web-8080_20260105.json.zst", "/l/web-8080.json"),
        ] {
            assert!(may_be_copy(Path::new(rolled), Path::new(log)), "{rolled}");
            assert_eq!(task_of(Path::new(rolled), 1000), task_of(Path::new(log), 1000), "{rolled}");
        }

        assert!(!may_be_copy(Path::new("a-2026-01-05-10.log"), Path::new("a-2026-01-05-9.log")));
        assert!(!may_be_copy(Path::new("a-2.log"), Path::new("a.log")));
    }

    proptest! {
        #[test]
        fn every_name_has_one_task_and_a_stem(name in "\\PC{1,30}", tasks in 1usize..20) {
            let path = Path::new(&name);
            prop_assert!(task_of(path, tasks) < tasks);
            prop_assert!(!rotation_stem(path).is_empty());
            prop_assert_eq!(rotation_stem(Path::new(&rotation_stem(path))), rotation_stem(path));
        }
    }
}
