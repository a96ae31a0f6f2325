//! Keys that sinks of files share: those of Confluent's storage connectors, and Levada's own.

mod advice;
pub mod preset;
mod read;
pub mod rules;

pub use advice::advice;
pub(super) use advice::shared_names;
pub use read::{Errors, FileCompression, TASKS, settings};

use super::SchemaAffix;
use levada_connector_api::ConnectorConfig;
use levada_formats::{
    DecimalFormat, ParquetCodec,
    avro::AvroCodec,
    typing::{Given, Times},
};

/// What is in the files.
#[derive(Clone, Debug, ConnectorConfig)]
pub struct ContentKeys {
    /// Format of the files: `JsonFormat`, `AvroFormat`, `ParquetFormat`, `CsvFormat` or `ByteArrayFormat`. Confluent's
    /// fully qualified class names, such as `io.confluent.connect.s3.format.json.JsonFormat`, are also accepted.
    #[config(key = "format.class", required, check = rules::value_format_class, importance = "high", group = "Format")]
    #[config(display = "File format")]
    pub format: String,
    /// Compression codec for Avro files.
    #[config(key = "avro.codec", default = "null", importance = "low", group = "Format")]
    pub avro_codec: AvroCodec,
    /// Compression codec for Parquet files.
    #[config(key = "parquet.codec", default = "snappy", importance = "low", group = "Format")]
    pub parquet_codec: ParquetCodec,
    /// Format of decimals in JSON files: `BASE64` or `NUMERIC`.
    #[config(key = "json.decimal.format", default = "BASE64", importance = "low", group = "Format")]
    pub decimals: DecimalFormat,
    /// File name extension of `ByteArrayFormat` files.
    #[config(key = "format.bytearray.extension", default = ".bin", importance = "low", group = "Format")]
    pub bytes_extension: String,
    /// Separator after each value in `ByteArrayFormat` files; by default, a line break.
    #[config(key = "format.bytearray.separator", importance = "low", group = "Format")]
    pub bytes_separator: Option<String>,
    /// How to handle records with a null value: `fail`, `ignore` or `write`, which needs `store.kafka.keys=true`.
    #[config(key = "behavior.on.null.values", default = "fail", one_of("fail", "ignore", "write"), group = "Format")]
    pub nulls: String,
    /// With `behavior.on.null.values=write`, the name of the partition directory (encoded partition) to which
    /// tombstones are written.
    #[config(key = "tombstone.encoded.partition", default = "tombstone", importance = "low", group = "Format")]
    pub tombstones: String,
    /// Whether records skipped by `behavior.on.null.values=ignore` are sent to the dead letter queue, if one is
    /// configured.
    #[config(key = "report.null.values.to.dlq", default = "true", importance = "low", group = "Format")]
    pub report_nulls: bool,
    /// Whether record keys are written to separate files alongside the value files.
    #[config(key = "store.kafka.keys", default = "false", importance = "low", group = "Format")]
    pub keys: bool,
    /// Format of the key files that `store.kafka.keys=true` writes.
    #[config(
        key = "keys.format.class",
        default = "io.confluent.connect.s3.format.avro.AvroFormat",
        check = rules::format_class,
        importance = "low",
        group = "Format"
    )]
    pub keys_format: String,
    /// Whether record headers are written to separate files alongside the value files.
    #[config(key = "store.kafka.headers", default = "false", importance = "low", group = "Format")]
    pub headers: bool,
    /// Format of the header files that `store.kafka.headers=true` writes.
    #[config(
        key = "headers.format.class",
        default = "io.confluent.connect.s3.format.avro.AvroFormat",
        check = rules::format_class,
        importance = "low",
        group = "Format"
    )]
    pub headers_format: String,
    /// Whether record timestamps are written to separate files alongside the value files. Specific to Levada.
    #[config(key = "store.kafka.timestamps", default = "false", importance = "low", group = "Format")]
    pub timestamps: bool,
    /// How to handle a record whose schema differs from that of the open file. `NONE` closes the file. `BACKWARD` and
    /// `FULL` project records with an older schema version onto the file's schema. `FORWARD` does so for records with a
    /// newer version, which lose their new fields. A change of a field's logical type or scale always closes the file.
    #[config(
        key = "schema.compatibility",
        default = "NONE",
        one_of("NONE", "BACKWARD", "FORWARD", "FULL"),
        importance = "high",
        group = "Format"
    )]
    pub compatibility: String,
    /// Has no effect: Avro schemas always keep the names from the Connect schema.
    #[config(key = "enhanced.avro.schema.support", default = "true", importance = "low", group = "Format")]
    pub enhanced: bool,
    /// Has no effect: Avro schemas always keep the names from the Connect schema.
    #[config(key = "connect.meta.data", default = "true", importance = "low", group = "Format")]
    pub metadata: bool,
    /// Has no effect: maps with optional keys are written as lists of entries.
    #[config(key = "allow.optional.map.keys", default = "false", importance = "low", group = "Format")]
    pub optional_keys: bool,
    /// Has no effect: schemas are kept as long as records use them.
    #[config(key = "schema.cache.size", default = "1000", importance = "low", group = "Format")]
    pub cache: i32,
}

