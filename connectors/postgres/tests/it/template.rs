//! The data directory of a new server with its database `d`. It is created once for each version and copied for each
//! test, because initdb takes longer than most tests.
//!
//! All copies share one system identifier. A test that must distinguish two servers creates a new directory with
//! [`make`].

use super::{command, other_user};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Mutex,
};

const OPTIONS: [&str; 8] = ["-U", "postgres", "--no-sync", "-E", "UTF8", "--locale=C.UTF-8", "-A", "trust"];

/// The statements that prepare a template. Unused databases are dropped, because every test would copy their files. A
/// test that creates another database uses `TEMPLATE postgres`.
const STATEMENTS: [&str; 6] = [
    "CREATE DATABASE d STRATEGY = file_copy",
    "UPDATE pg_database SET datistemplate = false",
    "DROP DATABASE template0",
    "DROP DATABASE template1",
    "VACUUM",
    // The WAL continues in a file that is almost all zeros, which `copy` skips.
    "SELECT pg_switch_wal()",
];

/// Creates a data directory with initdb, owned by the server's user.
pub(super) fn make(programs: &Path, data: &Path) {
    let made = command(programs, "initdb").arg("-D").arg(data).args(OPTIONS).stdout(Stdio::null()).output().unwrap();
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    let mut alone = command(programs, "postgres");
    alone.args(["--single", "-j", "-F", "-D"]).arg(data).args([
        "-c",
        "exit_on_error=on",
        "-c",
        "wal_recycle=off",
        "postgres",
    ]);
    alone.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut alone = alone.spawn().unwrap();
    alone.stdin.take().unwrap().write_all((STATEMENTS.join(";\n\n") + ";\n\n").as_bytes()).unwrap();
    let done = alone.wait_with_output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}

/// Copies the version's template, and creates that first if necessary.
pub(super) fn copy_to(programs: &Path, data: &Path) {
    let wanted = cached_key(programs);
    let place = directory();
    fs::create_dir_all(&place).unwrap();
    let place = place.join(format!("postgres-template-{}", version(&wanted)));
    // Other tests and other runs of them share it.
    let lock = File::create(place.with_extension("lock")).unwrap();
    loop {
        lock.lock_shared().unwrap();
        if is_created(&place, &wanted) {
            copy(&place.join("data"), data);
            return;
        }
        lock.unlock().unwrap();
        lock.lock().unwrap();
        if !is_created(&place, &wanted) {
            recreate_slot(programs, &place, &wanted);
        }
        lock.unlock().unwrap();
    }
}

/// Asks each program for its version only once.
fn cached_key(programs: &Path) -> String {
    static KEYS: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());
    KEYS.lock().unwrap().entry(programs.to_owned()).or_insert_with(|| key(programs)).clone()
}

/// Everything else that distinguishes one template from another, as a string.
fn key(programs: &Path) -> String {
    let reported = Command::new(programs.join("postgres")).arg("--version").output().unwrap();
    let reported = String::from_utf8(reported.stdout).unwrap();
    format!("{}\n{:?}\n{OPTIONS:?}\n{STATEMENTS:?}\n", reported.trim_end(), other_user())
}

/// The major version, of `postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)`.
fn version(key: &str) -> &str {
    let number = key.split(' ').nth(2).expect("a version");
    number.split(|c: char| !c.is_ascii_digit()).next().expect("its first number")
}

/// `target/test-tools` of the workspace, whichever of its crates this is compiled into.
fn directory() -> PathBuf {
    let mut above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    above.find(|path| path.join("Cargo.lock").exists()).expect("the workspace").join("target/test-tools")
}

fn is_created(place: &Path, wanted: &str) -> bool {
    fs::read_to_string(place.join("key")).is_ok_and(|key| key == wanted)
}

/// Creates the template where the server's user can write, and moves it into place when it is complete.
fn recreate_slot(programs: &Path, place: &Path, key: &str) {
    let home = super::home();
    make(programs, &home.path().join("data"));
    let part = tempfile::tempdir_in(place.parent().unwrap()).unwrap();
    copy(&home.path().join("data"), &part.path().join("data"));
    fs::write(part.path().join("key"), key).unwrap();
    if place.exists() {
        fs::remove_dir_all(place).unwrap();
    }
    fs::rename(part.keep(), place).unwrap();
}

/// Also copies owners and modes, which the server checks. Zeros become holes.
pub(super) fn copy(from: &Path, to: &Path) {
    let done = Command::new("cp").args(["-a", "--sparse=always"]).arg(from).arg(to).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}
