//! Collects what one configuration of a connector writes or expects.

use super::{converter_keys, hiding};
use levada_connect::{
    config_provider::Recency,
    guesses,
    kinds::FORMER_DEFAULT,
    plugin::{Factory, InputFilter, Placement, Plugin},
    preset::{self, PresetKind},
    profile_summary::ProfileSummary,
    store::{FormerDefault, FormerDefaults},
    validate::{self, Converters},
    worker::{ConverterDefaults, WorkerOptions, converter_of},
};
use levada_connector_api::{
    Config, ConnectorError, ConnectorKind, Declaration, Diagnostic, Fix, Remedy, Result, RowHandling, Setting,
    extension::{
        Extension,
        calls::{ExampleFile, InputFiles},
    },
};
use levada_converters::Encoding;
use levada_java_compat::regex::JavaRegex;
use levada_status::keys::AUTOMATIC_RESYNC_KEY;
use levada_table_format::{FileFormat, calls::FollowsRenames};
use levada_telemetry::secrets::{Masks, is_secret_key};
use levada_transforms::{Effects, aliases, passes_marks};

const REGISTRY_URL: &str = "schema.registry.url";
/// Stands for the topic in [`Profile::example_file`].
pub(super) const ANY_TOPIC: &str = "${topic}";

/// A connector's built-in converter for keys or for values.
#[derive(Clone, Debug)]
pub(super) struct Codec {
    /// `key.converter` or `value.converter`.
    pub key: &'static str,
    pub encoding: Encoding,
    /// Whether it is the worker's default. The connector's keys for it are then ignored.
    is_inherited: bool,
    /// The address of its schema registry, unless that has credentials.
    registry: Option<String>,
}

impl Codec {
    fn of(config: &Config, stored: &Config, key: &'static str, default: &ConverterDefaults) -> Option<Self> {
        let (class, own) = converter_of(config, key, default);
        let registry = stored.get(&format!("{key}.{REGISTRY_URL}")).or(own.get(REGISTRY_URL));
        Some(Self {
            key,
            encoding: Encoding::of(&class, &own)?,
            is_inherited: config.get(key).is_none_or(|class| class.trim().is_empty()),
            registry: registry.filter(|url| !url.contains('@')).cloned(),
        })
    }

    fn setting(&self, (key, value): (&str, &str)) -> Setting {
        (format!("{}.{key}", self.key), value.to_owned())
    }

    /// The settings that give a connector this converter.
    pub(super) fn settings(&self) -> Vec<Setting> {
        let own = self.encoding.selector().into_iter().chain(self.registry.as_deref().map(|url| (REGISTRY_URL, url)));
        let class = (self.key.to_owned(), self.encoding.class().to_owned());
        [class].into_iter().chain(own.map(|setting| self.setting(setting))).collect()
    }

    /// The settings that change one key of this converter.
    pub(super) fn change(&self, setting: (&str, &str)) -> Vec<Setting> {
        let mut all = if self.is_inherited { self.settings() } else { Vec::new() };
        all.push(self.setting(setting));
        all
    }
}

/// What a connector writes or expects, and the notes that concern it alone.
#[derive(Debug)]
pub struct Profile {
    pub(crate) name: String,
    /// The configuration that it describes, as it is stored.
    pub(crate) stored: Config,
    /// The stored configuration with the present spellings of its keys.
    pub(crate) translated: Config,
    pub(crate) kind: ConnectorKind,
    pub(crate) summary: ProfileSummary,
    /// What it declares for the resolved configuration.
    pub(crate) declaration: Declaration,
    /// False if the connector could not be asked.
    pub(crate) is_declared: bool,
    pub(super) key: Option<Codec>,
    pub(super) value: Option<Codec>,
    pub(super) transforms: Vec<Effects>,
    /// A sink's `topics`.
    pub(crate) topics: Vec<String>,
    /// A sink's `topics.regex`.
    pub(crate) pattern: Option<JavaRegex>,
    /// The bootstrap servers, if it does not use the worker's cluster.
    pub(crate) cluster: Option<String>,
    /// Whether failed records are skipped.
    pub(super) tolerates_errors: bool,
    /// Whether a sink allows the worker to have a table's rows sent again.
    pub(crate) allows_resync: bool,
    /// Whether a sink with `preset=changes` binds columns by their announced numbers.
    pub(crate) follows_renames: bool,
    /// The format of a sink's files, if a query can be given for it.
    pub(crate) file_format: Option<FileFormat>,
    /// The files that a source reads.
    pub(super) input_files: Option<InputFilter>,
    /// A typical name of a sink's files.
    pub(super) example_file: Option<String>,
    pub(super) notes: Vec<Diagnostic>,
    /// Those of its notes for which a save is rejected.
    pub(crate) faults: Vec<Diagnostic>,
}

