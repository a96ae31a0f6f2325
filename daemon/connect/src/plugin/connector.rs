//! One connector class: its names, and the factory of its instances in each placement.

use super::{
    Origin, Placement,
    artifact::{Artifact, Launcher, Lifetime},
    factory::Factory,
    queries::Queries,
    session::LibraryCalls,
    version::{self, BUILT_IN_VERSIONS},
};
use levada_connector_api::{
    Config, ConnectorError, ConnectorInfo, ConnectorKind, Diagnostic, Preset,
    config::Rule,
    extension::{open_source_check, open_target_check},
    verify::{SourceCheck, TargetCheck},
};
use levada_plugin_host::{TaskSetup, Validation};
use levada_table_sync::setup::{database::SourceDatabase, remote::RemoteDatabase};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

/// One connector class.
#[derive(Clone, Debug)]
pub struct Plugin {
    /// Its description.
    pub info: ConnectorInfo,
    /// Creates instances.
    pub factory: Factory,
    /// Where it comes from.
    pub origin: Origin,
    /// Where the instances of `factory` run.
    pub placement: Placement,
    /// The class of the connector's tasks. Only Java plugins declare one.
    pub(super) task_class: Option<String>,
    /// The code that a plugin process loads for this plugin; `None` on a worker that starts no processes.
    pub(super) artifact: Option<Arc<Artifact>>,
    /// Starts the process of `factory`, once the plugin is bound to a connector that has one.
    pub(super) launcher: Option<Launcher>,
    /// The deadlines of the blocking calls to `factory`, if its library is loaded into the daemon.
    pub(super) library_calls: Option<LibraryCalls>,
    /// The plugin from another origin that has the same class.
    pub(super) namesake: Option<Arc<Plugin>>,
    /// See [`Self::yielding_to_jars`].
    pub(super) yields_to_jars: bool,
    /// See [`Self::with_library_limit`].
    pub(super) library_limit: fn(&Config) -> Option<&'static str>,
    /// The library that is the default for the class of this built-in connector.
    pub(super) replaced_by: Option<PathBuf>,
}

impl Plugin {
    /// A connector that is compiled in.
    pub fn built_in(info: ConnectorInfo, factory: Factory) -> Self {
        let (origin, placement) = (Origin::Static, Placement::Static);
        Self {
            info,
            factory,
            origin,
            placement,
            task_class: None,
            artifact: None,
            launcher: None,
            library_calls: None,
            namesake: None,
            yields_to_jars: false,
            library_limit: |_| None,
            replaced_by: None,
        }
    }

    /// Lets a jar with the same class stay the default, so that an upgrade does not move its connectors to this plugin. An alias
    /// or `plugin.placement=static` selects this one.
    #[must_use]
    pub fn yielding_to_jars(self) -> Self {
        Self { yields_to_jars: true, ..self }
    }

    /// Keeps configurations on this built-in connector although Levada's library of its class is installed.
    /// `library_limit` returns what that library lacks for a configuration, whose placeholders are not resolved.
    #[must_use]
    pub fn with_library_limit(self, library_limit: fn(&Config) -> Option<&'static str>) -> Self {
        Self { library_limit, ..self }
    }

    /// This plugin as the namesake of `successor`, which has replaced it.
    pub(super) fn replaced_with(&self, successor: &Self) -> Self {
        Self { replaced_by: successor.origin.path().map(Path::to_owned), ..self.clone() }
    }

    /// Whether it is built in, or in one of Levada's own libraries.
    pub fn is_own(&self) -> bool {
        self.origin == Origin::Static || self.artifact.as_ref().is_some_and(|artifact| artifact.is_first_party)
    }

    /// The versions that select this plugin, newest first. Only Levada's own classes have more than one.
    pub fn versions(&self) -> Vec<&str> {
        let own = self.info.version.as_str();
        let mut versions = vec![own];

        if self.is_own() {
            let earlier = BUILT_IN_VERSIONS.iter().copied().skip_while(|version| *version != own).skip(1);
            versions.extend(earlier);
        }
        versions
    }

    /// Whether this value of `connector.plugin.version` selects this plugin.
    pub(crate) fn satisfies(&self, requirement: &str) -> bool {
        self.versions().into_iter().any(|version| version::satisfies(version, requirement))
    }

    /// The built-in form of a class of Levada's own libraries.
    pub(super) fn built_in_twin(&self) -> Option<&Arc<Self>> {
        if self.artifact.as_ref()?.is_first_party { self.namesake.as_ref() } else { None }
    }

    /// Whether it has the extension calls: it is built in, or in a library or program that serves them.
    pub fn has_extensions(&self) -> bool {
        self.origin == Origin::Static || self.artifact.as_ref().is_some_and(|artifact| artifact.has_extensions)
    }

