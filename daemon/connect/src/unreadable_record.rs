//! A record that a sink's converter cannot read. It cannot be edited, so a sink gets past it only by skipping it.

use levada_connector_api::Remedy;
use serde::{Deserialize, Serialize};

const FRAME_START: &str = "\tat convert(";

/// Where such a record is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnreadableRecord {
    /// The key that names the converter, such as `value.converter`.
    pub converter_key: String,
    /// Its topic.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
}

impl UnreadableRecord {
    /// Its line in the trace of a failed task, which is all that other workers know of the failure.
    pub(crate) fn frame(&self) -> String {
        let Self { converter_key, topic, partition, offset } = self;
        format!("{FRAME_START}{converter_key} {topic} {partition} {offset})")
    }

    /// The record at which a task has failed with this trace.
    pub fn of_trace(trace: &str) -> Option<Self> {
        let fields = trace.lines().find_map(|line| line.strip_prefix(FRAME_START)?.strip_suffix(')'))?;
        let [converter_key, topic, partition, offset] = fields.split(' ').collect::<Vec<_>>()[..] else { return None };

        Some(Self {
            converter_key: converter_key.to_owned(),
            topic: topic.to_owned(),
            partition: partition.parse().ok()?,
            offset: offset.parse().ok()?,
        })
    }

    /// The command that moves `sink` past it. It is no `Fix`, because only a person may give up a record.
    pub fn skip(&self, sink: &str) -> Remedy {
        let position = format!("{}/{}={}", self.topic, self.partition, self.offset.saturating_add(1));
        let instruction = "If the record does not belong in its topic, skip it with";

        let mut remedy = Remedy::levada(instruction, "offsets set", &[sink, &position], &["--stop"]);
        remedy.caution = Some("The target never gets a skipped record".to_owned());
        remedy
    }
}