/// What a connector says about one configuration.
#[derive(Default)]
struct Statement {
    declaration: Declaration,
    input_files: Option<InputFilter>,
    example_file: Option<String>,
    follows_renames: bool,
}

impl Statement {
    fn of(plugin: &Plugin, config: &Config) -> Result<Self> {
        // Kafka Connect's interface has no such calls, so no JVM is started for them.
        if plugin.placement == Placement::Java {
            return Ok(Self::default());
        }

        // `declare` cannot return an error, so a process that ends meanwhile seems to declare nothing. The extension call
        // must follow it, because that call then fails.
        match &plugin.factory {
            Factory::Source(create) => {
                let source = create()?;
                let declaration = source.declare(config);

                let input_files = if plugin.placement == Placement::Static {
                    source.input_files(config).map(InputFilter::of_built_in)
                } else {
                    // A filter cannot leave its library, so the library is asked about the names.
                    let request = InputFiles { config: config.clone(), names: Vec::new() };
                    let reads_files = request.call(|name, request| source.extension(name, request))?.flatten();
                    reads_files.map(|_| InputFilter::of_library(plugin, request.config))
                };
                Ok(Self { declaration, input_files, ..Self::default() })
            }
            Factory::Sink(create) => {
                let sink = create()?;
                let declaration = sink.declare(config);

                let example_file = if plugin.placement == Placement::Static {
                    sink.example_file(config, ANY_TOPIC)
                } else {
                    let request = ExampleFile { config: config.clone(), topic: ANY_TOPIC.to_owned() };
                    request.call(|name, request| sink.extension(name, request))?.flatten()
                };

                let follows_renames = FollowsRenames {}.call(|name, request| sink.extension(name, request))?;
                Ok(Self {
                    declaration,
                    input_files: None,
                    example_file,
                    follows_renames: follows_renames == Some(true),
                })
            }
        }
    }

    /// A jar or an older library treats rows like the built-in connector of its class, and has the same objects and files.
    fn complete_with(&mut self, built_in: Self) {
        if self.declaration.rows == RowHandling::default() {
            self.declaration.rows = built_in.declaration.rows;

            // Only Levada's own classes know the marks of a refill.
            self.declaration.rows.marks_refills = false;
            self.declaration.rows.keeps_rows_in_refills = false;
        }
        self.declaration.server_objects.extend(built_in.declaration.server_objects);
        self.declaration.can_verify = self.declaration.can_verify.or(built_in.declaration.can_verify);
        self.input_files = built_in.input_files;
        self.example_file = built_in.example_file;
    }
}

