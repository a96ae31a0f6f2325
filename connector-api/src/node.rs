//! Settings of the node that apply to every connector in a process.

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
}

impl NodeSettings {
    /// Creates settings.
    pub fn new(data_directory: Option<PathBuf>, allows_instance_metadata: bool) -> Self {
        Self { data_directory, allows_instance_metadata }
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
