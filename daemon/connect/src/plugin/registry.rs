//! Looks up plugins by name, and explains why a name is not found.

use super::{
    Component, ComponentKind, Loader, Origin, Placement, Plugin, Selector, artifact::Lifetime, bundle::Bundle,
    changes::Failed, connector::is_name_of, version,
};
use levada_connector_api::{Config, ConnectorKind};
use levada_plugin_host::JavaPlugin;
use levada_table_sync::setup::database::SourceDatabase;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

/// The key that selects one of the versions of a connector's class.
pub(crate) const VERSION_KEY: &str = "connector.plugin.version";

/// A file of `plugin.path` that provides no plugin, or that has an unusable class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedFile {
    /// The file.
    pub path: PathBuf,
    /// Why it cannot be used.
    pub reason: String,
}

/// A plugin that is not used because another one has its class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Superseded {
    /// The class of both.
    pub class: String,
    /// Version of the one that is not used.
    pub version: String,
    /// Where it comes from.
    pub origin: Origin,
    /// Where the one that is used comes from.
    pub by: Origin,
}

/// Why a connector's class cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotFound {
    /// No plugin has this name.
    #[error(
        "there is no connector class {class}; on every node, install the plugin and run `levada plugins reload`{hints}"
    )]
    Unknown {
        /// The class name as configured.
        class: String,
        /// Possible reasons why jars were not found, as additional sentences.
        hints: String,
    },
    /// The class is built in, but this binary was built without it.
    #[error(
        "this build omits the connector class {class} (Cargo feature `{feature}`); run `make build`, and use \
         target/release/levada{hints}"
    )]
    Omitted {
        /// The class name as configured.
        class: String,
        /// The Cargo feature that has the class.
        feature: &'static str,
        /// Possible reasons why jars were not found, as additional sentences.
        hints: String,
    },
    /// The connector asks for a jar, and only a native plugin has the class.
    #[error(
        "plugin.placement=java, but no jar in plugin.path has the class {class}; install it and run `levada plugins reload`, or \
         remove the key to use the native connector{hints}"
    )]
    NoJar {
        /// The class name as configured.
        class: String,
        /// Possible reasons why jars were not found, as additional sentences.
        hints: String,
    },
    /// A jar would take precedence over the built-in class, and the classes of some files are unknown.
    #[error(
        "a file in plugin.path cannot be read, and may have the class {class}; fix that, or set plugin.placement=static to use \
         the built-in connector{hints}"
    )]
    UnknownJars {
        /// The class name as configured.
        class: String,
        /// Why the files cannot be read, as additional sentences.
        hints: String,
    },
    /// No jar has the class in the requested version.
    #[error(
        "{VERSION_KEY}={wanted} matches no installed version of {class} ({installed}); install that version, or change the key"
    )]
    NoVersion {
        /// The class name as configured.
        class: String,
        /// The requested version or range.
        wanted: String,
        /// The installed versions.
        installed: String,
    },
    /// A file has the class, but it cannot run.
    #[error("{}: {reason}", path.display())]
    Unusable {
        /// The library or Java plugin.
        path: PathBuf,
        /// Why it cannot be used.
        reason: String,
    },
}

/// All plugins of a worker at one time.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    /// The plugin that each class name refers to by default.
    plugins: Vec<Arc<Plugin>>,
    /// The connectors from jars, including those hidden by a native plugin of the same class.
    jars: Vec<Arc<Plugin>>,
    /// The connectors from jars of which another jar has a newer version.
    older_jars: Vec<Arc<Plugin>>,
    components: Vec<Arc<Component>>,
    superseded: Vec<Superseded>,
    skipped: Vec<SkippedFile>,
    /// Class, file and reason.
    unusable: Vec<(String, PathBuf, String)>,
    /// Possible reasons why a jar's classes were not found.
    hints: Vec<String>,
    /// Class name and Cargo feature of the built-in connectors that a build may omit.
    pub(super) optional: Vec<(&'static str, &'static str)>,
    /// The source files of all plugins, for the next reload.
    pub(super) bundles: Vec<Arc<Bundle>>,
    pub(super) failed: Vec<Failed>,
    pub(super) loader: Option<Arc<Loader>>,
}