impl Profile {
    /// Asks the connector for its declaration. This runs plugin code and config providers, so it may block.
    pub fn declared(
        plugin: &Plugin,
        converters: &dyn Converters,
        options: &WorkerOptions,
        stored: &Config,
    ) -> Result<Self> {
        let (resolved, unresolved) = options.providers.resolve_each(stored, Recency::Known);
        // A declaration is kept, so it must not rest on a placeholder in place of a name. Credentials do not affect it.
        let is_credential = |key: &str| is_secret_key(key) || key.ends_with("user") || key.ends_with("username");
        if let Some((_, error)) = unresolved.iter().find(|(key, error)| error.is_unavailable() && !is_credential(key)) {
            return Err(ConnectorError::retriable(error.to_string()));
        }

        let resolved = resolved.config;
        let _masks = Masks::of_config(&plugin.info.config_def, &resolved).scoped();
        let mut config = options.policy.admit(plugin, stored, resolved)?.config;

        let mut statement = Statement::of(plugin, &config)?;
        if let Some(namesake) = plugin.built_in_namesake().filter(|_| !plugin.has_extensions()) {
            statement.complete_with(Statement::of(namesake, &config)?);
        }

        let Statement { declaration, input_files, example_file, follows_renames } = statement;
        let mut profile =
            Self::new(plugin.info.kind, declaration, options, stored, &config).with_key_notes(plugin, converters);
        for ignored in converter_keys::notes(options, profile.kind, &config) {
            profile.faults.extend(ignored.alter_values.then(|| ignored.report.clone()));
            profile.notes.push(ignored.report);
        }

        // The summary must not show a provider's values. A plugin may fail on their placeholders.
        let placeholders = options.providers.entries_with_placeholders(&profile.translated);
        if !placeholders.is_empty() {
            config.extend(placeholders);
            let unresolved = Statement::of(plugin, &config).unwrap_or_default().declaration;
            let unresolved = guesses::complete(unresolved, profile.kind, &config);
            profile.summary = ProfileSummary::new(profile.summary.preset, &profile.declaration, &unresolved);
        }
        Ok(Self { follows_renames, input_files, example_file, ..profile })
    }

    /// The profile of a connector that cannot be asked. Its converters are unknown, because its preset may choose them.
    pub(crate) fn undeclared(
        plugin: &Plugin,
        converters: &dyn Converters,
        options: &WorkerOptions,
        stored: &Config,
    ) -> Self {
        let profile = Self::new(plugin.info.kind, Declaration::default(), options, stored, stored);
        Self { is_declared: false, key: None, value: None, ..profile }.with_key_notes(plugin, converters)
    }

    /// `config` is `stored` as a task would get it.
    pub(super) fn new(
        kind: ConnectorKind,
        declaration: Declaration,
        options: &WorkerOptions,
        stored: &Config,
        config: &Config,
    ) -> Self {
        let value = |key: &str| config.get(key).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
        let mut declaration = guesses::complete(declaration, kind, config);

        // A source does not know its transforms. Its task gets the same result from `ReadMarking`.
        let transforms = levada_transforms::effects(config);
        declaration.rows.marks_refills &= passes_marks(&transforms);

        Self {
            name: stored.get("name").cloned().unwrap_or_else(|| "NAME".to_owned()),
            stored: stored.clone(),
            kind,
            translated: stored.clone(),
            summary: ProfileSummary::new(PresetKind::of(config), &declaration, &declaration),
            declaration,
            is_declared: true,
            key: Codec::of(config, stored, "key.converter", &options.key_converter),
            value: Codec::of(config, stored, "value.converter", &options.value_converter),
            transforms,
            topics: aliases(config, "topics").into_iter().map(str::to_owned).collect(),
            pattern: value("topics.regex").and_then(|pattern| JavaRegex::new(&pattern).ok()),
            cluster: value("producer.override.bootstrap.servers")
                .or_else(|| value("consumer.override.bootstrap.servers")),
            tolerates_errors: value("errors.tolerance").is_some_and(|tolerance| tolerance.eq_ignore_ascii_case("all")),
            allows_resync: preset::is(config, AUTOMATIC_RESYNC_KEY, "true"),
            follows_renames: false,
            file_format: guesses::file_format(config),
            input_files: None,
            example_file: None,
            notes: Vec::new(),
            faults: Vec::new(),
        }
    }

    fn with_key_notes(mut self, plugin: &Plugin, converters: &dyn Converters) -> Self {
        self.translated = preset::modernized(plugin, self.translated);

        let unknown = validate::unknown_keys(plugin, converters, &self.translated);
        self.notes = hiding::notes(&self.name, &self.stored, &self.declaration.hiding_keys, unknown);
        self.notes.extend(validate::placement_findings(plugin, &self.stored).into_iter().map(Diagnostic::note));
        self
    }

