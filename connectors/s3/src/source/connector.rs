//! The source connector: one for each class.

use super::task::BucketSourceTask;
use crate::{
    config::{Dialect, SourceClass, SourceSettings, TASK, TASKS, unknown_provider},
    doctor,
};
use levada_clouds::Cloud;
use levada_connector_api::{
    Config, ConnectorContext, ConnectorInfo, ConnectorKind, Declaration, Diagnostic, ExactlyOnceSupport, OffsetChange,
    PreviewLimits, Result, SourceConnector, SourceInput, SourcePreview, SourceRecord, SourceTask,
    config::{KeyError, Rule},
    inventory::FileFilter,
};
use levada_connector_importer::{is_auxiliary, preset};
use levada_connector_support::preview::poll_task_with_findings;
use levada_store::{Access, Listed};
use std::time::Duration;

/// How long a preview continues after the task has begun to wait, for a retry or for its next listing.
const PREVIEW_MAX_IDLE: Duration = Duration::from_secs(1);

/// A source that reads the objects of a bucket.
#[derive(Debug)]
pub(crate) struct BucketSource {
    class: &'static SourceClass,
    config: Config,
}

impl BucketSource {
    pub(crate) fn new(class: &'static SourceClass) -> Self {
        Self { class, config: Config::new() }
    }
}

fn store_errors(settings: &SourceSettings) -> Vec<KeyError> {
    doctor::errors(&settings.store, &settings.prefix)
}

fn store_advice(settings: &SourceSettings) -> Vec<Diagnostic> {
    doctor::advice(&settings.store, &settings.prefix, Access::Read)
}

impl SourceConnector for BucketSource {
    fn info(&self) -> ConnectorInfo {
        // Only validation contacts the store: tasks parse with a definition that lacks these rules.
        let class = self.class;
        // Errors of the configuration itself are reported by its own rules.
        let read = move |config: &Config| SourceSettings::read(class, config).ok();
        let mut config_def = SourceSettings::config_def(class);
        config_def.rules.push(Rule::new(move |config| read(config).as_ref().map(store_errors).unwrap_or_default()));
        if class.dialect == Dialect::Aiven {
            config_def.rules.push(Rule::new(unknown_provider));
        }
        config_def
            .advice
            .push(Rule::diagnosing(move |config| read(config).as_ref().map(store_advice).unwrap_or_default()));
        class.info(ConnectorKind::Source, config_def)
    }

    fn start(&mut self, _context: ConnectorContext, config: Config) -> Result<()> {
        SourceSettings::read(self.class, &config)?;
        self.config = config;
        Ok(())
    }

    /// Tasks share the lanes.
    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        let settings = SourceSettings::read(self.class, &self.config)?;
        let withholds_copies = settings.import.is_some_and(|method| method.withholds_copies(settings.on_doubt));
        let tasks = if withholds_copies { 1 } else { max_tasks.max(1) };

        let config = |task: usize| {
            let mut config = self.config.clone();
            config.insert(TASKS.to_owned(), tasks.to_string());
            config.insert(TASK.to_owned(), task.to_string());
            config
        };
        Ok((0..tasks).map(config).collect())
    }

    fn task(&self) -> Box<dyn SourceTask> {
        Box::new(BucketSourceTask::new(self.class))
    }

    fn preset_defaults(&self, config: &Config) -> Config {
        SourceSettings::preset_defaults(self.class, config)
    }

    fn declare(&self, config: &Config) -> Declaration {
        let mut declared = preset::declaration(config);
        let Ok(SourceSettings { store, .. }) = SourceSettings::read(self.class, config) else { return declared };

        let directory = config.get("topics.dir").cloned().unwrap_or_default();
        declared.input = Some(SourceInput::Bucket { name: store.options.bucket().to_owned(), directory });

        let (offset_keys, input_keys): (&[_], &[_]) = match self.class.cloud {
            Cloud::S3 => (
                &["s3.bucket.name", "aws.s3.bucket.name", "aws_s3_bucket"],
                &["aws.s3.prefix", "store.url", "aws.s3.endpoint"],
            ),
            Cloud::Gcs => (&["gcs.bucket.name"], &["gcs.endpoint"]),
            Cloud::Azure => (
                &["azblob.container.name", "azure.storage.container.name"],
                &["azure.blob.prefix", "store.url", "azblob.account.name"],
            ),
        };
        declared
            .with_address(Some(store.address()))
            .with_offset_keys(offset_keys)
            .with_input_keys(input_keys)
            .with_input_keys(&["topics.dir", "folders", "mode"])
    }

    fn input_files(&self, config: &Config) -> Option<FileFilter> {
        let settings = SourceSettings::read(self.class, config).ok()?;
        let root = format!("{}/", settings.store.options.root());

        Some(FileFilter::new(move |name| {
            let Some(key) = name.strip_prefix(&root) else { return false };
            let Some(relative) = key.strip_prefix(&settings.prefix) else { return false };
            if key <= settings.after.as_str() || (settings.detects() && is_auxiliary(relative)) {
                return false;
            }

            let object = Listed { key: key.to_owned(), size: None, version: String::new(), modified: 0 };
            settings.selection.select(&settings.prefix, &object).is_some()
        }))
    }

    fn preview(&self, config: &Config, limits: &PreviewLimits) -> Result<Option<Vec<SourceRecord>>> {
        Ok(self.preview_with_findings(config, limits)?.map(|preview| preview.records))
    }

    fn preview_with_findings(&self, config: &Config, limits: &PreviewLimits) -> Result<Option<SourcePreview>> {
        self.info().config_def.check(config)?;
        let task = BucketSourceTask::for_preview(self.class);
        poll_task_with_findings(Box::new(task), config, limits, PREVIEW_MAX_IDLE).map(Some)
    }

    /// Offsets are committed with the records, and the same objects always yield the same records.
    fn exactly_once_support(&self, _config: &Config) -> ExactlyOnceSupport {
        ExactlyOnceSupport::Supported
    }

    fn alter_offsets(&self, _config: &Config, _changes: &[OffsetChange]) -> Result<bool> {
        Ok(true)
    }
}
