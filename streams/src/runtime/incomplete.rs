//! The report that an application has missed records of its input.

use crate::topology::Topology;
use levada_client::consumer::Lost;
use levada_env::Env;
use levada_streams_protocol::Loss;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{collections::BTreeSet, fmt};

/// An input partition of which the results lack records or columns. Its `Display` includes the remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncompleteInput {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// What is missing. Of several losses of records in a partition, this is the last.
    pub loss: InputLoss,
    is_cdc_table: bool,
    #[serde(default)]
    columns: Vec<String>,
}

/// How records of an input were lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum InputLoss {
    /// A table was not read from its first record, usually because retention had deleted it.
    MissingStart {
        /// The offset at which reading began.
        first_offset: i64,
    },
    /// Records were deleted or lost before they were read.
    Gap {
        /// The first missing offset.
        start_offset: i64,
        /// The offset after the last missing one.
        end_offset: i64,
    },
    /// The topic no longer exists.
    TopicDeleted,
    /// The topic was deleted and created again.
    TopicRecreated,
    /// A column was renamed or dropped, so the field that reads it has become `None` or its default.
    MissingColumn {
        /// The offset of the row that showed it.
        offset: i64,
    },
    /// A table's key type lacks a column of the primary key, so different rows can replace each other.
    PartialKey {
        /// The offset of the row that showed it.
        offset: i64,
    },
    /// The cluster was restored, so the targets of a `Produced::cdc` topic can have rows that the state does not know.
    /// The report names that output topic.
    Restored,
    /// The topic has librdkafka's default partitioner, and is joined with one that has Java's. The report names
    /// partition 0, and applies to all.
    OtherPartitioner,
    /// Rows that the source has read from its table came too late for their windows, or reached a pattern out of order.
    UnorderedRows,
    /// A repair has changed or removed rows that windows or patterns had already counted.
    CorrectedRows,
}

impl InputLoss {
    /// Whether it concerns a whole topic, rather than the records of one partition.
    fn is_of_topic(self) -> bool {
        matches!(self, Self::Restored | Self::OtherPartitioner | Self::UnorderedRows | Self::CorrectedRows)
    }

    /// The label `reason` of the metric.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::MissingStart { .. } => "missing_start",
            Self::Gap { .. } => "gap",
            Self::TopicDeleted => "topic_deleted",
            Self::TopicRecreated => "topic_recreated",
            Self::MissingColumn { .. } => "missing_column",
            Self::PartialKey { .. } => "partial_key",
            Self::Restored => "restored",
            Self::OtherPartitioner => "other_partitioner",
            Self::UnorderedRows => "unordered_rows",
            Self::CorrectedRows => "corrected_rows",
        }
    }
}

impl IncompleteInput {
    pub(super) fn new(topology: &Topology, topic: &str, partition: i32, loss: InputLoss) -> Self {
        let is_cdc_table = topology.is_cdc_table(topic);
        Self { topic: topic.to_owned(), partition, loss, is_cdc_table, columns: Vec::new() }
    }

    pub(super) fn with_columns(self, columns: &BTreeSet<String>) -> Self {
        Self { columns: columns.iter().cloned().collect(), ..self }
    }

    /// A report replaces the earlier one with the same subject.
    pub(super) fn subject(&self) -> String {
        let partition = format!("{}/{}", self.topic, self.partition);
        if self.columns.is_empty() && !self.loss.is_of_topic() {
            partition
        } else {
            format!("{partition}/{}", self.loss.label())
        }
    }

    pub(super) fn gap(topology: &Topology, lost: &Lost) -> Self {
        Self::new(
            topology,
            &lost.topic,
            lost.partition,
            InputLoss::Gap { start_offset: lost.from, end_offset: lost.to },
        )
    }

    /// Whether a truncation at this offset comes after the missing records, which then no longer matter.
    pub(super) fn ends_with_truncation(&self, topic: &str, offset: i64) -> bool {
        let is_after = match self.loss {
            InputLoss::Gap { end_offset, .. } => offset >= end_offset,
            InputLoss::MissingStart { .. } | InputLoss::TopicRecreated => true,
            InputLoss::MissingColumn { offset: row } | InputLoss::PartialKey { offset: row } => offset > row,
            InputLoss::TopicDeleted
            | InputLoss::Restored
            | InputLoss::OtherPartitioner
            | InputLoss::UnorderedRows
            | InputLoss::CorrectedRows => false,
        };
        self.topic == topic && is_after
    }

