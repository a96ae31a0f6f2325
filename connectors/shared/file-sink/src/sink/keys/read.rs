//! Builds a sink's settings from the shared keys.

use super::{ContentKeys, LayoutKeys, OwnKeys, rules::simple};
use crate::{
    partition::{DatePattern, FieldPath, FieldRule, Partitioner, TimeRule, TimestampExtractor, Zone},
    sink::{Compatibility, Content, FileKind, Layout, NativeTypes, Nulls, Rotation, Settings},
};
use levada_connector_api::{
    Bytes, Config, Preset,
    config::{ConfigErrors, KeyError},
};
use levada_connector_support::{TypingRule, plain_json, table};
use levada_formats::{Compression, CsvOptions, Format, JsonOptions, ParquetOptions, avro::AvroOptions};
use std::{path::PathBuf, time::Duration};

/// The key in a task's configuration that holds the number of tasks that share the connector's memory.
pub const TASKS: &str = "levada.tasks";

/// Higher levels of zstd take several hundred megabytes for each open file (invariant 9).
const MAX_LEVEL: i32 = 19;

/// The compression of files whose format has none of its own.
#[derive(Clone, Copy, Debug)]
pub struct FileCompression {
    /// The codec.
    pub compression: Compression,
    /// Its level; `None` for its default.
    pub level: Option<i32>,
}

/// Collects configuration errors.
pub struct Errors<'a> {
    config: &'a Config,
    found: Vec<KeyError>,
}

impl<'a> Errors<'a> {
    /// Creates an empty list.
    pub fn new(config: &'a Config) -> Self {
        Self { config, found: Vec::new() }
    }

    /// Records an invalid value.
    pub fn add(&mut self, key: &str, reason: &str) {
        let given = self.config.get(key).map_or("", |value| value.trim());
        self.found.push(KeyError::invalid(key, given, reason));
    }

    /// Records a missing key.
    pub fn missing(&mut self, key: &str) {
        self.found.push(KeyError::missing(key));
    }

    /// Returns the value that was parsed from a key, or records the error.
    pub fn take<T>(&mut self, key: &str, result: levada_formats::Result<T>) -> Option<T> {
        result.map_err(|error| self.add(key, &error.to_string())).ok()
    }

    /// Fails if there are errors.
    pub fn check(self) -> Result<(), ConfigErrors> {
        if self.found.is_empty() { Ok(()) } else { Err(ConfigErrors(self.found)) }
    }
}

/// Builds the settings from the shared keys, which do not include `retry_backoff`.
pub fn settings(
    content: &ContentKeys,
    layout: &LayoutKeys,
    own: &OwnKeys,
    compression_settings: FileCompression,
    config: &Config,
) -> Result<Settings, ConfigErrors> {
    let mut errors = Errors::new(config);
    let partitioner = partitioner(layout, own.native_types, own.infer || plain_json::is_selected(config), &mut errors);
    let zone = Zone::named(if layout.zone.is_empty() { "UTC" } else { &layout.zone }).unwrap_or(Zone::utc());
    let positive = |number: i64| (number > 0).then_some(number);
    let nulls = match content.nulls.as_str() {
        "ignore" => Nulls::Ignore(content.report_nulls),
        "write" => {
            if !content.keys {
                errors.add(
                    "behavior.on.null.values",
                    "only the keys of null values are written; set store.kafka.keys to true",
                );
            }
            Nulls::Write(content.tombstones.clone())
        }
        _ => Nulls::Fail,
    };
    errors.check()?;
    let by_time = matches!(partitioner, Some(Partitioner::Time(_)));
    let settings = Settings {
        kinds: kinds(content, compression_settings),
        layout: Layout::Directories {
            topics_dir: layout.topics_dir.clone(),
            directory_delimiter: layout.directory_delimiter.clone(),
            file_delimiter: layout.file_delimiter.clone(),
            pad_width: layout.pad_width.max(0) as usize,
            partitioner: partitioner.unwrap_or(Partitioner::Topic(None)),
            schema_affix: layout.schema_affix,
        },
        rotation: Rotation {
            records: u64::try_from(layout.flush_size).ok(),
            interval_ms: positive(layout.interval_ms).filter(|_| by_time),
            schedule_ms: positive(layout.schedule_ms),
            zone,
            on_change: layout.on_change,
            append_late: layout.append_late,
            max_open: usize::try_from(layout.max_open).ok().filter(|max| *max > 0),
            age_ms: None,
        },
        nulls,
        compatibility: match content.compatibility.as_str() {
            "BACKWARD" => Compatibility::Backward,
            "FORWARD" => Compatibility::Forward,
            "FULL" => Compatibility::Full,
            _ => Compatibility::None,
        },
        typing: TypingRule::None,
        widens_integers: false,
        native_types: None,
        closes_by_schema: true,
        latest_only: false,
        is_ordered: false,
        retry_backoff: Duration::from_secs(5),
        waits_on_empty_disk: false,
        memory: 0,
        spill: 0,
        spill_directory: PathBuf::new(),
        threads: 4,
    };
    Ok(settings.sized(own, config))
}

