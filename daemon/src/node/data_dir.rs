//! Creates and checks the data directory. Only the node's user may use it, because the log holds passwords (invariant 12).

use super::NodeError;
use levada_connector_api::Action;
use levada_env::{
    Disk,
    permissions::{create_private_dir, is_open_to_others},
};
use rustix::{
    fs::{Access, access, stat},
    io::Errno,
    process::geteuid,
};
use std::{
    io,
    path::{Path, PathBuf},
};

/// Creates the log directory and the data directory above it, each with mode 700 if it is new.
pub(super) fn create(log_dir: &Path) -> io::Result<()> {
    log_dir.parent().into_iter().chain([log_dir]).try_for_each(create_private_dir)
}

/// Fails while a restore is unfinished, because the node would create an empty cluster in its place.
pub(super) fn check_restore(log_dir: &Path) -> Result<(), NodeError> {
    let staging_dir = levada_broker::cluster::staging_dir(log_dir);
    if staging_dir.exists() {
        let path = staging_dir.display();
        return Err(NodeError::Environment(format!(
            "a restore is unfinished: run `levada restore` again, or delete {path}"
        )));
    }
    Ok(())
}

/// Fails if the log has files of another user that the node must write, as after a restore by root. The first write
/// would otherwise take the whole log offline, and be reported as a failed disk.
pub(super) fn check_owner(disk: &dyn Disk, data_dir: &Path, log_dir: &Path) -> Result<(), NodeError> {
    let active_segments = entries(disk, log_dir).into_iter().filter_map(|partition| {
        let segments = entries(disk, &partition)
            .into_iter()
            .filter(|file| file.extension().is_some_and(|extension| extension == "log"));
        segments.max()
    });
    let outer = if log_dir.exists() { log_dir } else { data_dir };
    let Some(path) = [outer.to_owned()].into_iter().chain(active_segments).find(|path| is_foreign(path)) else {
        return Ok(());
    };

    Err(NodeError::Environment(format!(
        "{} belongs to another user, and the node may not write to it. {}",
        absolute(&path),
        ownership_fix(data_dir)
    )))
}

/// A sentence with the command that gives the data directory to the node's user.
pub(super) fn ownership_fix(data_dir: &Path) -> String {
    let user = geteuid().as_raw().to_string();
    // The slash follows a link to another disk.
    let chown = ["sudo", "chown", "-R", &user, &format!("{}/", absolute(data_dir))].map(str::to_owned);

    format!("If the node should run as the user {user}, run: {}", Action::Command(chown.to_vec()))
}

fn absolute(path: &Path) -> String {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string()
}

fn entries(disk: &dyn Disk, directory: &Path) -> Vec<PathBuf> {
    disk.read_dir(directory).unwrap_or_default().into_iter().map(|entry| directory.join(entry.name)).collect()
}

fn is_foreign(path: &Path) -> bool {
    access(path, Access::WRITE_OK) == Err(Errno::ACCESS)
        && stat(path).is_ok_and(|status| status.st_uid != geteuid().as_raw())
}

/// Warns if other users can enter an existing log directory.
pub(super) fn warn_if_open(log_dir: &Path) {
    if is_open_to_others(log_dir) && log_dir.parent().is_some_and(is_open_to_others) {
        let path = log_dir.display();
        let chmod = Action::Command(vec!["chmod".to_owned(), "700".to_owned(), path.to_string()]);
        tracing::warn!("other users of this machine can read {path}, which holds records and passwords. Run: {chmod}");
    }
}
