//! Assigns records to files, and names the files.

use super::{Layout, NameRange, SchemaAffix, confine::confine};
use crate::name_range::Piece;
use crate::partition::Partitioner;
use crate::template::NameValues;
use levada_connector_api::{TopicPartition, block::RecordRef};
use levada_formats::Result;
use std::{collections::HashMap, sync::Arc};

/// Where a record belongs.
#[derive(Clone, Debug)]
pub struct Placed {
    /// Records with the same path go to the same file until it is closed.
    pub path: Arc<str>,
    /// The record's time in milliseconds since the epoch, if the layout is time-based.
    pub time: Option<i64>,
}

impl Layout {
    /// What all names begin with.
    pub fn prefix(&self) -> String {
        match self {
            Self::Directories { topics_dir, .. } if topics_dir.is_empty() => String::new(),
            Self::Directories { topics_dir, directory_delimiter, .. } => format!("{topics_dir}{directory_delimiter}"),
            Self::Template { template, .. } => template.prefix().to_owned(),
        }
    }

    /// Whether names depend on when a record is written.
    pub(crate) fn uses_clock(&self) -> bool {
        match self {
            Self::Directories { partitioner, .. } => partitioner.uses_clock(),
            Self::Template { template, event_time, .. } => {
                template.has_date() || (template.has_timestamp() && !event_time)
            }
        }
    }

    /// Whether a partition's records have the same place if they have the same topic and schema.
    pub(super) fn places_runs(&self) -> bool {
        matches!(self, Self::Directories { partitioner: Partitioner::Topic(_) | Partitioner::Flat, .. })
    }

    /// The possible names of a topic partition's files. Returns `None` if names do not identify the partition.
    pub(crate) fn name_range(&self, place: &TopicPartition) -> Option<NameRange> {
        match self {
            Self::Directories { topics_dir, directory_delimiter: delimiter, file_delimiter, partitioner, .. } => {
                let TopicPartition { topic, partition } = place;
                let top = if topics_dir.is_empty() { String::new() } else { format!("{topics_dir}{delimiter}") };
                let directory = Piece::Text(format!("{top}{topic}{delimiter}"));
                let delimiter = if matches!(partitioner, Partitioner::Flat) { "" } else { delimiter };
                let file = Piece::Text(format!("{delimiter}{topic}{file_delimiter}{partition}{file_delimiter}"));
                Some(NameRange(vec![directory, Piece::Any, file, Piece::Any]))
            }
            Self::Template { template, .. } => template.name_range(place),
        }
    }

    /// Whether every file name contains the offset at which its topic partition's open files begin.
    pub(crate) fn names_partition_start(&self) -> bool {
        matches!(self, Self::Template { template, .. } if !template.has_key())
    }

    /// Keeps partitioning by the same columns. `fields` has their present fields by their names in the files.
    pub(super) fn follow_renames(&mut self, fields: &HashMap<String, String>) {
        if let Self::Directories { partitioner, .. } = self {
            partitioner.fields_mut().iter_mut().for_each(|path| path.follow_renames(fields));
        }
    }

    /// Assigns a record to a file. `now` is the wall-clock time.
    pub fn place(&mut self, record: RecordRef<'_>, now: i64) -> Result<Placed> {
        match self {
            Self::Directories { partitioner, schema_affix, directory_delimiter: delimiter, .. } => {
                let found = partitioner.partition(record, now)?;
                let schema = record.value_schema().and_then(|schema| schema.name.as_deref()).unwrap_or("null");
                let path = match schema_affix {
                    SchemaAffix::None => found.path,
                    _ if matches!(partitioner, Partitioner::Flat) => format!("schema_name={schema}").into(),
                    SchemaAffix::Prefix => format!("schema_name={schema}{delimiter}{}", found.path).into(),
                    SchemaAffix::Suffix => format!("{}{delimiter}schema_name={schema}", found.path).into(),
                };
                Ok(Placed { path, time: found.time })
            }
            Self::Template { .. } => Ok(Placed { path: self.name(record, "", 0, now), time: None }),
        }
    }

    /// The name, without its extension, of the file that starts with this record. `start` is the offset in the name.
    pub fn name(&self, record: RecordRef<'_>, path: &str, start: i64, now: i64) -> Arc<str> {
        match self {
            Self::Directories {
                topics_dir,
                directory_delimiter: delimiter,
                file_delimiter,
                pad_width,
                partitioner,
                ..
            } => {
                let topic = record.topic();
                let top = if topics_dir.is_empty() { String::new() } else { format!("{topics_dir}{delimiter}") };
                let file = format!("{topic}{file_delimiter}{}{file_delimiter}{start:0pad_width$}", record.partition());
                let after_path =
                    if path.is_empty() && matches!(partitioner, Partitioner::Flat) { "" } else { delimiter };
                confine(&format!("{top}{topic}{delimiter}{path}{after_path}{file}"), !top.is_empty())
            }
            Self::Template { template, zone, event_time } => {
                let local = |time: i64| time.saturating_add(zone.offset_ms(time));
                let name = template.name(&NameValues {
                    record,
                    start_offset: start,
                    local_ms: local(if *event_time { record.timestamp() } else { now }),
                    clock_ms: now,
                    local_clock_ms: local(now),
                });
                confine(&name, template.starts_with_text())
            }
        }
    }
}