impl Registry {
    /// Adds a native plugin. It replaces an existing plugin of the same class, so that a library can supersede a
    /// built-in.
    pub fn add(&mut self, mut plugin: Plugin) {
        if let Some(index) = self.plugins.iter().position(|known| known.info.class == plugin.info.class) {
            let known = self.plugins.remove(index);
            self.supersede(&known, &plugin.origin);
            plugin.namesake = Some(Arc::new(known.replaced_with(&plugin)));
        }
        self.list(Arc::new(plugin));
    }

    /// Records the Cargo feature that has these class names, for the error in a build without it.
    pub fn add_optional(&mut self, feature: &'static str, names: &[&'static str]) {
        self.optional.extend(names.iter().map(|name| (*name, feature)));
    }

    /// The Cargo feature that would add the connector `name` to this build.
    pub fn missing_feature(&self, name: &str) -> Option<&'static str> {
        // An ambiguous name is not found either.
        if self.plugins.iter().any(|plugin| plugin.is_called(name)) {
            return None;
        }

        self.optional.iter().find(|(class, _)| is_name_of(class, name)).map(|(_, feature)| *feature)
    }

    /// Adds the connector of a jar. Call it after all native plugins were added, which take precedence unless they yield.
    fn add_jar(&mut self, mut plugin: Plugin) {
        let native = self.native(&plugin.info.class).cloned();
        plugin.namesake.clone_from(&native);
        let plugin = Arc::new(plugin);
        match native {
            Some(native) if native.yields_to_jars => {
                self.plugins.retain(|known| !Arc::ptr_eq(known, &native));
                self.supersede(&native, &plugin.origin);
                self.list(Arc::clone(&plugin));
            }
            Some(native) => self.supersede(&plugin, &native.origin),
            None => self.list(Arc::clone(&plugin)),
        }
        self.jars.push(plugin);
    }

    fn list(&mut self, plugin: Arc<Plugin>) {
        self.plugins.push(plugin);
        self.plugins.sort_by(|a, b| (kind_order(a), &a.info.class).cmp(&(kind_order(b), &b.info.class)));
    }

    fn supersede(&mut self, plugin: &Plugin, by: &Origin) {
        let (class, version) = (plugin.info.class.clone(), plugin.info.version.clone());
        self.superseded.push(Superseded { class, version, origin: plugin.origin.clone(), by: by.clone() });
    }

    /// Adds the classes of a bundle; jars come last. Of several with one class, the first is used that has no
    /// [newer competitor](Bundle::competes_by_version). `all` are the bundles of the registry.
    pub(super) fn add_bundle(&mut self, bundle: Arc<Bundle>, all: &[Arc<Bundle>]) {
        let (path, is_jar) = (bundle.path(), bundle.artifact.jvm.is_some());
        let competitors = all.iter().filter(|other| bundle.competes_by_version(other));
        for plugin in &bundle.connectors {
            let class = &plugin.info.class;
            let versions =
                competitors.clone().flat_map(|other| &other.connectors).filter(|other| other.info.class == *class);
            if let Some(newest) = version::newest(versions, |other| &other.info.version)
                && version::compare(&newest.info.version, &plugin.info.version).is_gt()
            {
                self.supersede(plugin, &newest.origin);
                if is_jar {
                    self.older_jars.push(Arc::new(Plugin { namesake: self.native(class).cloned(), ..plugin.clone() }));
                }
                continue;
            }
            let rivals = if is_jar { &self.jars } else { &self.plugins };
            match rivals.iter().find(|known| known.info.class == *class).and_then(|known| known.origin.path()) {
                Some(first) => {
                    let reason = format!("its {class} is not used: {} comes first in plugin.path", first.display());
                    self.skip(SkippedFile { path: path.to_owned(), reason });
                }
                None if is_jar => self.add_jar(plugin.clone()),
                None => self.add(plugin.clone()),
            }
        }
        for component in &bundle.components {
            let same = |known: &&Arc<Component>| known.kind == component.kind && known.class == component.class;
            let versions = competitors.clone().flat_map(|other| &other.components).filter(same);
            let newest = version::newest(versions, |other| &other.version);
            match self.components.iter().find(same).or(newest.filter(|newest| !Arc::ptr_eq(newest, component))) {
                Some(first) => self.superseded.push(Superseded {
                    class: component.class.clone(),
                    version: component.version.clone(),
                    origin: component.origin.clone(),
                    by: first.origin.clone(),
                }),
                None => self.components.push(Arc::clone(component)),
            }
        }
        for (class, reason) in &bundle.rejected {
            self.skip(SkippedFile { path: path.to_owned(), reason: reason.clone() });
            self.add_unusable(class, path, reason);
        }
        self.bundles.push(bundle);
    }

    /// Records a file that provides no plugin.
    pub(super) fn skip(&mut self, skipped: SkippedFile) {
        self.skipped.push(skipped);
    }

    /// Records the error for a connector that names `class`.
    pub(super) fn add_unusable(&mut self, class: &str, path: &Path, reason: &str) {
        self.unusable.push((class.to_owned(), path.to_owned(), reason.to_owned()));
    }

    /// Records a file that provides no plugin and whose classes are unknown.
    pub(super) fn skip_with_hint(&mut self, skipped: SkippedFile) {
        self.hints.push(format!("{}: {}", skipped.path.display(), skipped.reason));
        self.skip(skipped);
    }

    /// All connectors that are used by default: sinks, then sources, by class, as Connect lists them.
    pub fn plugins(&self) -> &[Arc<Plugin>] {
        &self.plugins
    }

    /// The transforms, predicates and converters of libraries and jars.
    pub fn components(&self) -> &[Arc<Component>] {
        &self.components
    }

    /// Plugins that are not used because another one has their class.
    pub fn superseded(&self) -> &[Superseded] {
        &self.superseded
    }

    /// Files of `plugin.path` that provide no plugin.
    pub fn skipped(&self) -> &[SkippedFile] {
        &self.skipped
    }

    /// The loader of the next registry. `None` if this registry cannot be reloaded.
    pub fn loader(&self) -> Option<&Arc<Loader>> {
        self.loader.as_ref()
    }

    /// The plugin that a class name resolves to by default. Native plugins take precedence over jars, unless they yield.
    pub fn find(&self, name: &str) -> Option<&Arc<Plugin>> {
        if self.natives().any(|plugin| plugin.is_called(name)) {
            return self.native(name);
        }
        named(self.plugins.iter(), name)
    }

    fn natives(&self) -> impl Iterator<Item = &Arc<Plugin>> + Clone {
        self.plugins.iter().filter(|plugin| plugin.placement != Placement::Java)
    }

    fn native(&self, name: &str) -> Option<&Arc<Plugin>> {
        named(self.natives(), name)
    }

    /// The plugin of the connector with this configuration, for its description.
    pub fn lookup(&self, config: &Config) -> Option<&Arc<Plugin>> {
        let default = self.default_version(config)?;
        let Some(wanted) = version::requirement(config.get(VERSION_KEY)) else { return Some(default) };
        let fits = |plugin: &&Arc<Plugin>| plugin.satisfies(wanted);
        let of_jar = || version::newest(self.jar_versions(default).filter(fits), |plugin| &plugin.info.version);
        // A native class also runs a configuration that was stored by Kafka Connect. Validation rejects a new one.
        Some(default).filter(fits).or_else(of_jar).or(Some(default).filter(|it| it.placement != Placement::Java))
    }

    fn jar_versions<'a>(&'a self, plugin: &'a Plugin) -> impl Iterator<Item = &'a Arc<Plugin>> {
        self.jars.iter().chain(&self.older_jars).filter(|other| other.info.class == plugin.info.class)
    }

    fn default_version(&self, config: &Config) -> Option<&Arc<Plugin>> {
        let class = config.get("connector.class")?.trim();
        if Placement::requested(config) == Some(Placement::Java) {
            return named(self.jars.iter(), class);
        }
        let found = self.find(class)?;
        let found = found.built_in_twin().filter(|twin| twin.why_needed(config).is_some()).unwrap_or(found);
        if let Some(built_in) =
            found.namesake.as_ref().filter(|it| it.yields_to_jars && found.placement == Placement::Java)
        {
            return Some(if built_in.is_chosen_over_jars(config) { built_in } else { found });
        }
        // A jar that cannot run now may be the one that the connector has been using.
        let may_be_in_jar =
            !self.hints.is_empty() || self.unusable.iter().any(|(class, ..)| *class == found.info.class);
        Some(found).filter(|found| !may_be_in_jar || found.is_chosen_over_jars(config))
    }

    /// The plugin that reads a connector's source or target outside its tasks. An older version of one of Levada's own
    /// libraries lacks those calls, so the built-in class makes them.
    pub(crate) fn for_checks(&self, config: &Config) -> Result<Arc<Plugin>, NotFound> {
        let plugin = self.placed(config, Lifetime::Request)?;
        Ok(plugin.built_in_twin().filter(|_| !plugin.has_extensions()).cloned().unwrap_or(plugin))
    }

    /// The database of the source with this configuration, if its class is in a library that describes one.
    pub fn library_database(&self, config: &Config) -> Option<&'static dyn SourceDatabase> {
        self.lookup(config)?.database()
    }

    /// The plugin of the connector with this configuration, ready to create instances in the connector's placement.
    pub(crate) fn placed(&self, config: &Config, lifetime: Lifetime) -> Result<Arc<Plugin>, NotFound> {
        if let Some(plugin) = self.lookup(config) {
            return Ok(plugin.placed(config, lifetime));
        }
        let name = config.get("connector.class").map_or("", |class| class.trim());
        if let Some((default, wanted)) = self.default_version(config).zip(config.get(VERSION_KEY)) {
            let installed: Vec<_> = self.jar_versions(default).map(|plugin| plugin.info.version.as_str()).collect();
            let (class, wanted, installed) = (name.to_owned(), wanted.clone(), installed.join(", "));
            return Err(NotFound::NoVersion { class, wanted, installed });
        }
        if let Some((_, path, reason)) = self.unusable.iter().find(|(class, ..)| is_name_of(class, name)).cloned() {
            return Err(NotFound::Unusable { path, reason });
        }
        let (class, hints) = (name.to_owned(), self.hints());
        if let Some(feature) = self.missing_feature(name) {
            return Err(NotFound::Omitted { class, feature, hints });
        }
        Err(match self.native(name) {
            Some(_) if Placement::requested(config) == Some(Placement::Java) => NotFound::NoJar { class, hints },
            Some(_) => NotFound::UnknownJars { class, hints },
            None => NotFound::Unknown { class, hints },
        })
    }

    /// Hints on why no transform, predicate or converter has this name, as sentences to append to an error. Often
    /// empty.
    pub fn why_missing(&self, name: &str) -> String {
        let selector = Selector::parse(name);
        let mut installed: Vec<_> = self.selectable(selector).map(|component| component.version.as_str()).collect();
        installed.dedup();
        match self.unusable.iter().find(|(class, ..)| is_name_of(class, selector.class)) {
            Some((_, path, reason)) => format!(". {}: {reason}", path.display()),
            None if selector.version.is_some() && !installed.is_empty() => {
                format!(". Its plugin.version matches none of the installed versions: {}", installed.join(", "))
            }
            None if selector.is_java => format!(". Its plugin.placement is java, but no jar has it{}", self.hints()),
            None => self.hints(),
        }
    }

    fn hints(&self) -> String {
        const MAX_HINTS: usize = 5;
        let programs = self.failed.iter().filter(|failed| matches!(failed.origin, Origin::Program(_)));
        let programs: Vec<_> = programs.map(|it| format!("{}: {}", it.path().display(), it.reason)).collect();

        self.hints.iter().chain(&programs).take(MAX_HINTS).flat_map(|hint| [". It may be in ", hint]).collect()
    }

    /// Finds a transform, predicate or converter of a library or jar. Matches the full class name first, and then any
    /// other name that is unambiguous.
    pub fn component(&self, kind: ComponentKind, name: &str) -> Option<&Arc<Component>> {
        let selector = Selector::parse(name);
        let mut of_kind = self.components.iter().filter(|component| component.kind == kind);
        let called = of_kind.clone().filter(|component| component.is_called(selector.class));
        let default = of_kind.find(|component| component.class == selector.class).or_else(|| only(called))?;
        if selector.is_plain() {
            return Some(default);
        }
        let versions = self.selectable(selector).filter(|other| other.kind == kind && other.class == default.class);
        let fitting =
            versions.filter(|it| selector.version.is_none_or(|wanted| version::satisfies(&it.version, wanted)));
        version::newest(fitting, |component| &component.version)
    }

    /// The version of `component` that lies in the plugin of the connector with this configuration, if there is one.
    pub(crate) fn beside_connector(&self, component: &Component, connector: &Config) -> Option<&Arc<Component>> {
        let origin = &self.lookup(connector)?.origin;
        let bundle = self.bundles.iter().find(|bundle| bundle.artifact.origin == *origin)?;
        bundle.components.iter().find(|own| own.kind == component.kind && own.class == component.class)
    }

    /// Every version of the components that `selector` names.
    fn selectable(&self, selector: Selector<'_>) -> impl Iterator<Item = &Arc<Component>> {
        let bundles = self.bundles.iter().filter(move |bundle| !selector.is_java || bundle.artifact.jvm.is_some());
        bundles.flat_map(|bundle| &bundle.components).filter(move |component| component.is_called(selector.class))
    }

    /// The Java plugins, each with the classes for which it is the default.
    pub(super) fn java_plugins(&self) -> Arc<[JavaPlugin]> {
        let connectors = self.jars.iter().map(|plugin| (&plugin.info.class, &plugin.origin));
        let defaults = connectors.chain(self.components.iter().map(|component| (&component.class, &component.origin)));
        let describe = |bundle: &Arc<Bundle>| {
            let own = defaults.clone().filter(|(_, origin)| **origin == bundle.artifact.origin);
            Some(JavaPlugin {
                location: bundle.path().to_owned(),
                class_path: bundle.artifact.jvm.as_ref()?.1.clone(),
                revision: format!("{:?}", bundle.artifact.revision),
                classes: own.map(|(class, _)| class.clone()).collect(),
            })
        };
        self.bundles.iter().filter(|bundle| !bundle.classes().is_empty()).filter_map(describe).collect()
    }

    /// `source`, `sink` or `unknown` for a connector, as in REST responses.
    pub(crate) fn kind_name(&self, config: &Config) -> &'static str {
        match self.lookup(config).map(|plugin| plugin.info.kind) {
            Some(ConnectorKind::Source) => "source",
            Some(ConnectorKind::Sink) => "sink",
            None => "unknown",
        }
    }
}

