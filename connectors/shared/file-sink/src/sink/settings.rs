//! A storage sink's settings, independent of its key names and its target.

use super::{Compatibility, Content, Field, NativeTypes};
use crate::{
    native::{Rewriter, TextFallback},
    partition::{Partitioner, Zone},
    template::NameTemplate,
};
use levada_connector_api::{ConfigEnum, Declaration};
use levada_connector_support::TypingRule;
use levada_formats::{
    Compression, Format, ParquetOptions,
    avro::is_avro_name,
    typing::{Rules, Widening},
};
use std::{path::PathBuf, time::Duration};

/// How null values are handled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Nulls {
    /// They are errors.
    Fail,
    /// They are skipped, and with `true` also sent to the dead letter queue.
    Ignore(bool),
    /// Their keys are written to this encoded partition.
    Write(String),
    /// They are written like other values.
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

/// How files are named, and how records are assigned to them.
#[derive(Clone, Debug)]
pub enum Layout {
    /// `DIR/TOPIC/ENCODED/TOPIC+PARTITION+OFFSET`.
    Directories {
        /// First directory.
        topics_dir: String,
        /// The separator between directories.
        directory_delimiter: String,
        /// The separator between the parts of a name.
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
        /// The time zone of its timestamps.
        zone: Zone,
        /// Whether timestamps come from the records.
        event_time: bool,
    },
}

/// When the files of a topic partition are closed.
#[derive(Clone, Debug)]
pub struct Rotation {
    /// After this many records.
    pub records: Option<u64>,
    /// When a record is this many milliseconds later than the first.
    pub interval_ms: Option<i64>,
    /// At this wall-clock interval in milliseconds, counted from midnight.
    pub schedule_ms: Option<i64>,
    /// The time zone that defines midnight.
    pub zone: Zone,
    /// With `interval_ms`: when a record belongs to another encoded partition.
    pub on_change: bool,
    /// With `interval_ms`: whether late records are appended without closing files.
    pub append_late: bool,
    /// When this many files are open.
    pub max_open: Option<usize>,
    /// This many wall-clock milliseconds after their first record arrived.
    pub age_ms: Option<i64>,
}

/// One of the files that are written for the same records: their values, keys or headers.
#[derive(Clone, Debug)]
pub struct FileKind {
    /// The file name's extension.
    pub extension: String,
    /// Its format.
    pub format: Format,
    /// How it is compressed as a whole.
    pub compression: Compression,
    /// The compression level.
    pub level: Option<i32>,
    /// The parts of a record that it holds.
    pub content: Content,
}

/// A storage sink's settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The kinds of files: values first.
    pub kinds: Vec<FileKind>,
    /// How files are named.
    pub layout: Layout,
    /// When files are closed.
    pub rotation: Rotation,
    /// How values without a schema get one.
    pub typing: TypingRule,
    /// Whether a preset's column of integers may gain fractions.
    pub widens_integers: bool,
    /// Set if logical types become those of the file format.
    pub native_types: Option<NativeTypes>,
    /// How null values are handled.
    pub nulls: Nulls,
    /// How records with another schema are handled.
    pub compatibility: Compatibility,
    /// Whether records of another schema close files, by `compatibility`.
    pub closes_by_schema: bool,
    /// Whether a file keeps only its latest record.
    pub latest_only: bool,
    /// Whether a topic partition's files appear in the order of their first records.
    pub is_ordered: bool,
    /// The back-off before a failed write is retried.
    pub retry_backoff: Duration,
    /// Whether a sink without target records waits for the user if its earlier files seem to be on another disk.
    pub waits_on_empty_disk: bool,
    /// The task's memory for buffered records, in bytes.
    pub memory: usize,
    /// The task's limit for spilled records, in bytes.
    pub spill: u64,
    /// The directory of the spill files.
    pub spill_directory: PathBuf,
    /// The number of writer threads.
    pub threads: usize,
}

impl Settings {
    /// What the sink expects of its records, for the worker's pipeline checks.
    pub fn declaration(&self) -> Declaration {
        let mut declared = Declaration::default();
        let setting = |key: &str, value: &str| vec![(key.to_owned(), value.to_owned())];
        declared.fails_on_tombstones = match self.nulls {
            Nulls::Fail => Some(setting("behavior.on.null.values", "ignore")),
            Nulls::Keep if self.kinds.iter().any(|kind| kind.content.needs_value_schema()) => Some(Vec::new()),
            Nulls::Keep | Nulls::Ignore(_) | Nulls::Write(_) => None,
        };

        let Rotation { records, interval_ms, schedule_ms, age_ms, .. } = self.rotation;
        // With the records' own time, `rotate.interval.ms` closes a file only when a later record arrives.
        let timer = schedule_ms.or(age_ms).or(interval_ms.filter(|_| self.layout.uses_clock()));
        let waits = records != Some(1) && timer.is_none();
        declared.waits_without_timer = waits.then(|| setting("rotate.schedule.interval.ms", "60000"));
        declared
    }

    /// The rewriter for a kind of file. Files of raw keys or values have no types to convert.
    pub(super) fn rewriter(&self, FileKind { format, content, .. }: &FileKind) -> Option<Rewriter> {
        if matches!((format, content), (Format::Bytes { .. }, Content::Key | Content::Value)) {
            return None;
        }
        Rewriter::new(self.native_types?, format, content.has(Field::Key), content.has(Field::Value))
    }

    /// The check of one partition's values, with `native.types.adaptive`.
    pub(super) fn text_fallback(&self) -> Option<TextFallback> {
        TextFallback::new(self.native_types?, &self.kinds.first()?.format)
    }

    /// How the columns of schemaless values are inferred. A JSON file needs none, and gets each document as it is.
    pub(super) fn inference_rules(&self) -> Option<Rules> {
        let kind = self.kinds.first().filter(|kind| kind.format.has_one_schema() && kind.content.has(Field::Value))?;
        let mut rules = match self.typing {
            TypingRule::Infer => Rules::NESTED,
            TypingRule::Preset if self.widens_integers => Rules { widens: Widening::IfExact, ..Rules::FLAT },
            TypingRule::Preset => Rules::FLAT,
            _ => return None,
        };

        if matches!(kind.format, Format::Avro(_)) {
            rules.allows_name = is_avro_name;
        }
        Some(rules)
    }

    /// The only kind of file, if it is Parquet and keeps all records. Its records are then buffered as columns.
    pub(super) fn columnar_kind(&self) -> Option<(&FileKind, &ParquetOptions)> {
        let [kind @ FileKind { format: Format::Parquet(options), content, .. }] = &self.kinds[..] else {
            return None;
        };
        (!self.latest_only && !matches!(content, Content::Key)).then_some((kind, options))
    }

    /// Whether packed records reach their files without being unpacked.
    pub(super) fn reads_blocks(&self) -> bool {
        self.columnar_kind().is_some_and(|(kind, _)| matches!(kind.content, Content::Value))
    }

    /// The buffered bytes from which a file may be streamed to its encoder.
    pub(super) fn stream_bytes(&self) -> usize {
        self.memory / 16
    }

    /// Whether a file or its name depends on the records' keys.
    pub(super) fn reads_keys(&self) -> bool {
        self.kinds.iter().any(|kind| kind.content.has(Field::Key))
            || matches!(&self.layout, Layout::Template { template, .. } if template.has_key())
    }
}