/// Which record goes to which file.
#[derive(Clone, Debug, ConnectorConfig)]
pub struct LayoutKeys {
    /// Number of records from one topic partition after which its open files are closed.
    #[config(key = "flush.size", required, min = 1, importance = "high", group = "Files")]
    pub flush_size: i32,
    /// Maximum time span of the records in a file, measured by their timestamps; the file is then closed. Requires a
    /// time-based partitioner. -1 disables this rotation.
    #[config(key = "rotate.interval.ms", default = "-1", importance = "high", group = "Files")]
    pub interval_ms: i64,
    /// Wall-clock interval at which files are closed, counted from midnight in `timezone`. -1 disables scheduled
    /// rotation.
    #[config(
        key = "rotate.schedule.interval.ms",
        default = "-1",
        group = "Files",
        display = "Time between files (ms)"
    )]
    pub schedule_ms: i64,
    /// With `rotate.interval.ms`, whether the open files are closed when a record belongs to a different partition
    /// directory (encoded partition).
    #[config(key = "rotate.file.on.partition.change", default = "true", importance = "low", group = "Files")]
    pub on_change: bool,
    /// With `rotate.interval.ms`, whether a late record is appended to the open file for its time period without
    /// closing the other open files.
    #[config(key = "append.late.data", default = "false", importance = "low", group = "Files")]
    pub append_late: bool,
    /// Maximum number of open files per topic partition. When another one is needed, all of them are closed. -1 for no
    /// limit.
    #[config(key = "partitioner.max.open.files", default = "-1", importance = "low", group = "Files")]
    pub max_open: i32,
    /// Has no effect: writing files does not block record processing.
    #[config(key = "max.write.duration.ms", default = "9223372036854775807", importance = "low", group = "Files")]
    pub max_write: i64,
    /// Top-level directory under which the files are written. May be empty.
    #[config(key = "topics.dir", default = "topics", importance = "high", group = "Files", display = "Prefix")]
    pub topics_dir: String,
    /// Separator between directories.
    #[config(key = "directory.delim", default = "/", group = "Files")]
    pub directory_delimiter: String,
    /// Separator between the parts of a file's name.
    #[config(key = "file.delim", default = "+", group = "Files")]
    pub file_delimiter: String,
    /// Number of digits to which the offset in a file name is padded with zeros.
    #[config(
        key = "filename.offset.zero.pad.width",
        default = "10",
        min = 0,
        max = 100,
        importance = "low",
        group = "Files"
    )]
    pub pad_width: i32,
    /// Partitioner that assigns records to directories: `DefaultPartitioner`, `FieldPartitioner`,
    /// `TimeBasedPartitioner`, `DailyPartitioner` or `HourlyPartitioner`. Levada's `FlatPartitioner` writes all files of a
    /// topic into one directory.
    #[config(
        key = "partitioner.class",
        default = "io.confluent.connect.storage.partitioner.DefaultPartitioner",
        check = rules::partitioner_class,
        importance = "high",
        group = "Partitioner"
    )]
    pub partitioner: String,
    /// Record fields by which `FieldPartitioner` partitions the files.
    #[config(key = "partition.field.name", default = "", group = "Partitioner")]
    pub fields: Vec<String>,
    /// Time span covered by each partition directory of `TimeBasedPartitioner`.
    #[config(key = "partition.duration.ms", default = "-1", group = "Partitioner")]
    pub duration_ms: i64,
    /// Date pattern for the directories of `TimeBasedPartitioner`, such as `'year'=YYYY/'month'=MM/'day'=dd`.
    #[config(key = "path.format", default = "", group = "Partitioner")]
    pub path_format: String,
    /// Locale for month and day names in directory names. Only English is supported.
    #[config(key = "locale", default = "", group = "Partitioner")]
    pub locale: String,
    /// Time zone for time-based partitioning and scheduled rotation, such as `Europe/Berlin`. If empty, UTC is used.
    #[config(key = "timezone", default = "", check = rules::zone, group = "Partitioner")]
    pub zone: String,
    /// Source of the timestamp for time-based partitioning: `Wallclock`, `Record` or `RecordField`.
    #[config(key = "timestamp.extractor", default = "Wallclock", check = rules::extractor, group = "Partitioner")]
    pub extractor: String,
    /// With `timestamp.extractor=RecordField`, the field that holds the timestamp. It is interpreted according to its
    /// logical type; a plain number is in milliseconds.
    #[config(key = "timestamp.field", default = "timestamp", group = "Partitioner")]
    pub time_field: String,
    /// Whether a record whose `timestamp.field` is null, infinite or an invalid date of a CDC source goes to a directory
    /// such as `year=null/month=null`. Otherwise it is an error. Specific to Levada.
    #[config(key = "timestamp.field.optional", default = "false", importance = "low", group = "Partitioner")]
    pub is_time_optional: bool,
    /// Whether paths include a `schema_name=NAME` directory with the name of the value's schema: `PREFIX` adds it
    /// before the partitioner's directories, and `SUFFIX` after them.
    #[config(key = "s3.schema.partition.affix.type", default = "NONE", importance = "low", group = "Partitioner")]
    pub schema_affix: SchemaAffix,
}

