//! Finds and describes the plugins of `plugin.path` that are programs: directories with a manifest. Blocks.

use super::{
    Origin, Placement, PluginSettings,
    artifact::Artifact,
    bundle::Bundle,
    changes::Found,
    discovery::in_parallel,
    jars::is_program,
    manifest::{self, ManifestError},
    processes::Processes,
    revision::Revision,
    unavailable::Failed,
};
use levada_connector_api::{ConnectorError, PLUGIN_MANIFEST};
use levada_env::{Disk, disk::FileKind};
use levada_plugin_host::Deadline;
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

const MAX_MANIFEST_BYTES: u64 = 64 << 10;
/// Directory entries of one plugin, with its virtual environment (invariant 9).
const MAX_ENTRIES: usize = 500_000;
/// Directories that change although the plugin does not.
const VOLATILE: [&str; 2] = ["__pycache__", ".git"];

#[derive(Debug, thiserror::Error)]
enum ProgramError {
    #[error("it cannot be read: {0}")]
    Read(#[from] io::Error),
    #[error("its {PLUGIN_MANIFEST} is invalid: {0}")]
    Manifest(#[from] ManifestError),
    #[error("it has more than {MAX_ENTRIES} files")]
    TooLarge,
    #[error("{} links to a place that connectors could write; replace the link with a copy", .0.display())]
    Link(PathBuf),
    #[error("worker.plugin.placement=static runs no programs; remove the setting")]
    Disabled,
    #[error("{0}")]
    Start(#[from] ConnectorError),
}

#[derive(Clone)]
struct Scan {
    disk: Arc<dyn Disk>,
    settings: PluginSettings,
    processes: Arc<Processes>,
    previous: Vec<Arc<Bundle>>,
}

/// The programs in the order of `plugin.path`. Those of `previous` whose files are unchanged are not started again.
pub(super) fn scan(
    disk: &Arc<dyn Disk>,
    settings: &PluginSettings,
    processes: &Arc<Processes>,
    previous: &[Arc<Bundle>],
) -> Vec<Found> {
    let mut directories = Vec::new();
    for entry in &settings.path {
        if is_program(&**disk, entry) {
            directories.push(entry.clone());
            continue;
        }

        // The search for libraries reports an entry that cannot be read.
        let children = disk.read_dir(entry).unwrap_or_default().into_iter().map(|child| entry.join(child.name));
        directories.extend(children.filter(|child| is_program(&**disk, child)));
    }

    let scan = Scan {
        disk: Arc::clone(disk),
        settings: settings.clone(),
        processes: Arc::clone(processes),
        previous: previous.to_vec(),
    };
    in_parallel(directories, move |directory| scan.program(&directory))
}

impl Scan {
    fn program(&self, directory: &Path) -> Found {
        let scanned = self.revision(directory);
        let revision = scanned.as_ref().ok().copied();

        match scanned.and_then(|revision| self.describe(directory, revision)) {
            Ok(bundle) => Found::Bundle(bundle),
            Err(error) => {
                let origin = Origin::Program(directory.to_owned());
                Found::Failed(Failed { origin, revision, reason: error.to_string(), classes: Vec::new() })
            }
        }
    }

    fn describe(&self, directory: &Path, revision: Revision) -> Result<Arc<Bundle>, ProgramError> {
        if self.settings.placement == Placement::Static {
            return Err(ProgramError::Disabled);
        }

        let origin = Origin::Program(directory.to_owned());
        let is_unchanged = |old: &&Arc<Bundle>| old.artifact.origin == origin && old.artifact.revision == revision;
        if let Some(old) = self.previous.iter().find(is_unchanged) {
            return Ok(Arc::clone(old));
        }

        let text = self.disk.read_file(&directory.join(PLUGIN_MANIFEST), MAX_MANIFEST_BYTES)?;
        let has_file =
            |path: &Path| self.disk.metadata(&directory.join(path)).is_ok_and(|it| it.kind == FileKind::File);
        let program = manifest::parse(&String::from_utf8_lossy(&text), &std::path::absolute(directory)?, has_file)?;

        // An interpreter may import packages for as long as it may at a connector's start.
        let deadline = Deadline { key: "plugin.call.timeout.ms", time: self.settings.processes.call_timeout };
        let mut artifact = Artifact { program: Some(program), ..Artifact::new(origin, revision, &self.processes) };
        let host = artifact.spawn_for_scan(deadline)?;
        artifact.has_extensions = host.has_extensions();
        let description = host.describe()?;
        Ok(Arc::new(Bundle::described(artifact, &description)))
    }

    /// Covers each file, so that a reload also notices an upgraded package of the plugin's environment.
    fn revision(&self, root: &Path) -> Result<Revision, ProgramError> {
        let real_root = root.canonicalize()?;
        let mut protected = self.settings.path.iter().filter_map(|entry| entry.canonicalize().ok());
        if !protected.any(|entry| real_root.starts_with(entry)) {
            return Err(ProgramError::Link(root.to_owned()));
        }

        let mut files = Vec::new();
        let mut pending = vec![real_root.clone()];
        while let Some(directory) = pending.pop() {
            for entry in self.disk.read_dir(&directory)? {
                let path = directory.join(&entry.name);
                match entry.kind {
                    _ if VOLATILE.contains(&entry.name.as_str()) => {}
                    FileKind::Dir => pending.push(path),
                    FileKind::File => files.push(path),
                    // A virtual environment links to the system's interpreter.
                    FileKind::Other if directory.ends_with("bin") && entry.name.starts_with("py") => {}
                    FileKind::Other if leaves(&path, &real_root) => {
                        return Err(ProgramError::Link(path));
                    }
                    FileKind::Other => {}
                }
            }

            if files.len() + pending.len() > MAX_ENTRIES {
                return Err(ProgramError::TooLarge);
            }
        }
        Ok(Revision::of(&files)?)
    }
}

/// Whether `link` leads out of `root`. One that only names a sibling does not; the sibling is checked itself.
fn leaves(link: &Path, root: &Path) -> bool {
    let names_sibling = link.read_link().is_ok_and(|target| target.file_name() == Some(target.as_os_str()));
    !names_sibling && !link.canonicalize().is_ok_and(|real| real.starts_with(root))
}
