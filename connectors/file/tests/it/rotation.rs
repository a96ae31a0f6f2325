//! Rotation, truncation and replacement, while the source runs and while it is stopped. Most cases are rows of a table
//! of file operations and expected records.

use crate::{
    contents::gzip,
    world::{World, lines, texts},
};
use levada_connector_api::{Checkpoint, Reach, Severity, testkit::SourceRun};
use std::{fs, os::unix::fs::symlink, time::Duration};

/// A file operation, or an expectation.
enum Step {
    /// The file has this content now.
    Write(&'static str, Vec<u8>),
    Append(&'static str, &'static str),
    Rename(&'static str, &'static str),
    Copy(&'static str, &'static str),
    Remove(&'static str),
    /// The second is a symbolic link to the first now.
    Link(&'static str, &'static str),
    /// The next records, in this order.
    Comes(Vec<String>),
    /// The next records, in any order.
    ComeTogether(Vec<String>),
    /// No record comes.
    Nothing,
    Commit,
    /// Commits, stops, and starts again after what follows.
    Stop,
    /// There were this many warnings since the start, and one contains this text.
    Warned(usize, &'static str),
    /// The health is degraded, and the cause contains this text.
    Degraded(&'static str),
    /// The file was last changed long ago.
    Aged(&'static str),
    /// The committed position of a file.
    Position(&'static str, i64),
}

use Step::{
    Aged, Append, ComeTogether, Comes, Commit, Copy, Degraded, Link, Nothing, Position, Remove, Rename, Stop, Warned,
    Write,
};

/// Which class reads what.
#[derive(Clone, Copy)]
enum Over {
    /// Apache's class on one file.
    Stream(&'static str),
    /// Levada's class on a file or pattern.
    Files(&'static str),
}

use Over::{Files, Stream};

fn write(name: &'static str, content: impl AsRef<[u8]>) -> Step {
    Write(name, content.as_ref().to_vec())
}

fn comes(texts: &[&str]) -> Step {
    Comes(texts.iter().map(|text| (*text).to_owned()).collect())
}

/// Files and the source over them.
struct Player {
    world: World,
    over: Over,
    run: Option<SourceRun>,
}

impl Player {
    /// The source. It is started on first use, so it finds the files that exist by then.
    fn run(&mut self) -> &mut SourceRun {
        self.run.get_or_insert_with(|| match self.over {
            Stream(name) => self.world.stream(name, &[]),
            Files(pattern) => self.world.files(pattern, &[]),
        })
    }

    fn play(&mut self, number: usize, step: Step) {
        let world = &self.world;
        match step {
            Write(name, content) => world.write(name, content),
            Append(name, content) => world.append(name, content),
            Rename(from, to) => world.rename(from, to),
            Copy(from, to) => drop(fs::copy(world.path(from), world.path(to)).unwrap()),
            Remove(name) => fs::remove_file(world.path(name)).unwrap(),
            Link(to, name) => symlink(world.path(to), world.path(name)).unwrap(),
            Comes(texts) => assert_eq!(self.run().take_texts(texts.len()), texts, "step {number}"),
            ComeTogether(texts) => {
                let mut come = self.run().take_texts(texts.len());
                come.sort();
                assert_eq!(come, texts, "step {number}");
            }
            Nothing => self.run().expect_nothing(),
            Commit => self.run().commit().unwrap(),
            Stop => {
                self.run().commit().unwrap();
                self.run.take().into_iter().for_each(SourceRun::stop);
            }
            Warned(count, text) => {
                let warnings = self.run().context.warnings();
                let fits = warnings.len() == count && warnings.iter().any(|warning| warning.contains(text));
                assert!(fits, "step {number}: {count} warnings, one with {text:?}, of {warnings:?}");
            }
            Degraded(text) => {
                let problems = self.run().context.problems();
                let fits = problems.iter().any(|one| one.severity == Severity::Degraded && one.text.contains(text));
                assert!(fits, "step {number}: {problems:?}");
            }
            Aged(name) => fs::File::open(world.path(name)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap(),
            Position(name, position) => assert_eq!(world.position(name), Some(position), "step {number}"),
        }
    }
}

macro_rules! table {
    ($($case:ident: $over:expr => [$($step:expr),+ $(,)?];)+) => {$(
        #[test]
        fn $case() {
            let mut player = Player { world: World::new(), over: $over, run: None };
            vec![$($step),+].into_iter().enumerate().for_each(|(number, step)| player.play(number, step));
        }
    )+};
}

table! {
    rename_rotation_loses_and_doubles_nothing: Files("a.log") => [
        write("a.log", lines("old", 3)),
        Comes(texts("old", 3)),
        Rename("a.log", "a.log.1"),
        Append("a.log.1", "late-0\n"),
        write("a.log", lines("new", 2)),
        comes(&["late-0", "new-0", "new-1"]),
        Stop,
        Append("a.log", "more\n"),
        comes(&["more"]),
    ];
    a_renamed_file_is_followed_until_there_is_a_new_one: Stream("a.log") => [
        write("a.log", lines("old", 1)),
        Comes(texts("old", 1)),
        Rename("a.log", "elsewhere"),
        Nothing,
        Append("elsewhere", "late\n"),
        comes(&["late"]),
        write("a.log", "new\n"),
        comes(&["new"]),
    ];
    rotation_inside_a_pattern_continues_under_the_new_name: Files("a.log*") => [
        write("a.log", lines("one", 2)),
        Comes(texts("one", 2)),
        Rename("a.log", "a.log.1"),
        write("a.log", lines("two", 2)),
        Comes(texts("two", 2)),
        Rename("a.log.1", "a.log.2"),
        Rename("a.log", "a.log.1"),
        write("a.log", lines("three", 2)),
        Comes(texts("three", 2)),
        Nothing,
        Stop,
        Append("a.log.1", "late\n"),
        comes(&["late"]),
        Nothing,
    ];
    rotation_while_stopped_is_seen_in_the_pattern: Files("a.log*") => [
        write("a.log", lines("one", 2)),
        Comes(texts("one", 2)),
        Stop,
        Append("a.log", "late\n"),
        Rename("a.log", "a.log.1"),
        write("a.log", "two\n"),
        ComeTogether(vec!["late".to_owned(), "two".to_owned()]),
        Nothing,
    ];
    rotation_while_stopped_is_seen_beside_a_single_path_the_old_file_first: Stream("a.log") => [
        write("a.log", lines("one", 2)),
        Comes(texts("one", 2)),
        Stop,
        Append("a.log", "late\n"),
        Rename("a.log", "a.log.1"),
        write("a.log", "two\n"),
        comes(&["late", "two"]),
        Nothing,
    ];
    copytruncate_starts_again_and_does_not_resend_the_copy: Files("a.log*") => [
        write("a.log", lines("one", 3)),
        Comes(texts("one", 3)),
        Copy("a.log", "a.log.1"),
        write("a.log", ""),
        Nothing,
        Append("a.log", "two\n"),
        comes(&["two"]),
        Nothing,
        Warned(1, "truncated"),
    ];
    a_file_truncated_and_regrown_between_two_scans_is_read_from_its_start: Stream("a.log") => [
        write("a.log", "one\n"),
        comes(&["one"]),
        write("a.log", lines("two", 50)),
        Comes(texts("two", 50)),
    ];
    truncated_while_stopped: Stream("a.log") => [
        write("a.log", lines("one", 9)),
        Comes(texts("one", 9)),
        Stop,
        write("a.log", "short\n"),
        comes(&["short"]),
        Degraded("no readable copy"),
        Warned(1, "truncated"),
        Stop,
        write("a.log", lines("grown", 60)),
        Comes(texts("grown", 60)),
        Warned(1, "beginning"),
    ];
    the_rest_of_a_single_path_comes_from_its_rotated_copy: Stream("a.log") => [
        write("a.log", "one\n"),
        comes(&["one"]),
        // copytruncate while stopped.
        Stop,
        Append("a.log", "late-1\n"),
        Copy("a.log", "a.log.1"),
        write("a.log", "two\n"),
        comes(&["late-1", "two"]),
        // create and compress while stopped.
        Stop,
        Rename("a.log.1", "a.log.2"),
        Rename("a.log", "a.log.1"),
        write("a.log", "three\n"),
        write("a.log.1.gz", gzip(b"two\nlate-2\n")),
        Remove("a.log.1"),
        comes(&["late-2", "three"]),
        // copytruncate between two polls, as during a pause.
        Nothing,
        Rename("a.log.1.gz", "a.log.3.gz"),
        Append("a.log", "late-3\n"),
        Copy("a.log", "a.log.1"),
        write("a.log", "four\n"),
        comes(&["late-3", "four"]),
        Stop,
        Nothing,
    ];
    a_single_path_that_is_rotated_twice_while_stopped_reports_the_unread_file: Stream("a.log") => [
        write("a.log", "one\n"),
        comes(&["one"]),
        Stop,
        write("a.log.2", "one\nlate\n"),
        Aged("a.log.2"),
        write("a.log.1", "two\n"),
        write("a.log", "three\n"),
        comes(&["late", "three"]),
        Degraded("a.log.1 was not read"),
    ];
    a_single_path_that_is_rotated_twice_between_polls_reports_the_unread_file: Stream("a.log") => [
        write("a.log", "one\n"),
        comes(&["one"]),
        Rename("a.log", "a.log.2"),
        Aged("a.log.2"),
        write("a.log.1", "two\n"),
        write("a.log", "three\n"),
        comes(&["three"]),
        Degraded("a.log.1 was not read"),
    ];
    renamecopy_doubles_nothing_when_the_temporary_name_is_seen: Files("*.log*") => [
        write("a.log", lines("one", 3)),
        Comes(texts("one", 3)),
        Rename("a.log", "a.log.tmp"),
        write("a.log", "two\n"),
        comes(&["two"]),
        Copy("a.log.tmp", "a.log.1"),
        Nothing,
        Remove("a.log.tmp"),
        Nothing,
        Stop,
        Nothing,
    ];
    renamecopy_doubles_nothing_when_it_ends_during_a_stop: Files("*.log*") => [
        write("a.log", lines("one", 3)),
        Comes(texts("one", 3)),
        Rename("a.log", "a.log.tmp"),
        write("a.log", "two\n"),
        comes(&["two"]),
        Stop,
        Append("a.log.tmp", "late\n"),
        Copy("a.log.tmp", "a.log.1"),
        Remove("a.log.tmp"),
        comes(&["late"]),
        Nothing,
    ];
    deleted_and_created_again: Files("a.log") => [
        write("a.log", "one\nhalf"),
        comes(&["one"]),
        Remove("a.log"),
        // The last line of a deleted or replaced file is emitted even without a terminator.
        comes(&["half"]),
        Nothing,
        Warned(1, "does not exist"),
        // The same first line, and often the same inode.
        write("a.log", "one\ntwo\n"),
        comes(&["one", "two"]),
        Commit,
        Position("a.log", 8),
    ];
    a_file_replaced_by_rename_is_read_from_its_start: Stream("a.txt") => [
        write("a.txt", "one\n"),
        comes(&["one"]),
        write("temporary", "one\nagain\n"),
        Rename("temporary", "a.txt"),
        comes(&["one", "again"]),
    ];
    a_switched_symlink_is_a_rotation: Files("current") => [
        write("2026-01-01", lines("first", 2)),
        write("2026-01-02", lines("second", 2)),
        Link("2026-01-01", "current"),
        Comes(texts("first", 2)),
        Remove("current"),
        Link("2026-01-02", "current"),
        Comes(texts("second", 2)),
    ];
    rotated_and_compressed_files_are_not_resent: Files("a.log*") => [
        write("a.log", lines("one", 500)),
        Comes(texts("one", 500)),
        Commit,
        Rename("a.log", "a.log.1"),
        write("a.log", "two\n"),
        comes(&["two"]),
        Commit,
        write("a.log.2.gz", gzip(lines("one", 500).as_bytes())),
        Nothing,
        Stop,
        write("a.log.3.zst", zstd::encode_all(lines("one", 500).as_bytes(), 1).unwrap()),
        Nothing,
        Commit,
    ];
}

#[test]
fn a_file_rewritten_at_the_same_size_is_read_again() {
    let world = World::new();
    world.write("a.log", "one\n");
    let mut run = world.stream("a.log", &[]);
    run.take(1).unwrap();
    // The time of the last change has the granularity of a kernel tick: write until it moves.
    let modified = || fs::metadata(world.path("a.log")).unwrap().modified().unwrap();
    let before = modified();
    while modified() == before {
        world.write("a.log", "two\n");
    }
    assert_eq!(run.take_texts(1), ["two"]);
}

#[test]
fn a_file_compressed_before_its_turn_is_read_once() {
    let world = World::new();
    world.write("a.log", lines("new", 9));
    world.write("a.log.1", lines("old", 9));
    let mut run = world.files("a.log*", &[("batch.size", "2")]);
    let mut come = run.take_texts(2);
    world.write("a.log.1.gz", gzip(lines("old", 9).as_bytes()));
    fs::remove_file(world.path("a.log.1")).unwrap();
    come.extend(run.take_texts(16));
    run.expect_nothing();
    come.sort();
    assert_eq!(come, [texts("new", 9), texts("old", 9)].concat());
}

#[test]
fn offsets_of_a_path_wait_for_its_own_lines_and_after_a_rename_for_all() {
    let world = World::new();
    world.write("a.log", "a\n");
    world.write("b.log", "b\n");
    let mut run = world.files("*.log*", &[]);
    let reaches = |run: &mut SourceRun, records: usize| {
        run.take(records).unwrap();
        let reach = |checkpoint: &Checkpoint| {
            let path = checkpoint.partition["filename"].as_str().unwrap();
            (path.rsplit('/').next().unwrap().to_owned(), checkpoint.reach)
        };
        let found: Vec<_> = run.pending.iter().map(reach).collect();
        run.commit().unwrap();
        found
    };
    let (own, all) = (|path: &str| (path.to_owned(), Reach::Partition), |path: &str| (path.to_owned(), Reach::All));
    assert_eq!(reaches(&mut run, 2), [own("a.log"), own("b.log")]);
    // The file's offset moves to its new path. That is valid only once the records read under the old path are
    // acknowledged, and the old path must keep its offset until then.
    world.rename("a.log", "a.log.1");
    world.write("a.log", "new\n");
    assert_eq!(reaches(&mut run, 1), [all("a.log.1"), all("a.log")]);
    world.append("a.log", "more\n");
    assert_eq!(reaches(&mut run, 1), [own("a.log")]);
}

#[test]
fn a_stop_inside_a_compressed_sibling_loses_and_duplicates_nothing() {
    let world = World::new();
    world.write("a.log", lines("old", 300));
    let read = |count| {
        let mut run = world.stream("a.log", &[("batch.size", "100")]);
        let come = run.take_texts(count);
        assert_eq!(run.context.problems(), []);
        run.commit().unwrap();
        run.stop();
        come
    };
    let mut come = read(300);
    world.write("a.log.1.gz", gzip(lines("old", 600).as_bytes()));
    world.write("a.log", lines("new", 1));
    come.extend([100, 200, 1].into_iter().flat_map(read));
    assert_eq!(come, [texts("old", 600), texts("new", 1)].concat());
}

#[test]
fn a_running_task_reports_a_missed_rotation_despite_compression_and_truncation() {
    // The rotated files are listed by their modification times. The task has read "one".
    let cases = [
        ([("a.log.2.gz", "one\n"), ("a.log.1.gz", "two\n")], Some("a.log.1.gz was not read")),
        ([("a.log.2.gz", "one\n"), ("a.log.1", "two\n")], Some("a.log.1 was not read")),
        ([("a.log.2.gz", "zero\n"), ("a.log.1.gz", "one\n")], None),
        ([("a.log.1", "one\n"), ("a.log.2.gz", "zero\n")], None),
    ];

    for is_truncated in [false, true] {
        for (rotated, expected) in cases {
            let world = World::new();
            world.write("a.log", "one\n");
            let mut run = world.stream("a.log", &[]);
            assert_eq!(run.take_texts(1), ["one"]);

            let mut modified = fs::metadata(world.path("a.log")).unwrap().modified().unwrap();
            for (name, text) in rotated {
                world.write(name, if name.contains(".gz") { gzip(text.as_bytes()) } else { text.into() });
                fs::File::open(world.path(name)).unwrap().set_modified(modified).unwrap();
                modified += Duration::from_secs(1);
            }
            if !is_truncated {
                fs::remove_file(world.path("a.log")).unwrap();
            }
            world.write("a.log", "three\n");
            assert_eq!(run.take_texts(1), ["three"]);

            let problems = run.context.problems();
            assert_eq!(problems.len(), usize::from(expected.is_some()), "{rotated:?}, {is_truncated}: {problems:?}");
            assert!(expected.is_none_or(|text| problems[0].text.contains(text)), "{problems:?}");
        }
    }
}