/// Matches an exact class first, then an exact alias, then any other name. An ambiguous name matches nothing, as in
/// Kafka Connect: the three JDBC sinks share a simple class name but have different keys.
fn named<'a>(plugins: impl Iterator<Item = &'a Arc<Plugin>> + Clone, name: &str) -> Option<&'a Arc<Plugin>> {
    let exact = plugins.clone().find(|plugin| plugin.info.class == name);
    exact
        .or_else(|| only(plugins.clone().filter(|plugin| plugin.info.aliases.iter().any(|alias| alias == name))))
        .or_else(|| only(plugins.filter(|plugin| plugin.is_called(name))))
}

/// The first item, unless there are several.
fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    let first = items.next()?;
    items.next().is_none().then_some(first)
}

fn kind_order(plugin: &Plugin) -> u8 {
    match plugin.info.kind {
        ConnectorKind::Sink => 0,
        ConnectorKind::Source => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plugin::Factory;
    use levada_connector_api::{ConfigDef, ConnectorError, ConnectorInfo};

    fn plugin(class: &str, kind: ConnectorKind) -> Plugin {
        let info = ConnectorInfo {
            class: class.into(),
            aliases: vec!["dev.levada.FileSource".into()],
            kind,
            version: "1".into(),
            config_def: ConfigDef::default(),
        };
        let factory = Factory::Source(Arc::new(|| Err(ConnectorError::fatal("not for tests"))));
        Plugin::built_in(info, factory)
    }

    fn config(class: &str, placement: &str) -> Config {
        [("connector.class".to_owned(), class.to_owned()), ("plugin.placement".to_owned(), placement.to_owned())].into()
    }

    #[test]
    fn a_native_class_wins_over_a_jar_unless_the_connector_asks_for_the_jar() {
        let mut registry = Registry::default();
        registry.add(plugin("a.FileConnector", ConnectorKind::Source));
        let jar = Origin::Jar("/p/x".into());
        for class in ["a.FileConnector", "b.FileConnector", "b.OtherConnector"] {
            let mut plugin = plugin(class, ConnectorKind::Source);
            plugin.info.aliases.clear();
            registry.add_jar(Plugin { origin: jar.clone(), placement: Placement::Java, ..plugin });
        }
        let found =
            |class, placement| registry.lookup(&config(class, placement)).map(|it| (&*it.info.class, &it.origin));
        for name in ["a.FileConnector", "File", "FileSource"] {
            assert_eq!(found(name, "process"), Some(("a.FileConnector", &Origin::Static)));
        }
        for name in ["a.FileConnector", "FileSource"] {
            assert_eq!(found(name, "java"), Some(("a.FileConnector", &jar)));
        }
        assert_eq!(found("b.FileConnector", ""), Some(("b.FileConnector", &jar)));
        assert_eq!(found("Other", ""), Some(("b.OtherConnector", &jar)));
        assert_eq!((registry.plugins().len(), registry.superseded().len()), (3, 1));
        let shadowed = registry.lookup(&config("a.FileConnector", "java")).unwrap();
        assert!(shadowed.is_called("FileSource") && shadowed.built_in_namesake().is_some());
    }

    #[test]
    fn a_yielding_class_runs_only_where_no_jar_may_have_it_or_it_is_chosen() {
        let mut registry = Registry::default();
        registry.add(plugin("a.FileConnector", ConnectorKind::Source).yielding_to_jars());
        let origin = |registry: &Registry, class, placement| {
            registry.lookup(&config(class, placement)).map(|it| it.origin.clone())
        };
        assert_eq!(origin(&registry, "a.FileConnector", ""), Some(Origin::Static));

        let mut without_java = registry.clone();
        without_java.skip_with_hint(SkippedFile { path: "/p/x".into(), reason: "install Java".to_owned() });
        let error = without_java.placed(&config("a.FileConnector", ""), Lifetime::Request).unwrap_err().to_string();
        assert!(error.contains("install Java") && error.contains("plugin.placement=static"), "{error}");

        let jar = Origin::Jar("/p/x".into());
        let mut of_jar = plugin("a.FileConnector", ConnectorKind::Source);
        of_jar.info.aliases.clear();
        registry.add_jar(Plugin { origin: jar.clone(), placement: Placement::Java, ..of_jar });
        for (class, placement) in
            [("a.FileConnector", ""), ("File", ""), ("a.FileConnector", "process"), ("FileSource", "java")]
        {
            assert_eq!(origin(&registry, class, placement), Some(jar.clone()), "{class} {placement}");
        }
        for (class, placement) in [("a.FileConnector", "static"), ("FileSource", ""), ("FileSource", "process")] {
            for registry in [&registry, &without_java] {
                assert_eq!(origin(registry, class, placement), Some(Origin::Static), "{class} {placement}");
            }
        }
        assert_eq!((registry.plugins().len(), &registry.superseded()[0].by), (1, &jar));
    }

    #[test]
    fn a_class_is_found_by_each_of_its_names() {
        let mut registry = Registry::default();
        registry.add(plugin("org.apache.kafka.connect.file.FileStreamSourceConnector", ConnectorKind::Source));
        for name in [
            "org.apache.kafka.connect.file.FileStreamSourceConnector",
            "org.apache.kafka.connect.file.FileStreamSource",
            "FileStreamSourceConnector",
            "FileStreamSource",
            "FileSource",
        ] {
            assert!(registry.find(name).is_some(), "{name}");
        }
        for name in ["", "Connector", "FileStream", "filestreamsource"] {
            assert!(registry.find(name).is_none(), "{name}");
        }
        assert_eq!(registry.kind_name(&config("FileStreamSource", "")), "source");
        assert_eq!(registry.kind_name(&config("X", "")), "unknown");
        let found = registry.find("FileStreamSource").unwrap();
        assert_eq!(found.task_class(), "org.apache.kafka.connect.file.FileStreamSourceTask");
    }

    #[test]
    fn an_omitted_class_is_rejected_with_the_command_that_builds_it() {
        let mut registry = Registry::default();
        registry.add_optional("s3", &["a.S3SinkConnector"]);
        let config = Config::from_iter([("connector.class".to_owned(), "S3Sink".to_owned())]);

        let error = registry.placed(&config, Lifetime::Connector).unwrap_err();
        assert!(error.to_string().contains("S3Sink (Cargo feature `s3`); run `make build`"), "{error}");
    }

    #[test]
    fn an_ambiguous_name_matches_nothing() {
        let mut registry = Registry::default();
        for class in ["a.JdbcSinkConnector", "b.JdbcSinkConnector"] {
            registry.add(plugin(class, ConnectorKind::Sink));
        }
        assert!(registry.find("a.JdbcSink").is_some() && registry.find("b.JdbcSinkConnector").is_some());
        assert!(registry.find("JdbcSinkConnector").is_none() && registry.find("JdbcSink").is_none());
    }

    #[test]
    fn an_alias_takes_precedence_over_a_simple_class_name() {
        let mut registry = Registry::default();
        for (class, alias) in [("a.S3SourceConnector", "S3Source"), ("b.S3SourceConnector", "levada.OtherS3Source")] {
            let mut listed = plugin(class, ConnectorKind::Source);
            listed.info.aliases = vec![alias.to_owned()];
            registry.add(listed);
        }
        assert_eq!(registry.find("S3Source").unwrap().info.class, "a.S3SourceConnector");
        assert!(registry.find("S3SourceConnector").is_none());
    }
}
