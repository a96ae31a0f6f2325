//! Where PostgreSQL's programs are: the distribution's, and those of newer versions from `scripts/setup-test-tools.sh test`.

use super::other_user;
use std::{
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

/// Names the version: `18` or `19`. Without it, the tests use the distribution's.
pub(crate) const CHOICE: &str = "LEVADA_TEST_POSTGRES";

pub(crate) fn chosen_version() -> Option<u32> {
    std::env::var(CHOICE).ok().map(|version| version.parse().expect(CHOICE))
}

/// Where initdb and postgres are.
pub(crate) fn programs() -> PathBuf {
    chosen_version().map_or_else(installed, programs_of)
}

/// A client program, which may be older than its server.
pub(crate) fn client(name: &str) -> PathBuf {
    installed().join(name)
}

fn installed() -> PathBuf {
    let found = std::fs::read_dir("/usr/lib/postgresql").expect("PostgreSQL is installed");
    let mut versions: Vec<_> = found.flatten().map(|dir| dir.path()).collect();
    versions.sort();
    versions.pop().expect("PostgreSQL's programs are installed").join("bin")
}

/// The programs of a newer major version, where the server's user can reach them.
pub(crate) fn programs_of(version: u32) -> PathBuf {
    let home = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../target/test-tools/postgres-{version}"));
    let Ok(home) = home.canonicalize() else {
        panic!("PostgreSQL {version} is missing; run scripts/setup-test-tools.sh test");
    };

    let is_reachable = other_user().is_none() || home.ancestors().all(open_to_all);
    if is_reachable { home } else { copied(&home, version) }.join("bin")
}

fn open_to_all(directory: &Path) -> bool {
    directory.metadata().unwrap().permissions().mode() & 0o005 == 0o005
}

/// A copy beside other temporary files, made once.
fn copied(home: &Path, version: u32) -> PathBuf {
    let place = std::env::temp_dir().join(format!("levada-test-postgres-{version}"));
    if !place.exists() {
        let made = tempfile::tempdir_in(std::env::temp_dir()).unwrap();
        let copy = made.path().join("copy");
        assert!(Command::new("cp").arg("-r").arg(home).arg(&copy).status().unwrap().success());
        // Another run may have been quicker.
        let renamed = std::fs::rename(&copy, &place);
        assert!(renamed.is_ok() || place.exists(), "{renamed:?}");
    }
    place
}
