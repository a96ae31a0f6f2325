//! The tests once more on the newer versions of PostgreSQL, which `LEVADA_TEST_POSTGRES` chooses.

use crate::server::programs::CHOICE;
use std::process::Command;

/// The tests that `make test-full` also runs on the newest version.
const CHOSEN: [&str; 8] = [
    "capture::",
    "changes::values_are",
    "locked::a_row_of",
    "snapshot::a_snapshot_comes_first",
    "signals::signals_filter",
    "gaps::a_lost_slot",
    "round_trip::every_value",
    "sink::tables::a_table_is_followed",
];

/// Runs tests of this program on a newer version, in a process of their own.
fn run_on(version: &str, filters: &[&str]) {
    let this = std::env::current_exe().unwrap();
    let mut run = Command::new(this);
    run.args(filters).args(["--skip", "versions::", "--test-threads", "2"]).env(CHOICE, version);
    let done = run.output().unwrap();
    let reported = String::from_utf8_lossy(&done.stdout);
    assert!(done.status.success(), "{reported}{}", String::from_utf8_lossy(&done.stderr));
    assert!(!reported.contains("test result: ok. 0 passed"), "no test was run: {reported}");
}

#[levada_server_test::needs_server]
#[test]
fn the_newest_version_does_the_same() {
    run_on("19", &CHOSEN);
}

/// These builds of the server have no PostGIS.
const ALL: [&str; 3] = ["--skip", "postgis::", "--include-ignored"];

#[test]
#[ignore = "all tests once more"]
fn version_18_passes_all_tests() {
    run_on("18", &ALL);
}

#[test]
#[ignore = "all tests once more"]
fn version_19_passes_all_tests() {
    run_on("19", &ALL);
}
