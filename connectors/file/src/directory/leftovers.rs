//! Removes the incomplete files that a crash has left behind.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

/// Where locks prove nothing, a file counts as abandoned once it has not been written to for this long.
const ABANDONED_AGE: Duration = Duration::from_secs(7 * 24 * 3600);

/// Removes the files in the directory `parts` that no task is writing, and returns them.
pub(super) fn remove(parts: &Path) -> Vec<PathBuf> {
    remove_with(parts, |file| file.try_lock().is_ok())
}

fn remove_with(parts: &Path, try_lock: impl Fn(&File) -> bool) -> Vec<PathBuf> {
    let mut removed = Vec::new();
    for path in fs::read_dir(parts).into_iter().flatten().flatten().map(|entry| entry.path()) {
        let Ok(file) = open(&path) else { continue };
        if !try_lock(&file) {
            continue;
        }

        // Some file systems grant a lock to everyone, as Docker Desktop's bind mounts do.
        let is_exclusive = open(&path).is_ok_and(|second| !try_lock(&second));
        let modified = file.metadata().and_then(|metadata| metadata.modified());
        let is_old = modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age >= ABANDONED_AGE));

        if (is_exclusive || is_old) && fs::remove_file(&path).is_ok() {
            removed.push(path);
        }
    }
    removed
}

/// NFS locks only a file that is open for writing. Another user's file may be open only for reading.
fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(path).or_else(|_| File::open(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::SystemTime;

    #[test]
    fn a_lock_proves_a_leftover_only_if_it_is_exclusive() {
        let parts = tempfile::tempdir().unwrap();
        let names = ["old", "recent", "open"];
        let [old, _, open] = names.map(|name| File::create(parts.path().join(name)).unwrap());
        let existing = || names.map(|name| parts.path().join(name).exists());
        old.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        open.lock().unwrap();

        remove_with(parts.path(), |_| true);
        assert_eq!(existing(), [false, true, true]);

        let as_on_nfs = |file: &File| file.set_len(0).is_ok() && file.try_lock().is_ok();
        remove_with(parts.path(), as_on_nfs);
        assert_eq!(existing(), [false, false, true]);
    }
}
