//! The sink connector: one for each class.

use super::object::{Bucket, BucketClient};
use crate::{
    config::{Dialect, SinkClass, SinkSettings, TASKS, preset_defaults, unknown_provider},
    doctor,
};
use levada_connector_api::{
    Committed, Config, ConnectorContext, ConnectorError, ConnectorInfo, ConnectorKind, Declaration, Diagnostic,
    OffsetChange, PlannedWrite, PreviewLimits, Result, SinkConnector, SinkRecord, SinkTask, TopicPartition,
    config::{KeyError, Rule},
    extension::Response,
    inventory::{Inventory, Pin, PinRequest, RecordOrigin},
    verify::{TargetCheck, Written},
};
use levada_connector_file_sink::sink::{self, FilesTask, Folders, Layout, Target, WrittenFiles};
use levada_store::Access;
use std::sync::Arc;

/// A sink that writes objects to a bucket.
#[derive(Debug)]
pub(crate) struct BucketSink {
    class: &'static SinkClass,
    config: Config,
}

impl BucketSink {
    pub(crate) fn new(class: &'static SinkClass) -> Self {
        Self { class, config: Config::new() }
    }
}

/// The longest prefix below which the sink is known to need all its permissions. A role may be limited to the directories
/// of the topics that the configuration names, unless a preset keeps files beside them or a transform renames them.
fn written_prefix(settings: &SinkSettings, config: &Config) -> String {
    let value = |key: &str| config.get(key).map_or("", |value| value.trim());
    let topic = value("topics").split(',').next().unwrap_or_default().trim();
    let is_plain = value("preset").is_empty() && value("transforms").is_empty();

    let prefix = settings.files.layout.prefix();
    match &settings.files.layout {
        Layout::Directories { directory_delimiter, .. } if is_plain && !topic.is_empty() => {
            format!("{prefix}{topic}{directory_delimiter}")
        }
        _ => prefix,
    }
}

fn store_errors(settings: &SinkSettings, config: &Config) -> Vec<KeyError> {
    doctor::errors(&settings.store, &written_prefix(settings, config))
}

fn store_advice(settings: SinkSettings, config: &Config) -> Vec<Diagnostic> {
    let prefix = written_prefix(&settings, config);
    let SinkSettings { store, objects, files } = settings;
    let advice = doctor::advice(&store, &prefix, Access::Write(&objects.write));
    if !advice.is_empty() {
        return advice;
    }

    // The client of a task that is stopping retries nothing.
    let client = BucketClient::new(store, objects, None, Arc::new(true.into())).ok();
    Vec::from_iter(client.and_then(|client| sink::occupied_target(&files, config, &client)))
}

impl SinkConnector for BucketSink {
    fn info(&self) -> ConnectorInfo {
        // Only validation contacts the store: tasks parse with a definition that lacks these rules.
        let class = self.class;
        // Errors of the configuration itself are reported by its own rules.
        let read = move |config: &Config| SinkSettings::read(class, config).ok();
        let mut config_def = SinkSettings::config_def(class);
        config_def.rules.push(Rule::new(move |config| {
            read(config).map(|settings| store_errors(&settings, config)).unwrap_or_default()
        }));
        if class.dialect == Dialect::Aiven {
            config_def.rules.push(Rule::new(unknown_provider));
        }
        config_def.advice.push(Rule::diagnosing(move |config| {
            read(config).map(|settings| store_advice(settings, config)).unwrap_or_default()
        }));
        class.info(ConnectorKind::Sink, config_def)
    }

    fn start(&mut self, _context: ConnectorContext, config: Config) -> Result<()> {
        SinkSettings::read(self.class, &config)?;
        self.config = config;
        Ok(())
    }

    /// Tasks share the topics' partitions, and the connector's memory.
    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        let tasks = max_tasks.max(1);
        let mut config = self.config.clone();
        config.insert(TASKS.to_owned(), tasks.to_string());
        Ok(vec![config; tasks])
    }

    fn preset_defaults(&self, config: &Config) -> Config {
        preset_defaults(self.class.dialect, config)
    }

    fn declare(&self, config: &Config) -> Declaration {
        let Ok(SinkSettings { store, files, .. }) = SinkSettings::read(self.class, config) else {
            return Declaration::default();
        };

        let mut declared = files.declaration().with_address(Some(store.address()));
        declared.can_verify = Some(sink::can_verify(&files, config));
        declared.exclusive_output = Folders::of(&files, config).map(|folders| folders.location(&store.options.root()));
        declared
    }

    fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
        if let Ok(SinkSettings { store, objects, files }) = SinkSettings::read(self.class, config)
            && let Some(folders) = Folders::of(&files, config)
        {
            folders.note_reset(&BucketClient::new(store, objects, None, Arc::default())?, changes)?;
        }
        Ok(true)
    }

    fn task(&self) -> Box<dyn SinkTask> {
        let class = self.class;
        let begin = move |config: &Config, stop| {
            let SinkSettings { store, objects, files } = SinkSettings::read(class, config)?;
            let probe = Folders::of(&files, config).map(|folders| folders.probe_name());
            let bucket: Box<dyn Target> = Box::new(Bucket(Arc::new(BucketClient::new(store, objects, probe, stop)?)));
            Ok((files, bucket))
        };
        Box::new(FilesTask::new(crate::VERSION, Box::new(begin)))
    }

    fn written_offsets(&self, config: &Config) -> Result<Option<Vec<(TopicPartition, Written)>>> {
        let SinkSettings { store, objects, files } = SinkSettings::read(self.class, config)?;
        let Some(written) = WrittenFiles::new(&files.layout) else { return Ok(None) };
        written.offsets(&BucketClient::new(store, objects, None, Arc::default())?).map(Some)
    }

    fn inventory(&self, config: &Config, committed: &[Committed]) -> Result<Option<Inventory>> {
        let SinkSettings { store, files, .. } = SinkSettings::read(self.class, config)?;
        Ok(Some(sink::inventory(&files.layout, store.url(), committed)))
    }

    fn folders(&self, config: &Config, origins: &[RecordOrigin]) -> Result<Vec<Option<String>>> {
        let SinkSettings { store, files, .. } = SinkSettings::read(self.class, config)?;
        Ok(sink::folders(&files.layout, &store.url(), origins))
    }

    fn pins(&self, _config: &Config, request: &PinRequest) -> Result<Vec<Pin>> {
        Ok(sink::pins(request))
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        sink::connector_extension(name, request)
    }

    fn example_file(&self, config: &Config, topic: &str) -> Option<String> {
        let SinkSettings { store, files, .. } = SinkSettings::read(self.class, config).ok()?;
        Some(format!("{}/{}", store.options.root(), sink::example_file(&files, topic)?))
    }

    fn preview(&self, config: &Config, records: &[SinkRecord], _: &PreviewLimits) -> Result<Option<Vec<PlannedWrite>>> {
        if self.class.dialect == Dialect::Aiven
            && let Some(error) = unknown_provider(config).pop()
        {
            return Err(ConnectorError::config(error.message));
        }
        let SinkSettings { store, files, .. } = SinkSettings::read(self.class, config)?;
        sink::preview(files, records, |name| format!("{}/{name}", store.url())).map(Some)
    }

    fn verifier(&self, config: &Config) -> Result<Option<Box<dyn TargetCheck>>> {
        let SinkSettings { store, files, .. } = SinkSettings::read(self.class, config)?;
        let stored = super::verify::StoredObjects::new(store)?;
        sink::verifier(files, config, Box::new(stored)).map(Some)
    }
}