    /// The defaults that the scan of one of Levada's own libraries has found for a preset.
    pub(crate) fn scanned_preset(&self, preset: &str) -> Option<&Config> {
        let artifact = self.artifact.as_ref().filter(|artifact| artifact.is_first_party)?;
        artifact.presets.get(&self.info.class)?.get(preset)
    }

    /// Blocking extension calls to this class, with a cache of their own.
    pub(super) fn queries(&self) -> Queries {
        Queries::new(self.factory.clone(), self.library_calls.clone())
    }

    /// The database of a library's source, if it has one.
    pub(super) fn database(self: &Arc<Self>) -> Option<&'static dyn SourceDatabase> {
        let database = self.artifact.as_ref()?.databases.iter().find(|database| database.class == self.info.class)?;
        let create = || {
            let queries = self.placed(&Config::new(), Lifetime::Request).queries();
            RemoteDatabase::leak(database.traits.clone(), Box::new(queries))
        };
        Some(*database.proxy.get_or_init(create))
    }

    /// Opens the check of a source for a verification. `None` if it has none. Blocks.
    pub fn source_check(&self, config: &Config) -> levada_connector_api::Result<Option<Box<dyn SourceCheck>>> {
        match (&self.factory, &self.library_calls) {
            (Factory::Source(_), Some(calls)) => open_source_check(config, calls.session(&self.factory)?),
            (Factory::Source(create), None) => create()?.verifier(config),
            (Factory::Sink(_), _) => Ok(None),
        }
    }

    /// Like [`Self::source_check`], for a sink.
    pub fn target_check(&self, config: &Config) -> levada_connector_api::Result<Option<Box<dyn TargetCheck>>> {
        match (&self.factory, &self.library_calls) {
            (Factory::Sink(_), Some(calls)) => open_target_check(config, calls.session(&self.factory)?),
            (Factory::Sink(create), None) => create()?.verifier(config),
            (Factory::Source(_), _) => Ok(None),
        }
    }

    /// Why `config` needs this built-in connector, and not its library.
    pub(super) fn why_needed(&self, config: &Config) -> Option<&'static str> {
        if Preset::Mirror.is_selected(config) {
            Some("a mirror runs inside the daemon")
        } else if Placement::requested(config) == Some(Placement::Static) {
            Some("it has plugin.placement=static")
        } else {
            (self.library_limit)(config)
        }
    }

    /// The finding for a connector that an upgrade of the installed library does not affect.
    pub(crate) fn unused_library_note(&self, config: &Config) -> Option<String> {
        let library = self.replaced_by.as_ref()?.display();
        let reason = self.why_needed(config)?;
        Some(format!("the connector uses the built-in class instead of {library}, because {reason}"))
    }

    /// Whether `config` selects this plugin even if a jar has its class.
    pub(super) fn is_chosen_over_jars(&self, config: &Config) -> bool {
        let name = config.get("connector.class").map_or("", |class| class.trim());
        !self.yields_to_jars
            || Placement::requested(config) == Some(Placement::Static)
            || !is_name_of(&self.info.class, name)
    }

    /// A connector of a library or jar that is never loaded into the daemon.
    pub(super) fn hosted(info: ConnectorInfo, task_class: Option<String>, artifact: &Arc<Artifact>) -> Self {
        let launcher = artifact.launcher(&Config::new(), Lifetime::Request);
        Self {
            factory: process_factory(&info, launcher),
            info,
            origin: artifact.origin.clone(),
            placement: if artifact.jvm.is_some() { Placement::Java } else { Placement::Process },
            task_class,
            artifact: Some(Arc::clone(artifact)),
            launcher: None,
            library_calls: None,
            namesake: None,
            yields_to_jars: false,
            library_limit: |_| None,
            replaced_by: None,
        }
    }

    /// Binds this plugin to the placement and limits of the connector with `config`. Runs no plugin code.
    pub(crate) fn placed(self: &Arc<Self>, config: &Config, lifetime: Lifetime) -> Arc<Self> {
        let placement = self.placement.for_connector(config);
        let Some(artifact) = self.artifact.as_ref().filter(|_| placement.is_isolated()) else {
            return Arc::clone(self);
        };
        let mut info = self.info.clone();
        let (def, checks) = (&mut info.config_def, artifact.launcher(config, Lifetime::Request));
        // Only a plugin process can determine whether a library or jar has validation rules. Kafka Connect's plugins
        // return no warnings.
        let is_known = !self.placement.is_isolated();
        if !is_known || !def.rules.is_empty() {
            let (checks, class) = (checks.clone(), info.class.clone());
            def.rules = vec![
                Rule::diagnosing(move |config| {
                    checks.validate(&class, config).map_or_else(|error| vec![unchecked(&error)], |found| found.errors)
                })
                .unconditional(),
            ];
        }
        if self.placement == Placement::Process || !def.advice.is_empty() {
            let class = info.class.clone();
            def.advice = vec![
                Rule::diagnosing(move |config| {
                    checks.validate(&class, config).map_or_else(|error| vec![unchecked(&error)], |found| found.advice)
                })
                .unconditional(),
            ];
        }
        let launcher = artifact.launcher(config, lifetime);
        let factory = process_factory(&info, launcher.clone());
        Arc::new(Self { info, factory, placement, launcher: Some(launcher), library_calls: None, ..Self::clone(self) })
    }

    /// A factory of connectors whose tasks have this setup, and whether they run its stages. Blocks.
    pub(crate) fn factory_with(&self, mut setup: TaskSetup) -> levada_connector_api::Result<(Factory, bool)> {
        let Some(launcher) = &self.launcher else { return Ok((self.factory.clone(), false)) };
        let (host, info) = (launcher.host()?, self.info.clone());
        setup.stages.take_if(|_| !host.runs_inline_stages());
        let runs_stages = setup.stages.is_some();
        let factory = match info.kind {
            ConnectorKind::Source => Factory::Source(Arc::new(move || host.source_with(&info, setup.clone()))),
            ConnectorKind::Sink => Factory::Sink(Arc::new(move || host.sink_with(&info, setup.clone()))),
        };
        Ok((factory, runs_stages))
    }

    /// Runs the plugin's own checks in a process, which for a Java plugin also recommends values. Blocks.
    pub(crate) fn validate_in_process(&self, config: &Config) -> Validation {
        let Some(artifact) = &self.artifact else { return Validation::default() };
        let checked = artifact.launcher(config, Lifetime::Request).validate(&self.info.class, config);
        checked.unwrap_or_else(|error| Validation { errors: vec![unchecked(&error)], ..Validation::default() })
    }

    /// The class of its tasks, as Connect names it in task configs.
    pub(crate) fn task_class(&self) -> String {
        let class = &self.info.class;
        match &self.task_class {
            Some(declared) => declared.clone(),
            None if class.starts_with("io.debezium.") => format!("{class}Task"),
            None => format!("{}Task", class.strip_suffix("Connector").unwrap_or(class)),
        }
    }

    /// Whether `name` refers to this plugin: its full class name, simple name or alias, each with or without the suffix
    /// `Connector`. The names of another plugin with the same class match too, so that a restriction applies to both
    /// plugins.
    pub fn is_called(&self, name: &str) -> bool {
        std::iter::once(&self.info.class).chain(&self.info.aliases).any(|class| is_name_of(class, name))
            || self.namesake.as_ref().is_some_and(|other| other.is_called(name))
    }

    /// The form of this class whose keys have the meaning that Levada gives them: this plugin if it is built in or in
    /// one of Levada's own libraries, or else its built-in namesake.
    pub fn own_form(&self) -> Option<&Self> {
        if self.is_own() { Some(self) } else { self.namesake.as_ref()?.own_form() }
    }

    /// Whether Debezium on Kafka Connect may take over a source of this class with `config`. This excludes Debezium's
    /// own jars, whose offsets need no conversion.
    pub fn may_return_to_debezium(&self, config: &Config) -> bool {
        self.info.class.starts_with("io.debezium.") && self.placement != Placement::Java && Preset::of(config).is_none()
    }

    /// The built-in connector with the same class, if any. A library or jar that reuses a built-in class reads the same
    /// configuration keys.
    pub fn built_in_namesake(&self) -> Option<&Self> {
        if self.origin == Origin::Static { Some(self) } else { self.namesake.as_ref()?.built_in_namesake() }
    }
}

/// Whether `name` is `class` or its simple name, with or without `Connector`.
pub(super) fn is_name_of(class: &str, name: &str) -> bool {
    let simple = class.rsplit('.').next().unwrap_or(class);
    [class, simple].into_iter().any(|class| {
        class == name || class.strip_suffix("Connector").is_some_and(|short| !short.is_empty() && short == name)
    })
}

fn process_factory(info: &ConnectorInfo, launcher: Launcher) -> Factory {
    let info = info.clone();
    match info.kind {
        ConnectorKind::Source => Factory::Source(Arc::new(move || launcher.host()?.source(&info))),
        ConnectorKind::Sink => Factory::Sink(Arc::new(move || launcher.host()?.sink(&info))),
    }
}

fn unchecked(error: &ConnectorError) -> Diagnostic {
    Diagnostic::note(format!("The connector could not check the configuration: {error}")).with_key("connector.class")
}