/// Keys of Levada's own.
#[derive(Clone, Debug, ConnectorConfig)]
#[config(rule = preset::conflicts)]
pub struct OwnKeys {
    /// `changes` selects the defaults for the topics of a CDC source with the same preset: a row for each change, in Parquet
    /// files with native types, and a directory for each table. `table` turns plain JSON and imported files into typed
    /// Parquet files, with a directory for each topic. Their columns `__key`, `__op` and `__offset` give the current rows.
    /// `json` does the same without these columns. Explicit keys override a preset's defaults.
    #[config(key = "preset", check = preset::check, importance = "high", group = "Levada")]
    pub preset: Option<String>,
    /// Whether Debezium's and Avro's date, time, decimal, UUID and JSON types are written as the native types of the
    /// file format. In JSON and CSV files they become ISO 8601 strings and exact numbers. This changes the schema of
    /// the files.
    #[config(key = "native.types", default = "false", group = "Levada")]
    pub native_types: bool,
    /// With `native.types`, the scale used in Parquet and Avro files for a `numeric` that has no declared scale; the
    /// precision is 38. A value that does not fit is never rounded.
    #[config(
        key = "native.types.decimal.scale",
        default = "9",
        min = 0,
        max = 38,
        importance = "low",
        group = "Levada"
    )]
    pub decimal_scale: i32,
    /// With `native.types`, whether a Parquet decimal has its declared precision instead of 38, and whether a column becomes text
    /// in new files once it has a decimal or a time that its type cannot hold. Otherwise such a value is an error.
    #[config(key = "native.types.adaptive", default = "false", importance = "low", group = "Levada")]
    pub adapts_types: bool,
    /// With `native.types`, whether a UUID gets the format's UUID type. Otherwise it is a string, which Spark needs in
    /// Parquet files.
    #[config(key = "native.types.uuid", default = "true", importance = "low", group = "Levada")]
    pub has_uuid_type: bool,
    /// With `native.types`, whether files have only types that all common warehouses read. Times of day, UUIDs and JSON are
    /// then strings, and timestamps are finite and have at most microseconds.
    #[config(key = "native.types.portable", default = "false", group = "Levada")]
    pub is_portable: bool,
    /// Memory for buffering records until they are written, shared by the connector's tasks. Records that do not fit
    /// are spilled to disk.
    #[config(key = "buffer.memory.bytes", default = "67108864", min = 16777216, importance = "low", group = "Levada")]
    pub memory: i64,
    /// Maximum bytes of buffered records that are spilled to disk. Above this limit, output files are closed early,
    /// which makes them smaller.
    #[config(key = "buffer.spill.max.bytes", default = "10737418240", min = 0, importance = "low", group = "Levada")]
    pub spill: i64,
    /// Directory for buffered records that are spilled to disk. By default, the node's data directory.
    #[config(key = "buffer.spill.directory", importance = "low", group = "Local files")]
    pub spill_directory: Option<String>,
    /// Path of a JSON Schema file that provides the schema for schemaless values, so that plain JSON can be written as
    /// Parquet or Avro.
    #[config(key = "schemaless.schema.file", check = check_schema, importance = "low", group = "Local files")]
    pub schema_file: Option<String>,
    /// Whether each value is validated against `schemaless.schema.file` before it is written. Invalid records are
    /// handled according to `errors.tolerance`.
    #[config(key = "schemaless.schema.validate", default = "false", importance = "low", group = "Levada")]
    pub validate_schema: bool,
    /// How much of a `date-time` of `schemaless.schema.file` is kept. `exact` keeps microseconds, and rejects a finer time.
    /// `micros` and `millis` truncate it.
    #[config(key = "schemaless.schema.times", default = "exact", importance = "low", group = "Levada")]
    pub schema_times: Times,
    /// Whether to infer a schema for schemaless values from the records of the topic.
    #[config(key = "schemaless.schema.infer", default = "false", importance = "low", group = "Levada")]
    pub infer: bool,
    /// With `preset=json` or `preset=table`, whether a column of integers gets a type with fractions in later files
    /// when its field gains them. If that would round an earlier value, the fractions get a second column.
    #[config(key = "widen.integers", default = "false", importance = "low", group = "Levada")]
    pub widens_integers: bool,
}

fn check_schema(file: &str) -> Result<(), String> {
    if file.is_empty() { Ok(()) } else { Given::of_file(file, Times::Exact).map(drop) }
}