impl Settings {
    /// Applies Levada's own keys, and divides their limits by the number of tasks.
    pub fn sized(mut self, own: &OwnKeys, config: &Config) -> Self {
        let tasks = config.get(TASKS).and_then(|tasks| tasks.parse().ok()).unwrap_or(1).max(1);
        self.memory = (own.memory.max(0) as usize / tasks).max(16 * 1024 * 1024);
        self.spill = own.spill.max(0) as u64 / tasks as u64;
        let directory = own.spill_directory.as_ref().filter(|directory| !directory.is_empty());
        self.spill_directory = directory.map_or_else(levada_connector_support::spill_directory, PathBuf::from);
        self.is_ordered = Preset::Changes.is_selected(config) || table::is_selected(config);
        self.typing = TypingRule::of_keys(own.schema_file.as_deref(), own.schema_times, own.infer)
            .with_preset(plain_json::is_selected(config))
            .validating(own.validate_schema);
        self.widens_integers = own.widens_integers;
        self.native_types = own.native_types.then_some(NativeTypes {
            decimal_scale: own.decimal_scale,
            is_adaptive: own.adapts_types,
            has_uuid_type: own.has_uuid_type,
            is_portable: own.is_portable,
        });
        // Limit the row group size, so that several row groups fit in memory at the same time.
        for kind in &mut self.kinds {
            if let Format::Parquet(options) = &mut kind.format {
                options.row_group_bytes = self.memory / 4;
            }
        }
        self
    }
}

fn partitioner(layout: &LayoutKeys, iso_times: bool, infers: bool, errors: &mut Errors<'_>) -> Option<Partitioner> {
    let path = |name: &String| FieldPath::new(name).optional_without_schema(infers);
    let class = simple(&layout.partitioner);
    let (format, duration) = match class {
        "DefaultPartitioner" => return Some(Partitioner::Topic(None)),
        "FlatPartitioner" => return Some(Partitioner::Flat),
        "FieldPartitioner" => {
            if layout.fields.is_empty() {
                errors.add("partition.field.name", "FieldPartitioner needs the names of one or more fields");
            }
            let fields = layout.fields.iter().map(path).collect();
            let delimiter = layout.directory_delimiter.clone();
            return Some(Partitioner::Fields(FieldRule { fields, delimiter, iso_times }));
        }
        "DailyPartitioner" => ("'year'=YYYY/'month'=MM/'day'=dd", 86_400_000),
        "HourlyPartitioner" => ("'year'=YYYY/'month'=MM/'day'=dd/'hour'=HH", 3_600_000),
        _ => (layout.path_format.as_str(), layout.duration_ms),
    };
    if format.is_empty() {
        errors.add("path.format", "TimeBasedPartitioner needs a pattern, such as 'year'=YYYY/'month'=MM/'day'=dd");
    }
    if duration <= 0 {
        errors.add("partition.duration.ms", "TimeBasedPartitioner needs the time that a partition spans");
    }
    // The patterns of daily and hourly partitions use the configured delimiter.
    let own = class != "TimeBasedPartitioner";
    let format = if own { format.replace('/', &layout.directory_delimiter) } else { format.to_owned() };
    let pattern = errors.take("path.format", DatePattern::parse(&format))?;
    let english = layout.locale.is_empty() || layout.locale.get(..2).is_some_and(|two| two.eq_ignore_ascii_case("en"));
    if pattern.has_names() && !english {
        errors.add("locale", "names of months and days are English; use en, or numbers in path.format");
    }
    let zone = errors.take("timezone", Zone::named(if layout.zone.is_empty() { "UTC" } else { &layout.zone }))?;
    let extractor = simple(&layout.extractor);
    let extractor = match extractor.strip_suffix("TimestampExtractor").unwrap_or(extractor) {
        "Record" => TimestampExtractor::Record,
        "RecordField" if layout.is_time_optional => TimestampExtractor::OptionalField(path(&layout.time_field)),
        "RecordField" => TimestampExtractor::Field(path(&layout.time_field)),
        _ => TimestampExtractor::Wallclock,
    };
    Some(Partitioner::Time(Box::new(TimeRule::new(pattern, duration, zone, extractor))))
}

fn kinds(content: &ContentKeys, compression_settings: FileCompression) -> Vec<FileKind> {
    let kind = |class: &str, middle: &str, part: Content| {
        let json = JsonOptions { decimals: content.decimals, array: false };
        let parquet = ParquetOptions { codec: content.parquet_codec, ..ParquetOptions::default() };
        let separator = content.bytes_separator.clone().unwrap_or_else(|| "\n".to_owned());
        let format = match simple(class) {
            "AvroFormat" => Format::Avro(AvroOptions { codec: content.avro_codec }),
            "ParquetFormat" => Format::Parquet(parquet),
            "CsvFormat" => Format::Csv(CsvOptions::default()),
            "ByteArrayFormat" => Format::Bytes { separator: Bytes::from(separator) },
            _ => Format::Json(json),
        };
        let compression = if format.compresses() { Compression::None } else { compression_settings.compression };
        let own = if matches!(format, Format::Bytes { .. }) { &content.bytes_extension } else { format.extension() };
        let extension = format!("{middle}{own}{}", compression.extension());
        FileKind {
            extension,
            format,
            compression,
            level: compression_settings.level.map(|level| level.min(MAX_LEVEL)),
            content: part,
        }
    };
    let mut kinds = vec![kind(&content.format, "", Content::Value)];
    if content.keys {
        kinds.push(kind(&content.keys_format, ".keys", Content::Key));
    }
    if content.headers {
        kinds.push(kind(&content.headers_format, ".headers", Content::Headers));
    }
    if content.timestamps {
        kinds.push(kind("JsonFormat", ".timestamps", Content::Timestamp));
    }
    kinds
}
