//! What a sink does, whatever the names of its keys and whatever holds its files.

use super::{Compatibility, Content, NativeTypes};
use crate::{
    TypingRule,
    partition::{Partitioner, Zone},
    template::NameTemplate,
};
use levada_connector_api::ConfigEnum;
use levada_formats::{Compression, Format};
use std::{path::PathBuf, time::Duration};

/// What becomes of null values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Nulls {
    /// They are errors.
    Fail,
    /// They are left out; with `true` the dead letter queue gets them.
    Ignore(bool),
    /// Their keys are written to this encoded partition.
    Write(String),
    /// They are values as others.
    Keep,
}

/// Where the directory `schema_name=NAME` is in an encoded partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub enum SchemaAffix {
    /// There is none.
    #[config(name = "NONE")]
    None,
    /// At its start.
    #[config(name = "PREFIX")]
    Prefix,
    /// At its end.
    #[config(name = "SUFFIX")]
    Suffix,
}

/// How files are named and records put into them.
#[derive(Clone, Debug)]
pub enum Layout {
    /// `DIR/TOPIC/ENCODED/TOPIC+PARTITION+OFFSET`.
    Directories {
        /// First directory.
        topics_dir: String,
        /// Between directories.
        directory_delimiter: String,
        /// Between the parts of a name.
        file_delimiter: String,
        /// Digits of an offset.
        pad_width: usize,
        /// Which encoded partition a record belongs to.
        partitioner: Partitioner,
        /// Where the name of the value's schema is in the encoded partition.
        schema_affix: SchemaAffix,
    },
    /// By a template.
    Template {
        /// The template.
        template: NameTemplate,
        /// Zone of its times.
        zone: Zone,
        /// Whether times are those of the records.
        event_time: bool,
    },
}

/// When the files of a topic partition are closed.
#[derive(Clone, Debug)]
pub struct Rotation {
    /// After so many records.
    pub records: Option<u64>,
    /// When records are so much later than the first, in milliseconds.
    pub interval_ms: Option<i64>,
    /// At these times by the clock, counted from midnight, in milliseconds.
    pub schedule_ms: Option<i64>,
    /// Zone of midnight.
    pub zone: Zone,
    /// With `interval_ms`: when a record belongs to another encoded partition.
    pub on_change: bool,
    /// With `interval_ms`: late records close nothing.
    pub append_late: bool,
    /// When so many are open.
    pub max_open: Option<usize>,
    /// So long after their first record came, by the clock, in milliseconds.
    pub age_ms: Option<i64>,
}

/// One of the files that a file of records becomes: its values, keys or headers.
#[derive(Clone, Debug)]
pub struct FileKind {
    /// What its name ends with.
    pub extension: String,
    /// Its format.
    pub format: Format,
    /// How it is compressed as a whole.
    pub compression: Compression,
    /// Level of that.
    pub level: Option<i32>,
    /// What of a record it has.
    pub content: Content,
}

/// What a sink does.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The kinds of files: values first.
    pub kinds: Vec<FileKind>,
    /// Names.
    pub layout: Layout,
    /// When files are closed.
    pub rotation: Rotation,
    /// Where values without a schema get one from.
    pub typing: TypingRule,
    /// Set if logical types become those of the file format.
    pub native_types: Option<NativeTypes>,
    /// What becomes of null values.
    pub nulls: Nulls,
    /// What becomes of records with another schema.
    pub compatibility: Compatibility,
    /// Whether records of another schema close files, by `compatibility`.
    pub closes_by_schema: bool,
    /// Whether a file has only the last record of its name.
    pub latest_only: bool,
    /// Wait before something is written again that could not be written.
    pub retry_backoff: Duration,
    /// Memory for records, of one task, in bytes.
    pub memory: usize,
    /// Bytes that may wait in files, of one task.
    pub spill: u64,
    /// Directory of these files.
    pub spill_directory: PathBuf,
    /// Files written at the same time.
    pub threads: usize,
}
