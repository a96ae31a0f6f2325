//! Finds the JVM and Levada's Java host. Only the worker's settings decide what is executed.

use super::revision::Revision;
use levada_env::{Disk, disk::FileKind, process};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

const HOST_JAR: &str = "levada-java-host.jar";
/// The default locations of the host, relative to the binary's directory.
const HOST_DIRECTORIES: [&str; 3] = ["java-host", "../share/levada/java-host", "../java-host"];

/// The worker's `plugin.java.*`.
#[derive(Clone, Debug, Default)]
pub struct JavaSettings {
    /// `plugin.java.command`.
    pub command: Option<PathBuf>,
    /// `plugin.java.host`.
    pub host: Option<PathBuf>,
    /// `plugin.java.options`.
    pub options: Vec<String>,
    /// `plugin.java.scan.timeout.ms`.
    pub scan_timeout: Duration,
}

/// Why jars cannot run on this node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum JavaMissing {
    #[error(
        "no JVM was found: install Java 17 or later (on Debian: apt install default-jre-headless), or set worker.plugin.java.command"
    )]
    Jvm,
    #[error("worker.plugin.java.command={} was not found: install Java 17 or later, or correct the setting", .0.display())]
    Command(PathBuf),
    #[error(
        "Levada's Java host ({HOST_JAR}) was not found in {}: install it from Levada's package or build it with `make java-host`, and set \
         worker.plugin.java.host to its directory",
        .0.display()
    )]
    Host(PathBuf),
}

/// A JVM with the host.
#[derive(Clone, Debug)]
pub(super) struct Java {
    pub(super) command: PathBuf,
    pub(super) host_jar: PathBuf,
    pub(super) options: Vec<String>,
    /// The revision of the JVM, the host and its libraries. Another revision may find other classes in the same jars.
    pub(super) revision: Revision,
}

impl Java {
    /// `program` is the daemon's binary.
    pub(super) fn find(disk: &dyn Disk, settings: &JavaSettings, program: &Path) -> Result<Self, JavaMissing> {
        let is_file = |path: &PathBuf| disk.metadata(path).is_ok_and(|metadata| metadata.kind == FileKind::File);
        let search_path = process::variable("PATH").unwrap_or_default();
        let in_path = |name: &Path| {
            search_path.split(':').filter(|it| !it.is_empty()).map(|it| Path::new(it).join(name)).find(is_file)
        };
        let command = match &settings.command {
            Some(given) if given.components().count() == 1 => in_path(given).ok_or(JavaMissing::Command(given.clone())),
            Some(given) => Some(given.clone()).filter(is_file).ok_or(JavaMissing::Command(given.clone())),
            None => {
                let of_home = process::variable("JAVA_HOME").map(|home| Path::new(&home).join("bin/java"));
                of_home.filter(is_file).or_else(|| in_path(Path::new("java"))).ok_or(JavaMissing::Jvm)
            }
        }?;
        let directories = host_directories(settings, program);
        let host_jar = directories.iter().map(|directory| directory.join(HOST_JAR)).find(is_file);
        let missing = || JavaMissing::Host(directories.first().cloned().unwrap_or_default());
        let host_jar = host_jar.ok_or_else(missing)?;
        let files = [command.clone(), host_jar.clone()];
        let libraries = host_jar.with_file_name("lib");
        let libraries = disk.read_dir(&libraries).unwrap_or_default().into_iter().map(|jar| libraries.join(jar.name));
        let revision = Revision::of(&files.into_iter().chain(libraries).collect::<Vec<_>>()).map_err(|_| missing())?;
        Ok(Self { command, host_jar, options: settings.options.clone(), revision: revision.with(&settings.options) })
    }
}

/// The directories that are searched for the host.
fn host_directories(settings: &JavaSettings, program: &Path) -> Vec<PathBuf> {
    match &settings.host {
        Some(given) => vec![given.clone()],
        None => HOST_DIRECTORIES.iter().map(|directory| program.with_file_name(directory)).collect(),
    }
}

/// The files from which the node may load the host. They need not exist.
pub fn host_files(settings: &JavaSettings, program: &Path) -> Vec<PathBuf> {
    let of_directory = |directory: PathBuf| [directory.join(HOST_JAR), directory.join("lib")];
    host_directories(settings, program).into_iter().flat_map(of_directory).collect()
}

/// The heap of a JVM that must stay within `memory_bytes`. Classes, compiled code, stacks and direct buffers need the rest.
pub(super) fn heap_bytes(memory_bytes: u64) -> u64 {
    (memory_bytes / 2).max(memory_bytes.saturating_sub(1 << 30))
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_env::RealDisk;
    use std::fs;

    #[test]
    fn the_host_is_found_near_the_binary_and_what_is_missing_is_named() {
        let home = tempfile::tempdir().unwrap();
        let at = |name: &str| home.path().join(name);
        let settings = JavaSettings { command: Some(at("java")), ..JavaSettings::default() };
        let find = || Java::find(&RealDisk::new(), &settings, &at("bin/levada"));
        assert_eq!(find().unwrap_err(), JavaMissing::Command(at("java")));
        fs::write(at("java"), "").unwrap();
        assert!(find().unwrap_err().to_string().contains("make java-host"));
        for directory in ["bin", "share/levada/java-host"] {
            fs::create_dir_all(at(directory)).unwrap();
        }
        fs::write(at("share/levada/java-host").join(HOST_JAR), "").unwrap();
        assert_eq!(find().unwrap().host_jar, at("bin/../share/levada/java-host").join(HOST_JAR));
    }

    #[test]
    fn the_heap_leaves_memory_for_the_rest_of_the_jvm() {
        assert_eq!([512 << 20, 1 << 30, 8 << 30].map(|bytes| heap_bytes(bytes) >> 20), [256, 512, 7168]);
    }
}
