//! The connector of the directory sink.

use super::{
    catalog::normalized,
    config,
    target::{self, Directory},
};
use levada_connector_api::{
    Committed, Config, ConnectorContext, ConnectorError, ConnectorInfo, ConnectorKind, Declaration, OffsetChange,
    PlannedWrite, PreviewLimits, Result, SinkConnector, SinkRecord, SinkTask, TopicPartition,
    config::{KeyError, Rule},
    extension::Response,
    inventory::{Inventory, Pin, PinRequest, RecordOrigin},
    verify::{TargetCheck, Written},
};
use levada_connector_file_sink::sink::{
    self, FilesTask, Folders, Target, WrittenFiles,
    keys::{TASKS, preset},
};
use levada_connector_support::local_files;
use std::path::Path;

/// Writes topics into files below a directory.
#[derive(Debug, Default)]
pub struct DirectorySink {
    config: Config,
}

impl SinkConnector for DirectorySink {
    fn info(&self) -> ConnectorInfo {
        // Only validation accesses the disk: tasks parse with a definition that lacks this rule.
        let mut config_def = config::config_def();
        config_def.rules.push(Rule::new(|config| {
            let Ok((root, _)) = config::read(config) else { return Vec::new() };
            let wrong = |error: target::DirectoryError| {
                vec![KeyError::invalid("path", &root.path.to_string_lossy(), &error.to_string())]
            };
            root.check().map_or_else(wrong, |()| Vec::new())
        }));
        config_def.advice.push(Rule::diagnosing(|config| {
            let Ok((root, settings)) = config::read(config) else { return Vec::new() };
            let found = sink::occupied_target(&settings, config, &Directory::at(root.path));
            Vec::from_iter(found.map(|found| found.with_key("path")))
        }));
        ConnectorInfo {
            class: "DirectorySink".to_owned(),
            aliases: vec!["directory-sink".to_owned(), "levada.DirectorySink".to_owned()],
            kind: ConnectorKind::Sink,
            version: crate::VERSION.to_owned(),
            config_def,
        }
    }

    fn start(&mut self, _context: ConnectorContext, config: Config) -> Result<()> {
        config::read(&config)?;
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
        preset::defaults(config, &[("path.create", "true")])
    }

    fn declare(&self, config: &Config) -> Declaration {
        let Ok((root, settings)) = config::read(config) else { return Declaration::default() };

        let mut declared = settings.declaration().with_local_path(root.path.to_str());
        declared.can_verify = Some(sink::can_verify(&settings, config));
        if let Some((folders, path)) = Folders::of(&settings, config).zip(root.absolute().ok()) {
            declared.exclusive_output = Some(folders.location(&normalized(&path)));
        }
        declared
    }

    fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
        if let Ok((root, settings)) = config::read(config)
            && let Some(folders) = Folders::of(&settings, config)
        {
            folders.note_reset(&Directory::at(root.path), changes)?;
        }
        Ok(true)
    }

    fn task(&self) -> Box<dyn SinkTask> {
        let begin = |config: &Config, _stop| {
            let (root, settings) = config::read(config)?;
            let directory = Directory::open(&root).map_err(|error| {
                let message = format!("`path` names {}: {error}", root.path.display());
                ConnectorError::config(message).with_rejection(error.rejection())
            })?;
            let target: Box<dyn Target> = Box::new(directory);
            Ok((settings, target))
        };
        Box::new(FilesTask::new(crate::VERSION, Box::new(begin)))
    }

    fn written_offsets(&self, config: &Config) -> Result<Option<Vec<(TopicPartition, Written)>>> {
        let (root, settings) = config::read(config)?;
        let Some(files) = WrittenFiles::new(&settings.layout) else { return Ok(None) };
        files.offsets(&Directory::at(root.path)).map(Some)
    }

    fn inventory(&self, config: &Config, committed: &[Committed]) -> Result<Option<Inventory>> {
        let (root, settings) = config::read(config)?;
        Ok(Some(sink::inventory(&settings.layout, location(&root.path), committed)))
    }

    fn folders(&self, config: &Config, origins: &[RecordOrigin]) -> Result<Vec<Option<String>>> {
        let (root, settings) = config::read(config)?;
        Ok(sink::folders(&settings.layout, &location(&root.path), origins))
    }

    fn pins(&self, _config: &Config, request: &PinRequest) -> Result<Vec<Pin>> {
        Ok(sink::pins(request))
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        sink::connector_extension(name, request)
    }

    fn example_file(&self, config: &Config, topic: &str) -> Option<String> {
        let (root, settings) = config::read(config).ok()?;
        let path = root.path.join(target::relative(&sink::example_file(&settings, topic)?));
        Some(local_files::resolve(&path).display().to_string())
    }

    fn preview(&self, config: &Config, records: &[SinkRecord], _: &PreviewLimits) -> Result<Option<Vec<PlannedWrite>>> {
        self.info().config_def.check(config)?;
        let (root, settings) = config::read(config)?;
        sink::preview(settings, records, |name| root.path.join(target::relative(name)).display().to_string()).map(Some)
    }

    fn verifier(&self, config: &Config) -> Result<Option<Box<dyn TargetCheck>>> {
        let (root, settings) = config::read(config)?;
        sink::verifier(settings, config, Box::new(Directory::at(root.path))).map(Some)
    }
}

/// The directory as a program with another working directory finds it.
fn location(root: &Path) -> String {
    normalized(&std::path::absolute(root).unwrap_or_else(|_| root.to_owned()))
}
