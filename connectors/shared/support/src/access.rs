//! Explains why the node cannot use a path: which file or folder blocks it, for which user, and the command that fixes it.

use levada_connector_api::Action;
use rustix::{
    fs::{Access, StatVfsMountFlags, access, statvfs},
    io::Errno,
    process::geteuid,
};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Linux's own limit of symbolic links in one path.
const MAX_LINKS: usize = 40;
/// Docker and Podman create one of these files in each container.
const CONTAINER_MARKERS: [&str; 2] = ["/.dockerenv", "/run/.containerenv"];

/// What a connector does with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Includes listing a directory.
    Read,
    /// Includes creating the path.
    Write,
}

/// Why the node cannot use `path`, and the fix. `None` if neither a permission nor a read-only mount prevents it.
pub fn diagnose(path: &Path, need: Need) -> Option<String> {
    let path = std::path::absolute(path).ok()?;
    let (blocker, obstacle) = find_obstacle(&path, need)?;
    Some(explain(&path, &blocker, obstacle, &Process::current()))
}

/// The `error` of using `path`, with the diagnosis as its message if there is one.
pub fn explained(path: &Path, error: io::Error) -> io::Error {
    let kind = error.kind();
    let is_blocked = matches!(kind, io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem);
    // A rejection by the file policy has no system error code, and states its own reason.
    if !is_blocked || error.raw_os_error().is_none() {
        return error;
    }

    let diagnosis = diagnose(path, Need::Read).or_else(|| diagnose(path, Need::Write));
    diagnosis.map_or(error, |text| io::Error::new(kind, text))
}

/// The absolute path of a directory that the node cannot list, and the reason. `key` names the directory.
pub fn unusable_directory(key: &str, path: &Path) -> String {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let shown = absolute.display();
    match diagnose(path, Need::Read) {
        Some(cause) => format!("{shown}, which can't be read: {cause}"),
        None => format!("{shown}, which is not a directory: create it, or correct `{key}`"),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Obstacle {
    ReadOnly,
    /// The user may not do `action`, which the permissions `grant` allow.
    Denied {
        action: &'static str,
        grant: &'static str,
    },
}

/// The first file or folder on the way to the absolute `path` that blocks the node.
fn find_obstacle(path: &Path, need: Need) -> Option<(PathBuf, Obstacle)> {
    let (reached, is_whole) = reach(path)?;
    let is_denied = |mode| access(&reached, mode) == Err(Errno::ACCESS);
    let is_directory = reached.is_dir();
    let enter = if is_directory { Access::EXEC_OK } else { Access::empty() };

    let obstacle = match need {
        _ if !is_whole && is_denied(enter) => Obstacle::Denied { action: "enter", grant: "x" },
        Need::Read if is_whole && is_denied(Access::READ_OK | enter) => {
            Obstacle::Denied { action: "read", grant: if is_directory { "rx" } else { "r" } }
        }
        // The mount comes first, because no permission can be granted on it.
        Need::Write if is_read_only(&reached) => Obstacle::ReadOnly,
        Need::Write if is_denied(Access::WRITE_OK | enter) => {
            Obstacle::Denied { action: "write to", grant: if is_directory { "rwx" } else { "rw" } }
        }
        _ => return None,
    };
    Some((reached, obstacle))
}

/// The last file or folder on the way to `path` that the node sees, without links, and whether it is `path` itself.
fn reach(path: &Path) -> Option<(PathBuf, bool)> {
    let mut path = path.to_owned();
    for _ in 0..MAX_LINKS {
        let seen = path.ancestors().find(|ancestor| ancestor.symlink_metadata().is_ok())?;
        if let Ok(real) = seen.canonicalize() {
            return Some((real, seen == path));
        }

        // The obstacle lies on the way to this link's target.
        let target = seen.parent()?.join(seen.read_link().ok()?);
        path = target.components().chain(path.strip_prefix(seen).ok()?.components()).collect();
    }
    None
}

fn is_read_only(path: &Path) -> bool {
    statvfs(path).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY))
}

/// Who runs the node, and where.
struct Process {
    /// A name, or a number in a container, whose names the host does not know.
    user: String,
    runtime: Runtime,
}

#[derive(Debug, PartialEq, Eq)]
enum Runtime {
    Plain,
    /// A system service of systemd, with the name of its unit.
    Service(String),
    Container,
}

