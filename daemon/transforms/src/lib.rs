//! Single message transforms, which run as a chain between a task and its converters.
//!
//! The task runners call them for each record on the task's thread, and validation uses their keys. [`chain`] builds a
//! connector's chain from its configuration, and [`classes`] lists the available classes. Transforms access a record
//! through [`ConnectRecord`], so the same code serves sources and sinks. They behave like the Java classes of the same
//! names, which golden cases verify (`tests/data/TransformGoldens.java`). A link with a plugin's class is a
//! [`BatchLink`].

mod aiven;
mod apache;
mod batch;
mod build;
mod catalog;
mod cel;
mod chained;
mod class;
mod confluent;
mod debezium;
mod effects;
mod field_path;
mod iceberg;
mod marks;
pub mod predicate;
mod renames;
mod schemas;
mod table_rows;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod topics;
mod unavailable;
mod values;

pub use batch::{BatchLink, BatchStep};
pub use build::{FindPlugin, aliases, chain, chain_with_plugins, own_keys};
pub use catalog::{classes, find};
pub use chained::Chained;
pub use class::{Class, below};
pub use effects::{Effects, FieldChange, Passage, effects, hiding_keys, is_truncation, passes_marks};
pub use marks::{Destination, MarkerPath, is_marker};
pub use renames::{Difference, Matched, RenameComparison, RenamedParts, TopicPair};

use levada_connector_api::{
    ConnectorConfig, Projection, Result, TopicPartition,
    block::{Cells, PackedRow},
    config::KeyError,
};
use levada_expressions::{ConnectRecord, Part};
use std::sync::Arc;
use unavailable::Placeholder;

/// One transform of a chain, over [`levada_connector_api::SourceRecord`] or
/// [`levada_connector_api::SinkRecord`]. Lives on its task's thread.
pub trait Transform<R>: Send {
    /// The changed record, or `None` to drop it. A dropped record counts as acknowledged.
    fn apply(&mut self, record: R) -> Result<Option<R>>;

    /// As [`Transform::apply`], but also reports whether a predicate skipped the record.
    fn step(&mut self, record: R) -> Result<Outcome<R>> {
        Ok(self.apply(record)?.map_or(Outcome::Dropped, Outcome::Applied))
    }

    /// Class name, for error reports.
    fn class(&self) -> &str;

    /// The parts of a record that are read by this transform, or by its successors, which read `later` of its result.
    fn projection(&self, _later: &Projection) -> Projection {
        Projection::ALL
    }

    /// The link's batch interface, if its transform or predicate comes from a plugin.
    fn as_batch_link(&mut self) -> Option<&mut BatchLink<R>> {
        None
    }

    /// The transform's interface for packed sink records, if it has one.
    fn as_packed(&mut self) -> Option<&mut dyn PackedTransform> {
        None
    }
}

/// A transform that also changes records in their [block](levada_connector_api::block).
pub trait PackedTransform {
    /// Does what [`Transform::apply`] does to a record that it keeps. After `None`, the caller discards the row, and passes
    /// the plain record to that function, which drops it or returns the error.
    fn apply_packed(&mut self, place: &TopicPartition, row: &mut PackedRow, cells: &mut Cells) -> Option<()>;
}

/// What one transform of a chain did with a record.
#[derive(Debug)]
pub enum Outcome<R> {
    /// The transform ran, and may have changed the record.
    Applied(R),
    /// Its predicate did not select the record.
    Skipped(R),
    /// The transform dropped the record.
    Dropped,
}

/// A transform class: its keys and what it does to a record of either kind.
trait Plugin: Sized + Send + 'static {
    /// Its keys, without a prefix.
    type Config: ConnectorConfig;

    /// Creates an instance. Only classes with a `$Key` or `$Value` suffix use `part`. The error names a key whose
    /// problem validation did not detect.
    fn new(part: Part, config: Self::Config) -> Result<Self, KeyError>;

    /// The paths of the value's fields on which the transform bases a decision. A record in which one of them is
    /// [unavailable] fails before [`Plugin::apply`].
    fn required_fields(&self) -> Vec<Vec<String>> {
        Vec::new()
    }

    /// Gives the connector's placeholder for [unavailable] values to a transform that handles them itself.
    fn set_placeholder(&mut self, _: &Arc<Placeholder>) {}

    /// See [`Transform::projection`].
    fn projection(&self, _later: &Projection) -> Projection {
        Projection::ALL
    }

    /// See [`Transform::as_packed`].
    fn as_packed(&mut self) -> Option<&mut dyn PackedTransform> {
        None
    }

    /// See [`Transform::apply`].
    fn apply<R: ConnectRecord>(&mut self, record: R) -> Result<Option<R>>;
}