    pub(super) fn log(&self) {
        tracing::error!(reason = self.loss.label(), "{self}");
    }

    /// Its value in the application's metadata, which the worker reads too.
    pub(super) fn entry(&self) -> Value {
        let lacks_start = matches!(self.loss, InputLoss::MissingStart { .. });
        let lacks_records = lacks_start || matches!(self.loss, InputLoss::Gap { .. } | InputLoss::TopicRecreated);
        let shown = Loss {
            topic: self.topic.clone(),
            message: self.message(),
            advice: self.preparation().unwrap_or_default().to_owned(),
            needs_reset: self.needs_reset(),
            needs_rows: self.is_cdc_table && lacks_records,
            lacks_start,
            found_at_ms: Env::real().clock.wall_ms(),
        };

        let parts = [json!(self), json!(shown)];
        Value::Object(parts.iter().filter_map(Value::as_object).flat_map(Clone::clone).collect())
    }

    fn message(&self) -> String {
        let Self { topic, partition, .. } = self;
        let columns = self.columns.join("`, `");

        let cause = match self.loss {
            InputLoss::Restored => {
                format!(
                    "the cluster was restored, so the targets of {topic} can have rows that the application does not know"
                )
            }
            InputLoss::OtherPartitioner => format!(
                "a join misses matches, because {topic} has librdkafka's default partitioner and the other topic has Java's"
            ),
            InputLoss::UnorderedRows => {
                format!("windows or patterns can be wrong, because rows of {topic} were not read in the order of time")
            }
            InputLoss::CorrectedRows => {
                format!(
                    "windows or patterns can be wrong, because a repair has changed rows of {topic} that they had counted"
                )
            }
            InputLoss::MissingStart { first_offset } => {
                format!("its table lacks the records before offset {first_offset}")
            }
            InputLoss::Gap { start_offset, end_offset } => {
                format!("offsets {start_offset} to {} were gone before they were read", end_offset - 1)
            }
            InputLoss::TopicDeleted => "the topic was deleted".to_owned(),
            InputLoss::TopicRecreated => "the topic was deleted and created again".to_owned(),
            InputLoss::MissingColumn { offset } => {
                format!("the row at offset {offset} lacks `{columns}`, which earlier rows had")
            }
            InputLoss::PartialKey { .. } => format!("the key's type lacks `{columns}`, so rows can replace each other"),
        };

        if self.loss.is_of_topic() {
            return cause;
        }
        format!("the input {topic}-{partition} is incomplete, so results can be wrong: {cause}")
    }

    fn needs_reset(&self) -> bool {
        self.loss.is_of_topic() || matches!(self.loss, InputLoss::PartialKey { .. })
    }

    /// What has to precede the reset or the resynchronization.
    fn preparation(&self) -> Option<&'static str> {
        Some(match self.loss {
            InputLoss::Restored => {
                "Wait until their sinks run, or call `dismiss_incomplete_input` if the restore has lost nothing"
            }
            InputLoss::OtherPartitioner => "Call `repartition` on its stream before the join",
            InputLoss::UnorderedRows | InputLoss::CorrectedRows => {
                "Check that the topic is read with `table` and `with_timestamps`"
            }
            InputLoss::PartialKey { .. } => {
                "Complete the type, or call `dismiss_incomplete_input` if its fields are unique"
            }
            InputLoss::MissingColumn { .. } => "Give the field `#[serde(alias = \"NEW_NAME\")]`, or remove it",
            InputLoss::MissingStart { .. }
            | InputLoss::Gap { .. }
            | InputLoss::TopicDeleted
            | InputLoss::TopicRecreated => return None,
        })
    }
}

impl fmt::Display for IncompleteInput {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}. ", self.message())?;
        if let Some(preparation) = self.preparation() {
            write!(out, "{preparation}. ")?;
        }

        out.write_str(if self.needs_reset() {
            "To correct the results, stop all instances and run `levada-streams-reset`"
        } else if self.is_cdc_table {
            "Run `levada resync SOURCE TABLE`; unless the source has preset=changes, then call \
             `dismiss_incomplete_input`"
        } else {
            "Write the missing records again if you can, and then call `dismiss_incomplete_input`"
        })
    }
}
