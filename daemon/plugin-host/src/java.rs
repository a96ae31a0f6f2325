//! The parts of the protocol that only the Java host uses: the other plugins that a JVM can load, the stages that run
//! inside a task, and the markers by which a source batch carries what its layout cannot express.

use crate::protocol::error_from_json;
use levada_connector_api::{Config, ConnectorError, SourceOffset, SourceRecord, Value};
use serde::Serialize;
use serde_json::Value as Json;
use std::{path::PathBuf, sync::Arc};

/// The topic of a record that stands for a withheld one. No real topic has this name.
const WITHHELD_TOPIC: &str = "\0";
/// The only member of an offset that deletes the stored one.
const DELETED_OFFSET: &str = "__levada.deleted";

/// A Java plugin of `plugin.path`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct JavaPlugin {
    /// The archive or directory.
    pub location: PathBuf,
    /// Its archives and class directories.
    pub class_path: Vec<PathBuf>,
    /// Changes when one of its files does.
    pub revision: String,
    /// The plugin classes that other plugins load from here.
    pub classes: Vec<String>,
}

/// The stages that a Java task runs itself, so that their values stay Java objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct InlineStages {
    /// If present, keys cross the socket as bytes.
    pub key_converter: Option<InlineClass>,
    /// If present, values cross the socket as bytes.
    pub value_converter: Option<InlineClass>,
    /// If present, headers cross the socket as bytes. It is present whenever another converter is.
    pub header_converter: Option<InlineClass>,
    /// First to last.
    pub transforms: Vec<InlineTransform>,
    /// `errors.retry.timeout`; negative for no limit.
    pub retry_timeout_ms: i64,
    /// Whether a value outside of Connect's data model would reach the value converter, and be rejected there. Only
    /// then may `errors.tolerance` skip a source record that has one.
    pub strict_converter: bool,
    /// The same for keys.
    pub strict_key_converter: bool,
}

/// A configured class of [`InlineStages`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct InlineClass {
    /// Its full name.
    pub class: String,
    /// Its plugin; `None` for a class of Kafka, which the host provides.
    pub location: Option<PathBuf>,
    /// Its configuration, without a prefix.
    pub config: Config,
}

/// A transform with its predicate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct InlineTransform {
    /// The transform.
    pub transform: InlineClass,
    /// Selects the records to transform.
    pub predicate: Option<InlineClass>,
    /// Whether the predicate is inverted.
    pub negate: bool,
}

/// The failure of an inline stage for one record.
#[derive(Debug, thiserror::Error)]
#[error("{class} failed")]
pub struct StageFailure {
    /// Connect's name of the stage, such as `VALUE_CONVERTER`.
    pub stage: String,
    /// The class that failed.
    pub class: String,
    /// Its exception.
    #[source]
    pub error: ConnectorError,
}

impl StageFailure {
    /// `None` unless `params` name a stage.
    pub(crate) fn from_json(params: &Json) -> Option<Self> {
        let (stage, class) = (params["stage"].as_str()?.to_owned(), params["class"].as_str()?.to_owned());
        Some(Self { stage, class, error: error_from_json(&params["error"]) })
    }

    /// The error with which a sink task reports this failure to its context.
    pub(crate) fn into_report(self) -> ConnectorError {
        ConnectorError::data("a stage failed").caused_by(self)
    }

    /// The failure within an error that a sink task has reported, or else that error.
    pub fn from_report(mut error: ConnectorError) -> Result<Self, ConnectorError> {
        match error.source.take().map(<dyn std::error::Error + Send + Sync>::downcast::<Self>) {
            Some(Ok(failure)) => Ok(*failure),
            Some(Err(source)) => Err(ConnectorError { source: Some(source), ..error }),
            None => Err(error),
        }
    }
}

/// Why a polled record has not left the JVM. A marker takes its place, so that it keeps its position among the
/// checkpoints and acknowledgements.
#[derive(Debug)]
pub enum Withheld {
    /// A transform dropped it.
    Dropped,
    /// A stage rejected it, or a batch cannot hold it. The topic is the record's.
    Failed(Arc<str>, StageFailure),
}

impl Withheld {
    /// Whether `record` is a marker.
    #[inline]
    pub fn is_marker(record: &SourceRecord) -> bool {
        &*record.topic == WITHHELD_TOPIC
    }

    /// `None` unless `record` is a valid marker.
    pub fn of(record: &SourceRecord) -> Option<Self> {
        match &record.value {
            _ if !Self::is_marker(record) => None,
            Value::Null => Some(Self::Dropped),
            Value::Bytes(json) => {
                let failure: Json = serde_json::from_slice(json).ok()?;
                Some(Self::Failed(failure["topic"].as_str()?.into(), StageFailure::from_json(&failure)?))
            }
            _ => None,
        }
    }
}

/// The offset to store for a checkpoint; `None` if a Java record's null offset deletes the stored one.
pub fn stored_offset(offset: &SourceOffset) -> Option<SourceOffset> {
    (offset.len() != 1 || !offset.contains_key(DELETED_OFFSET)).then(|| offset.clone())
}
