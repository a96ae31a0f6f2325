//! Failures, and how they are reported.

use crate::world::World;
use levada_connector_api::{ConnectorError, ErrorKind, Severity, testkit::SourceRun};
use levada_connector_file::{FileSource, FileStreamSource};
use std::{env, fs, os::unix::fs::PermissionsExt, process::Command};

fn first_error(mut run: SourceRun) -> ConnectorError {
    run.take_error()
}

#[test]
fn a_directory_is_reported_with_the_fix() {
    let world = World::new();
    fs::create_dir(world.path("logs")).unwrap();
    for run in [world.stream("logs", &[]), world.files("logs", &[])] {
        let error = first_error(run);
        assert_eq!(error.kind, ErrorKind::Config);
        assert!(error.message.contains(&world.text("logs")), "{error}");
        assert!(error.message.contains("is a directory") && error.message.contains("*.log"), "{error}");
    }
}

#[test]
fn missing_files_are_reported_in_the_health() {
    let world = World::new();
    for (run, severity, text) in [
        (world.stream("typo.log", &[]), Severity::Stalled, "does not exist"),
        (world.files("typo.log", &[]), Severity::Stalled, "does not exist"),
        (world.files("none/*.log", &[]), Severity::Stalled, "is not a directory"),
        (world.files("*.log", &[]), Severity::Note, "no file in"),
    ] {
        let mut run = run;
        run.poll_until(|run| !run.context.problems().is_empty());
        let problems = run.context.problems();
        assert!(problems[0].severity == severity && problems[0].text.contains(text), "{problems:?}");
    }
    let mut run = world.stream("late.log", &[]);
    run.poll_until(|run| !run.context.problems().is_empty());
    world.write("late.log", "here\n");
    run.poll_until(|run| run.context.problems().is_empty());
}

#[test]
fn a_pipe_is_rejected_without_hanging() {
    let error = first_error(World::new().stream("../../../../../../../../dev/null", &[]));
    assert!(error.message.contains("pipe or a device"), "{error}");
}

/// Runs a test in a process that lacks the capabilities with which root ignores a file's permissions.
fn run_without_reading_every_file(test: &str) {
    const IS_CHILD: &str = "LEVADA_TEST_WITHOUT_CAPABILITIES";
    assert!(env::var_os(IS_CHILD).is_none(), "the file system ignores permissions");

    let output = Command::new("setpriv")
        .args(["--inh-caps=-all", "--bounding-set=-dac_override,-dac_read_search"])
        .arg(env::current_exe().unwrap())
        .args(["--exact", test])
        .env(IS_CHILD, "1")
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
}

#[test]
fn an_unreadable_file_fails_the_task_until_it_is_readable() {
    let world = World::new();
    world.write("secret.log", "line\n");
    fs::set_permissions(world.path("secret.log"), fs::Permissions::from_mode(0o000)).unwrap();
    if fs::read(world.path("secret.log")).is_ok() {
        return run_without_reading_every_file("errors::an_unreadable_file_fails_the_task_until_it_is_readable");
    }

    let mut run = world.stream("secret.log", &[]);
    let error = run.take_error();
    assert_eq!(error.kind, ErrorKind::Retriable);
    assert!(error.message.contains("`file`") && error.message.contains("permission denied"), "{error}");
    fs::set_permissions(world.path("secret.log"), fs::Permissions::from_mode(0o600)).unwrap();
    assert_eq!(run.take_texts(1), ["line"]);
}

#[test]
fn corrupt_compressed_data_is_reported_and_other_files_continue() {
    let world = World::new();
    world.write("bad.gz", b"\x1f\x8b\x08\x00 this is no deflate stream at all, whatever it claims");
    world.write("good.log", "line\n");
    let mut run = world.files("*", &[]);
    assert_eq!(run.take_texts(1), ["line"]);
    run.poll_until(|run| run.context.warnings().iter().any(|text| text.contains("bad.gz")));
    let error = first_error(world.files("bad.gz", &[]));
    assert!(error.message.contains("bad.gz"), "{error}");
}

#[test]
fn too_many_files_are_an_error_with_the_fix() {
    let world = World::new();
    for n in 0..5 {
        world.write(&format!("{n}.log"), "");
    }
    let error = first_error(world.files("*.log", &[("max.files", "4")]));
    assert!(error.message.contains("max.files"), "{error}");
}

#[test]
fn reports_all_invalid_keys_at_once() {
    let world = World::new();
    let broken = [("topic", ""), ("encoding", "klingon"), ("max.line.bytes", "0"), ("batch.size", "many")];
    let error = world.try_run(&mut FileSource::default(), "path", "[", &broken).err().unwrap();
    assert_eq!(error.kind, ErrorKind::Config);
    for key in ["path", "topic", "encoding", "max.line.bytes", "batch.size"] {
        assert!(error.message.contains(&format!("configuration {key}:")), "{key} in {error}");
    }
    let lonely = [("exclude", "*.gz")];
    let error = world.try_run(&mut FileSource::default(), "path", "a", &lonely).err().unwrap();
    assert!(error.message.contains("exclude"), "{error}");
    let none = world.try_run(&mut FileStreamSource::default(), "file", "a", &[("batch.size", "abc")]).err().unwrap();
    assert_eq!(none.message, "Invalid value abc for configuration batch.size: Not a number of type INT");
}