impl Process {
    fn current() -> Self {
        let uid = geteuid().as_raw().to_string();
        let has_marker = CONTAINER_MARKERS.iter().any(|marker| Path::new(marker).exists());
        if has_marker || std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() {
            return Self { user: uid, runtime: Runtime::Container };
        }

        let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        Self { user: whoami::username().unwrap_or(uid), runtime: runtime_of(&cgroups) }
    }
}

fn runtime_of(cgroups: &str) -> Runtime {
    let mut units = cgroups.lines().filter_map(|line| line.split_once(":/system.slice/")?.1.rsplit('/').next());
    let service = units.find(|unit| unit.strip_suffix(".service").is_some());
    service.map_or(Runtime::Plain, |unit| Runtime::Service(unit.to_owned()))
}

fn explain(path: &Path, blocker: &Path, obstacle: Obstacle, process: &Process) -> String {
    let Process { user, runtime } = process;
    let folder = blocker.to_string_lossy();
    let subject = if blocker == path { folder.to_string() } else { format!("{folder} (for {})", path.display()) };

    let Obstacle::Denied { action, grant } = obstacle else {
        let fix = match runtime {
            Runtime::Service(unit) => format!(
                "If the service's ProtectSystem causes that, run `{}`, add the line `ReadWritePaths=\"{folder}\"` under [Service], \
                 and restart the service. Otherwise mount it writable",
                sudo(&["systemctl", "edit", unit])
            ),
            Runtime::Container => "Mount a volume there, without `:ro` or `readOnly`".to_owned(),
            Runtime::Plain => "Mount it writable, or choose another path".to_owned(),
        };
        return format!("{subject} is on a file system that is read-only for the node's user {user}. {fix}");
    };

    let command = sudo(&["setfacl", "-m", &format!("u:{user}:{grant}"), &folder]);
    let place = match runtime {
        Runtime::Container => ". For a bind mount, run it on the host, with the host's path",
        Runtime::Plain | Runtime::Service(_) => "",
    };
    format!("permission denied: the node's user {user} may not {action} {subject}. To grant it, run `{command}`{place}")
}

fn sudo(words: &[&str]) -> Action {
    Action::Command(["sudo"].iter().chain(words).map(|word| (*word).to_owned()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    fn explained(obstacle: Obstacle, user: &str, runtime: Runtime) -> String {
        let process = Process { user: user.to_owned(), runtime };
        explain(Path::new("/etc/my data/out"), Path::new("/etc/my data"), obstacle, &process)
    }

    #[test]
    fn the_fix_depends_on_how_the_node_runs() {
        let closed = Obstacle::Denied { action: "enter", grant: "x" };
        assert_eq!(
            explained(closed, "levada", Runtime::Plain),
            "permission denied: the node's user levada may not enter /etc/my data (for /etc/my data/out). To grant it, run \
             `sudo setfacl -m u:levada:x '/etc/my data'`"
        );
        assert!(explained(closed, "10001", Runtime::Container).contains("on the host"));

        let service = explained(Obstacle::ReadOnly, "levada", runtime_of("0::/system.slice/levada.service\n"));
        assert!(service.contains("`sudo systemctl edit levada.service`"), "{service}");
        assert!(service.contains("ReadWritePaths=\"/etc/my data\""), "{service}");
        assert!(explained(Obstacle::ReadOnly, "10001", Runtime::Container).contains("`:ro`"));
    }

    #[test]
    fn a_terminal_is_not_a_service() {
        assert_eq!(runtime_of("0::/user.slice/user-1000.slice/user@1000.service/app.slice/a.scope\n"), Runtime::Plain);
        assert_eq!(runtime_of("0::/system.slice/docker-1.scope\n"), Runtime::Plain);
    }

    #[test]
    fn links_are_followed_and_a_missing_path_has_no_obstacle() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        fs::create_dir(root.join("home")).unwrap();
        symlink("home/missing", root.join("link")).unwrap();
        symlink("loop", root.join("loop")).unwrap();

        assert_eq!(reach(&root.join("link/in")), Some((root.join("home"), false)));
        assert_eq!(reach(&root.join("loop")), None);
        assert_eq!(diagnose(&root.join("link/in"), Need::Read), None);
        assert_eq!(diagnose(&root.join("home/new"), Need::Write), None);
    }
}
