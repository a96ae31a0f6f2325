//! The worker's keys that begin with `plugin.`.

use super::{JavaSettings, Placement, ProcessSettings};
use std::{path::PathBuf, time::Duration};

/// The worker's settings about plugins.
#[derive(Clone, Debug)]
pub struct PluginSettings {
    /// `plugin.path`.
    pub path: Vec<PathBuf>,
    /// Whether `path` is the default, which does not exist until a plugin is installed.
    pub is_default_path: bool,
    /// `plugin.placement`: where libraries run.
    pub placement: Placement,
    /// `plugin.scan.timeout.ms`.
    pub scan_timeout: Duration,
    /// `plugin.path.hangs`.
    pub hung: Vec<PathBuf>,
    /// The limits of plugin processes.
    pub processes: ProcessSettings,
    /// `plugin.java.*`.
    pub java: JavaSettings,
    /// The daemon's binary. The Java host is searched relative to it.
    pub program: PathBuf,
    /// Where the results of scanning jars are kept.
    pub cache_file: PathBuf,
    /// Restarts the process without these libraries, the last of which hangs. Returns only if it cannot, with the cause.
    pub restart_without: fn(&[PathBuf]) -> std::io::Error,
}