    /// Notes the defaults of an earlier release that the configuration keeps. A jar has defaults of its own.
    pub(crate) fn with_former_defaults(mut self, plugin: &Plugin, former: &FormerDefaults) -> Self {
        self.summary.former_defaults = former.keys().map(str::to_owned).collect();
        if plugin.placement == Placement::Java {
            return self;
        }

        for FormerDefault { key, value, consequence, .. } in former.iter().filter(|it| !it.consequence.is_empty()) {
            let message =
                format!("{key}={value} is kept from the release that created the connector. With it, {consequence}");
            let fix = Fix::Configure { connector: self.name.clone(), set: Vec::new(), remove: vec![(*key).to_owned()] };
            let remedy = Remedy::fix("Once its consumers are ready for the new default, remove the key", fix);

            self.notes.push(Diagnostic::note(message).with_kind(FORMER_DEFAULT).with_key(*key).with_remedy(remedy));
        }
        self
    }

    pub(crate) fn has_preset(&self, preset: PresetKind) -> bool {
        self.summary.preset == Some(preset)
    }

    /// Whether a transform may change the topic of a record.
    pub(crate) fn may_route(&self) -> bool {
        self.transforms.iter().any(|link| link.may_route)
    }

    /// Whether this sink replaces rows by their key, after the transforms of `source` and its own.
    pub(crate) fn keeps_by_key(&self, source: Option<&Self>) -> bool {
        let (rows, mut links) =
            (self.declaration.rows, source.into_iter().chain([self]).flat_map(|end| &end.transforms));
        rows.upserts_records || (rows.upserts_events && !links.any(|link| link.flattens_events))
    }

    /// Whether this sink reads a topic, once that exists.
    pub(crate) fn subscribes(&self, topic: &str) -> bool {
        self.topics.iter().any(|own| own == topic)
            || self.pattern.as_ref().is_some_and(|pattern| pattern.matches(topic).unwrap_or(false))
    }

    /// Whether this sink writes each change of `source` in order, so that its target can rebuild the tables.
    pub(crate) fn is_change_log(&self, source: Option<&Self>) -> bool {
        self.kind == ConnectorKind::Sink && self.has_preset(PresetKind::Changes) && !self.keeps_by_key(source)
    }

    /// The command that changes this connector's configuration.
    pub(super) fn remedy(&self, instruction: &str, settings: &[Setting]) -> Remedy {
        let settings: Vec<_> = settings.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        Remedy::set(instruction, &self.name, &settings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{
        ConnectorContext, ConnectorError, ConnectorInfo, SinkConnector, SinkTask, config::ConfigDef,
        extension::Response,
    };
    use std::sync::atomic::{AtomicBool, Ordering};

    /// Behaves like the proxy of a process that is killed during `declare`.
    #[derive(Default)]
    struct Killed(AtomicBool);

    impl SinkConnector for Killed {
        fn info(&self) -> ConnectorInfo {
            ConnectorInfo::new("Killed", ConnectorKind::Sink, "1", ConfigDef::default())
        }

        fn start(&mut self, _: ConnectorContext, _: Config) -> Result<()> {
            unreachable!("a profile starts nothing")
        }

        fn task_configs(&self, _: usize) -> Result<Vec<Config>> {
            unreachable!("a profile starts nothing")
        }

        fn task(&self) -> Box<dyn SinkTask> {
            unreachable!("a profile starts nothing")
        }

        fn declare(&self, _: &Config) -> Declaration {
            self.0.store(true, Ordering::Relaxed);
            Declaration::default()
        }

        fn extension(&self, _: &str, _: &[u8]) -> Response {
            if self.0.load(Ordering::Relaxed) { Err(ConnectorError::fatal("it was killed")) } else { Ok(None) }
        }
    }

    #[test]
    fn a_process_that_ends_while_it_declares_makes_no_statement() {
        let mut plugin = Plugin::built_in(Killed::default().info(), Factory::sink(Killed::default));
        plugin.placement = Placement::Process;

        assert!(Statement::of(&plugin, &Config::new()).is_err());
    }
}
