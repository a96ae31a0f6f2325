//! A transform, predicate or converter class of a library or jar, and access to its code.

use super::{
    Origin, Placement,
    artifact::{Artifact, Lifetime},
};
use levada_connector_api::{
    Config, ConfigDef, Result,
    abi::stage::{StageClass, StageInfo},
};
use levada_plugin_host::Host;
use std::{fmt, sync::Arc};

pub use levada_connector_api::abi::stage::StageKind as ComponentKind;

/// One class.
#[derive(Debug)]
pub struct Component {
    /// Its full name.
    pub class: String,
    /// Other names of the same class.
    pub aliases: Vec<String>,
    /// Whether it is a transform, predicate or converter.
    pub kind: ComponentKind,
    /// Its version.
    pub version: String,
    /// Its keys, without rules.
    pub config_def: ConfigDef,
    /// Where it comes from.
    pub origin: Origin,
    pub(super) artifact: Arc<Artifact>,
    /// `Some` if the library is loaded into the daemon.
    loaded: Option<StageClass>,
}

/// A class name with the choices of its `plugin.placement` and `plugin.version` keys, written as
/// `[java:]CLASS[@VERSION]`. No built-in class has such a name, so every lookup by name reaches the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Selector<'a> {
    pub(crate) class: &'a str,
    /// Whether only jars count.
    pub(crate) is_java: bool,
    pub(crate) version: Option<&'a str>,
}

impl<'a> Selector<'a> {
    pub(crate) fn parse(name: &'a str) -> Self {
        let (is_java, name) = name.strip_prefix("java:").map_or((false, name), |name| (true, name));
        let (class, version) = name.split_once('@').map_or((name, None), |(class, version)| (class, Some(version)));
        Self { class, is_java, version }
    }

    pub(super) fn is_plain(self) -> bool {
        !self.is_java && self.version.is_none()
    }
}

impl fmt::Display for Selector<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_java { "java:" } else { "" }, self.class)?;
        self.version.map_or(Ok(()), |version| write!(f, "@{version}"))
    }
}

/// Where the instances of a component are created.
pub enum Code {
    /// In the daemon.
    Library(StageClass),
    /// In this child process.
    Process(Arc<Host>),
}

impl Component {
    pub(super) fn new(info: StageInfo, artifact: &Arc<Artifact>, loaded: Option<StageClass>) -> Arc<Self> {
        let StageInfo { kind, class, aliases, version, config_def } = info;
        let config_def = ConfigDef { keys: config_def.keys, ..ConfigDef::default() };
        let (origin, artifact) = (artifact.origin.clone(), Arc::clone(artifact));
        Arc::new(Self { class, aliases, kind, version, config_def, origin, artifact, loaded })
    }

    /// The component's placement, unless a connector requests a process.
    pub fn placement(&self) -> Placement {
        match (&self.loaded, &self.artifact.jvm) {
            (Some(_), _) => Placement::Dylib,
            (None, Some(_)) => Placement::Java,
            (None, None) => Placement::Process,
        }
    }

    /// Whether `name` is its class, its simple name or an alias.
    pub(super) fn is_called(&self, name: &str) -> bool {
        let names = |class: &String| class == name || class.rsplit('.').next() == Some(name);
        names(&self.class) || self.aliases.iter().any(names)
    }

    /// Opens the component's code for the tasks of the connector with this configuration. The tasks share one process.
    /// The connector shares it too if its class comes from the same file. Blocks.
    pub fn open(&self, connector: &Config) -> Result<Code> {
        self.open_for(connector, Lifetime::Connector)
    }

    /// The code for a validation or a preview, which must not disturb the running connector. Blocks.
    pub fn open_alone(&self, connector: &Config) -> Result<Code> {
        self.open_for(connector, Lifetime::Request)
    }

    fn open_for(&self, connector: &Config, lifetime: Lifetime) -> Result<Code> {
        match &self.loaded {
            Some(class) if !self.placement().for_connector(connector).is_isolated() => Ok(Code::Library(class.clone())),
            _ => self.artifact.launcher(connector, lifetime).host().map(Code::Process),
        }
    }
}
