//! Finds out which classes the Java plugins have. That runs their code, so each location gets a JVM of its own, with limits
//! (invariant 9). Blocks.

use super::{
    Origin, Placement, PluginSettings, SkippedFile,
    artifact::Artifact,
    bundle::Bundle,
    changes::Found,
    discovery::in_parallel,
    jar_cache::JarCache,
    jars::{self, Location},
    java::Java,
    processes::Processes,
    unavailable::Failed,
};
use levada_env::Disk;
use levada_plugin_host::Deadline;
use std::{path::Path, sync::Arc};

/// The result of a scan.
#[derive(Default)]
pub(super) struct JarScan {
    /// Locations in the order of `plugin.path`.
    pub(super) found: Vec<Found>,
    /// Problems that affect a whole entry of `plugin.path`.
    pub(super) notes: Vec<SkippedFile>,
    /// The descriptions of the present locations.
    pub(super) cache: JarCache,
}

/// Scans the locations that are not in `cache`. `previous` are the bundles in use.
pub(super) fn scan(
    disk: &dyn Disk,
    settings: &PluginSettings,
    processes: &Arc<Processes>,
    cache: JarCache,
    previous: &[Arc<Bundle>],
) -> JarScan {
    let (locations, unreadable) = jars::locations(disk, &settings.path);
    let mut scan = JarScan { notes: jars::tar_archives(disk, &settings.path), ..JarScan::default() };
    scan.found.extend(unreadable.into_iter().map(|it| Found::Failed(Failed::java(it.path, None, it.reason))));
    if locations.is_empty() {
        return scan;
    }
    let java = match Java::find(disk, &settings.java, &settings.program) {
        _ if settings.placement == Placement::Static => {
            return scan.skip(
                settings,
                &locations,
                previous,
                "worker.plugin.placement=static runs no plugins; remove it",
            );
        }
        Ok(java) => Arc::new(java),
        Err(missing) => {
            let reason = format!("{missing}; then run `levada plugins reload`");
            return scan.skip(settings, &locations, previous, &reason);
        }
    };
    let (processes, cache, time) = (Arc::clone(processes), Arc::new(cache), settings.java.scan_timeout);
    let describe = move |Location { path, class_path, revision }| {
        let key = java.revision.with((revision, env!("CARGO_PKG_VERSION")));
        let jvm = Some((Arc::clone(&java), class_path));
        let artifact = Artifact { jvm, ..Artifact::new(Origin::Jar(path.clone()), revision, &processes) };
        let description = cache.0.get(&key).cloned().map_or_else(
            || {
                tracing::info!(path = %path.display(), "scanning a Java plugin");
                artifact.spawn_for_scan(Deadline { key: "plugin.java.scan.timeout.ms", time })?.describe()
            },
            Ok,
        );
        match description {
            Ok(description) => {
                (Found::Bundle(Arc::new(Bundle::described(artifact, &description))), Some((key, description)))
            }
            Err(error) => (Found::Failed(Failed::java(path, Some(revision), scan_failure(&error.to_string()))), None),
        }
    };
    let (found, described): (Vec<_>, Vec<_>) = in_parallel(locations.clone(), describe).into_iter().unzip();
    scan.notes.extend(settings.path.iter().filter_map(|entry| own_directory_note(entry, &locations, &found)));
    scan.found.extend(found);
    scan.cache = JarCache(described.into_iter().flatten().collect());
    scan
}

impl JarScan {
    /// Skips the jars of `plugin.path`, and keeps the bundles that are in use. Adds one note for each entry of
    /// `plugin.path`, not one for each jar.
    fn skip(
        mut self,
        settings: &PluginSettings,
        locations: &[Location],
        previous: &[Arc<Bundle>],
        reason: &str,
    ) -> Self {
        for entry in &settings.path {
            if locations.iter().any(|location| location.path.starts_with(entry)) {
                let reason = format!("its Java plugins are not available: {reason}");
                self.notes.push(SkippedFile { path: entry.clone(), reason });
            }
        }
        for Location { path, revision, .. } in locations {
            if previous.iter().any(|bundle| bundle.path() == path) {
                self.found.push(Found::Failed(Failed::java(path.clone(), Some(*revision), reason.to_owned())));
            }
        }
        self
    }
}

fn scan_failure(error: &str) -> String {
    if error.contains("UnsupportedClassVersionError") {
        return "the JVM is too old for Levada's Java host: install Java 17 or later, or set worker.plugin.java.command".to_owned();
    }
    format!("its scan failed: {error}")
}

/// Returns a hint if `plugin.path` appears to name one plugin's own directory instead of its parent. The symptom is
/// dependency jars without any plugin next to the plugin's jar.
fn own_directory_note(entry: &Path, locations: &[Location], found: &[Found]) -> Option<SkippedFile> {
    let archives: Vec<_> = locations.iter().zip(found).filter(|(location, _)| location.is_archive_in(entry)).collect();
    let is_useless = |found: &Found| matches!(found, Found::Bundle(bundle) if bundle.classes().is_empty());
    let useless = archives.iter().filter(|(_, found)| is_useless(found)).count();
    (archives.len() > 1 && useless > 0).then(|| SkippedFile {
        path: entry.to_owned(),
        reason: format!(
            "{useless} of its {} jars have no usable plugin. Each jar directly in a directory of plugin.path is loaded alone, without \
             the others; if this is one plugin's own directory, name its parent in plugin.path",
            archives.len()
        ),
    })
}
