//! Exports the `sources()` and `sinks()` of a connector crate from a library.
//!
//! The C interface needs one `Default` type for each class, whereas these crates have one type with several dialects.

use levada_connector_api::{
    Committed, Config, ConnectorContext, ConnectorInfo, Declaration, ExactlyOnceSupport, OffsetChange, PlannedWrite,
    PreviewLimits, Result, SinkConnector, SinkRecord, SinkTask, SourceConnector, SourcePreview, SourceRecord,
    SourceTask, TopicPartition,
    inventory::{FileFilter, Inventory, RecordOrigin},
    verify::Written,
};
use std::marker::PhantomData;

/// The connectors of a library.
pub trait Catalog {
    /// Creates the source with this index.
    fn source(index: usize) -> Box<dyn SourceConnector>;
    /// Creates the sink with this index.
    fn sink(index: usize) -> Box<dyn SinkConnector>;
}

/// Source number `INDEX` of a catalog.
pub struct Source<C, const INDEX: usize>(Box<dyn SourceConnector>, PhantomData<fn() -> C>);

/// Sink number `INDEX` of a catalog.
pub struct Sink<C, const INDEX: usize>(Box<dyn SinkConnector>, PhantomData<fn() -> C>);

impl<C: Catalog, const INDEX: usize> Default for Source<C, INDEX> {
    fn default() -> Self {
        Self(C::source(INDEX), PhantomData)
    }
}

impl<C: Catalog, const INDEX: usize> Default for Sink<C, INDEX> {
    fn default() -> Self {
        Self(C::sink(INDEX), PhantomData)
    }
}

#[warn(clippy::missing_trait_methods, reason = "a method that is not forwarded silently loses its implementation")]
impl<C, const INDEX: usize> SourceConnector for Source<C, INDEX> {
    fn info(&self) -> ConnectorInfo {
        self.0.info()
    }

    fn start(&mut self, context: ConnectorContext, config: Config) -> Result<()> {
        self.0.start(context, config)
    }

    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        self.0.task_configs(max_tasks)
    }

    fn task(&self) -> Box<dyn SourceTask> {
        self.0.task()
    }

    fn exactly_once_support(&self, config: &Config) -> ExactlyOnceSupport {
        self.0.exactly_once_support(config)
    }

    fn can_define_transaction_boundaries(&self, config: &Config) -> bool {
        self.0.can_define_transaction_boundaries(config)
    }

    fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
        self.0.alter_offsets(config, changes)
    }

    fn preview(&self, config: &Config, limits: &PreviewLimits) -> Result<Option<Vec<SourceRecord>>> {
        self.0.preview(config, limits)
    }

    fn preview_with_findings(&self, config: &Config, limits: &PreviewLimits) -> Result<Option<SourcePreview>> {
        self.0.preview_with_findings(config, limits)
    }

    /// A library is called through the C interface, which has no calls for a verification.
    fn verifier(&self, _config: &Config) -> Result<Option<Box<dyn levada_connector_api::verify::SourceCheck>>> {
        Ok(None)
    }

    /// The worker asks the library's built-in twin instead.
    fn input_files(&self, _config: &Config) -> Option<FileFilter> {
        None
    }

    fn preset_defaults(&self, config: &Config) -> Config {
        self.0.preset_defaults(config)
    }

    fn try_preset_defaults(&self, config: &Config) -> Result<Config> {
        self.0.try_preset_defaults(config)
    }

    fn declare(&self, config: &Config) -> Declaration {
        self.0.declare(config)
    }

    fn stop(&mut self) {
        self.0.stop();
    }
}

#[warn(clippy::missing_trait_methods, reason = "a method that is not forwarded silently loses its implementation")]
impl<C, const INDEX: usize> SinkConnector for Sink<C, INDEX> {
    fn info(&self) -> ConnectorInfo {
        self.0.info()
    }

    fn start(&mut self, context: ConnectorContext, config: Config) -> Result<()> {
        self.0.start(context, config)
    }

    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        self.0.task_configs(max_tasks)
    }

    fn task(&self) -> Box<dyn SinkTask> {
        self.0.task()
    }

    fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
        self.0.alter_offsets(config, changes)
    }

    fn preview(
        &self,
        config: &Config,
        records: &[SinkRecord],
        limits: &PreviewLimits,
    ) -> Result<Option<Vec<PlannedWrite>>> {
        self.0.preview(config, records, limits)
    }

    /// A library is called through the C interface, which has no calls for a verification.
    fn verifier(&self, _config: &Config) -> Result<Option<Box<dyn levada_connector_api::verify::TargetCheck>>> {
        Ok(None)
    }

    /// The worker asks the library's built-in twin instead.
    fn inventory(&self, _config: &Config, _committed: &[Committed]) -> Result<Option<Inventory>> {
        Ok(None)
    }

    /// As [`Self::inventory`].
    fn folders(&self, _config: &Config, _origins: &[RecordOrigin]) -> Result<Vec<Option<String>>> {
        Ok(Vec::new())
    }

    /// As [`Self::inventory`].
    fn example_file(&self, _config: &Config, _topic: &str) -> Option<String> {
        None
    }

    /// The C interface lacks this call too.
    fn written_offsets(&self, _config: &Config) -> Result<Option<Vec<(TopicPartition, Written)>>> {
        Ok(None)
    }

    fn preset_defaults(&self, config: &Config) -> Config {
        self.0.preset_defaults(config)
    }

    fn try_preset_defaults(&self, config: &Config) -> Result<Config> {
        self.0.try_preset_defaults(config)
    }

    fn declare(&self, config: &Config) -> Declaration {
        self.0.declare(config)
    }

    fn stop(&mut self) {
        self.0.stop();
    }
}

/// Makes a `cdylib` crate the library of the listed entries of two lists of constructors.
#[macro_export]
macro_rules! export_catalog {
    ($sources:path => [$($source:literal),+], $sinks:path => [$($sink:literal),+] $(,)?) => {
        struct Exported;

        impl $crate::export::Catalog for Exported {
            fn source(index: usize) -> Box<dyn levada_connector_api::SourceConnector> {
                $sources().swap_remove(index)()
            }

            fn sink(index: usize) -> Box<dyn levada_connector_api::SinkConnector> {
                $sinks().swap_remove(index)()
            }
        }

        levada_connector_api::export_connectors!(
            forward_logs;
            $($crate::export::Source<Exported, $source>,)+
            $($crate::export::Sink<Exported, $sink>,)+
        );
    };
}
