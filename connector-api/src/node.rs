//! Settings of the node that apply to every connector in a process.

use serde_json::{Value, json};
use std::{path::PathBuf, sync::OnceLock};

static INSTALLED: OnceLock<NodeSettings> = OnceLock::new();

/// What connectors need to know about the node that runs them. A library has its own copy, which the daemon fills in before it
/// creates a connector.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeSettings {
    /// The node's data directory, for temporary files that are too large for memory.
    pub data_directory: Option<PathBuf>,
    /// Whether clients may ask the cloud's instance metadata service for credentials.
    pub allows_instance_metadata: bool,
    /// The node's own files and directories, which a configuration must not make a connector read or write.
    pub protected_paths: Vec<PathBuf>,
    /// `plugin.path`: the libraries and jars below these are protected too.
    pub plugin_paths: Vec<PathBuf>,
    /// `file.allowed.paths`: if not empty, the only files and directories that connectors may use.
    pub allowed_paths: Vec<PathBuf>,
    /// `cloud.identity.allowed.hosts`: the hosts that may get the node's own Google or Entra token.
    pub identity_hosts: Vec<String>,
}

impl NodeSettings {
    /// Creates settings.
    pub fn new(data_directory: Option<PathBuf>, allows_instance_metadata: bool) -> Self {
        Self { data_directory, allows_instance_metadata, ..Self::default() }
    }

    /// The form in which the settings reach a library or a plugin process.
    pub fn to_json(&self) -> Value {
        let paths =
            |paths: &[PathBuf]| -> Value { paths.iter().map(|path| path.to_string_lossy().into_owned()).collect() };
        json!({
            "data_directory": self.data_directory.as_ref().map(|path| path.to_string_lossy()),
            "allows_instance_metadata": self.allows_instance_metadata,
            "protected_paths": paths(&self.protected_paths),
            "plugin_paths": paths(&self.plugin_paths),
            "allowed_paths": paths(&self.allowed_paths),
        "identity_hosts": self.identity_hosts,
        })
    }

    /// Reads [`Self::to_json`]. A missing member has its default.
    pub fn from_json(json: &Value) -> Self {
        let path = |value: &Value| value.as_str().map(PathBuf::from);
        let paths = |name: &str| json[name].as_array().into_iter().flatten().filter_map(path).collect();
        let hosts = json["identity_hosts"].as_array().into_iter().flatten();
        Self {
            data_directory: path(&json["data_directory"]),
            allows_instance_metadata: json["allows_instance_metadata"] == true,
            protected_paths: paths("protected_paths"),
            plugin_paths: paths("plugin_paths"),
            allowed_paths: paths("allowed_paths"),
            identity_hosts: hosts.filter_map(Value::as_str).map(str::to_owned).collect(),
        }
    }

    /// Makes these the settings of the process. Only the first call has an effect.
    pub fn install(self) {
        INSTALLED.get_or_init(|| self);
    }

    /// The settings of the process; `None` before [`Self::install`].
    pub fn installed() -> Option<&'static Self> {
        INSTALLED.get()
    }
}
