//! SpoolDir's connector classes, one for each file format.

use super::{
    config::{
        CsvConfig, ExcelConfig, ImportConfig, JsonConfig, PlainConfig, TASK_COUNT, TASK_INDEX, TaskSettings,
        TextConfig, ignored_schemas, import_defaults,
    },
    directory::Cleanup,
    preview::first_records,
    task::SpoolTask,
};
use levada_connector_api::{
    Config, ConnectorConfig, ConnectorContext, ConnectorError, ConnectorInfo, ConnectorKind, Declaration,
    ExactlyOnceSupport, OffsetChange, PreviewLimits, Result, SourceConnector, SourceInput, SourcePreview, SourceRecord,
    SourceTask,
    config::{ConfigDef, Rule},
    inventory::FileFilter,
};
use levada_connector_importer::{TopicColumns, Versions, preset};

/// The format of `DirectorySource`.
const ANY_FORMAT: &str = "";

/// One of SpoolDir's connectors.
pub struct SpoolDir {
    /// The format in the class name: `Csv` for `SpoolDirCsvSourceConnector`.
    format: &'static str,
    /// Whether the class is specific to Levada. It is then named like `ParquetDirectorySource`.
    is_own: bool,
    config_def: fn() -> ConfigDef,
    read_config: fn(&Config) -> Result<TaskSettings>,
    config: Config,
}

impl SpoolDir {
    fn new(
        format: &'static str,
        config_def: fn() -> ConfigDef,
        read_config: fn(&Config) -> Result<TaskSettings>,
    ) -> Self {
        Self { format, is_own: false, config_def, read_config, config: Config::new() }
    }

    /// The keys, with the rules that concern only validation.
    fn keys(&self) -> ConfigDef {
        let mut keys = (self.config_def)();
        if self.format != ANY_FORMAT {
            keys.rules.push(Rule::always(|config| preset::only_in("DirectorySource", config)));
        }
        if keys.key("value.schema").is_some() {
            keys.advice.push(Rule::diagnosing(ignored_schemas));
        }
        keys
    }

    /// Files of any format, with detected types.
    pub fn any() -> Self {
        Self { is_own: true, ..Self::new(ANY_FORMAT, ImportConfig::config_def, TaskSettings::of_any) }
    }

    /// Rows of CSV files.
    pub fn csv() -> Self {
        Self::new("Csv", CsvConfig::config_def, TaskSettings::of_csv)
    }

    /// JSON objects with a schema.
    pub fn json() -> Self {
        Self::new("Json", JsonConfig::config_def, TaskSettings::of_json)
    }

    /// JSON documents as strings.
    pub fn schemaless_json() -> Self {
        Self::new("SchemaLessJson", TextConfig::config_def, TaskSettings::of_schemaless_json)
    }

    /// Lines of text files.
    pub fn lines() -> Self {
        Self::new("LineDelimited", TextConfig::config_def, TaskSettings::of_lines)
    }

    /// Records of Avro files.
    pub fn avro() -> Self {
        Self::new("Avro", PlainConfig::config_def, TaskSettings::of_avro)
    }

    /// Rows of Parquet files.
    pub fn parquet() -> Self {
        Self { is_own: true, ..Self::new("Parquet", PlainConfig::config_def, TaskSettings::of_parquet) }
    }

    /// Rows of a worksheet in xlsx files.
    pub fn excel() -> Self {
        Self { is_own: true, ..Self::new("Excel", ExcelConfig::config_def, TaskSettings::of_excel) }
    }

    /// Whole files.
    pub fn binary() -> Self {
        Self::new("BinaryFile", PlainConfig::config_def, TaskSettings::of_binary)
    }
}

impl SourceConnector for SpoolDir {
    fn info(&self) -> ConnectorInfo {
        if self.is_own {
            let class = format!("{}DirectorySource", self.format);
            let info = ConnectorInfo::new(&class, ConnectorKind::Source, crate::VERSION, self.keys());
            return ConnectorInfo { aliases: vec![format!("levada.{class}")], ..info };
        }
        let short = format!("SpoolDir{}Source", self.format);
        ConnectorInfo {
            class: format!("com.github.jcustenborder.kafka.connect.spooldir.{short}Connector"),
            aliases: vec![format!("{short}Connector"), short],
            kind: ConnectorKind::Source,
            version: crate::VERSION.to_owned(),
            config_def: self.keys(),
        }
    }

    fn start(&mut self, _context: ConnectorContext, config: Config) -> Result<()> {
        let settings = (self.read_config)(&config)?;
        settings.directory.check()?;
        self.config = config;
        Ok(())
    }

    /// Files are divided by the hash of their names.
    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        // A renamed or copied file is recognized by its content, so one task must know all files.
        let settings = (self.read_config)(&self.config).ok();
        let compares_files = settings.is_some_and(|settings| {
            let follows_renames = settings.directory.is_import && matches!(settings.directory.cleanup, Cleanup::Keep);
            follows_renames || settings.method.withholds_copies(settings.on_doubt)
        });
        let tasks = if compares_files { 1 } else { max_tasks.max(1) };

        let config = |task: usize| {
            let mut config = self.config.clone();
            config.insert(TASK_INDEX.to_owned(), task.to_string());
            config.insert(TASK_COUNT.to_owned(), tasks.to_string());
            config
        };
        Ok((0..tasks).map(config).collect())
    }

    fn declare(&self, config: &Config) -> Declaration {
        let mut declared =
            preset::declaration(config).with_local_path(config.get("input.path")).with_input_keys(&["input.path"]);
        declared.input = declared.local_path.clone().map(SourceInput::Directory);

        let removes_files =
            config.get("cleanup.policy").is_some_and(|policy| !policy.trim().eq_ignore_ascii_case("NONE"));
        declared.rows.consumes_input = removes_files && !declared.writes_tombstones;
        declared
    }

    fn input_files(&self, config: &Config) -> Option<FileFilter> {
        Some((self.read_config)(config).ok()?.directory.into_filter())
    }

    fn task(&self) -> Box<dyn SourceTask> {
        Box::new(SpoolTask::new(self.read_config))
    }

    fn preset_defaults(&self, config: &Config) -> Config {
        if self.format == ANY_FORMAT { import_defaults(config) } else { Config::new() }
    }

    fn preview(&self, config: &Config, limits: &PreviewLimits) -> Result<Option<Vec<SourceRecord>>> {
        Ok(self.preview_with_findings(config, limits)?.map(|preview| preview.records))
    }

    fn preview_with_findings(&self, config: &Config, limits: &PreviewLimits) -> Result<Option<SourcePreview>> {
        let connector = config.get("name").map_or("NAME", String::as_str);
        first_records((self.read_config)(config)?, connector, limits).map(Some)
    }

    fn exactly_once_support(&self, _config: &Config) -> ExactlyOnceSupport {
        ExactlyOnceSupport::Supported
    }

    fn alter_offsets(&self, _config: &Config, changes: &[OffsetChange]) -> Result<bool> {
        for (partition, offset) in changes {
            if TopicColumns::is_partition(partition)
                || Versions::is_partition(partition)
                || partition.contains_key(super::renames::CONTENT)
            {
                continue;
            }

            let place = offset.as_ref().map(|offset| offset.get("offset").and_then(serde_json::Value::as_u64));
            if !partition.get("fileName").is_some_and(serde_json::Value::is_string) || place == Some(None) {
                return Err(ConnectorError::config(
                    "an offset of a file has the partition {\"fileName\": NAME}, and is null or {\"offset\": N}, N being 0 or more",
                ));
            }
        }
        Ok(true)
    }
}
