//! Keys that sinks of files share: those of Confluent's storage connectors, and Levada's own.

mod advice;
mod read;
pub mod rules;

pub use advice::advice;
pub use read::{Errors, FileCompression, TASKS, settings};

use super::SchemaAffix;
use levada_connector_api::ConnectorConfig;
use levada_formats::{DecimalFormat, ParquetCodec, Typing, avro::AvroCodec};

/// What is in the files.
#[derive(Clone, Debug, ConnectorConfig)]
pub struct ContentKeys {
    /// `JsonFormat`, `AvroFormat`, `ParquetFormat`, `CsvFormat` or `ByteArrayFormat`, also with the package of Confluent's
    /// class, such as `io.confluent.connect.s3.format.json.JsonFormat`.
    #[config(key = "format.class", required, check = rules::value_format_class, importance = "high", group = "Format")]
    pub format: String,
    /// Compression inside of Avro files.
    #[config(key = "avro.codec", default = "null", importance = "low", group = "Format")]
    pub avro_codec: AvroCodec,
    /// Compression inside of Parquet files.
    #[config(key = "parquet.codec", default = "snappy", importance = "low", group = "Format")]
    pub parquet_codec: ParquetCodec,
    /// `BASE64` or `NUMERIC`.
    #[config(key = "json.decimal.format", default = "BASE64", importance = "low", group = "Format")]
    pub decimals: DecimalFormat,
    /// File name extension of byte files.
    #[config(key = "format.bytearray.extension", default = ".bin", importance = "low", group = "Format")]
    pub bytes_extension: String,
    /// Separator after each value of a byte file; by default, a line break.
    #[config(key = "format.bytearray.separator", importance = "low", group = "Format")]
    pub bytes_separator: Option<String>,
    /// How to handle records with a null value: `fail`, `ignore` or `write`, which needs `store.kafka.keys=true`.
    #[config(key = "behavior.on.null.values", default = "fail", one_of("fail", "ignore", "write"), group = "Format")]
    pub nulls: String,
    /// `behavior.on.null.values=write`: the encoded partition of such records.
    #[config(key = "tombstone.encoded.partition", default = "tombstone", importance = "low", group = "Format")]
    pub tombstones: String,
    /// Whether records that `behavior.on.null.values=ignore` skips go to the dead letter queue, where there is one.
    #[config(key = "report.null.values.to.dlq", default = "true", importance = "low", group = "Format")]
    pub report_nulls: bool,
    /// Whether keys are written, to files beside those of the values.
    #[config(key = "store.kafka.keys", default = "false", importance = "low", group = "Format")]
    pub keys: bool,
    /// Format of these files.
    #[config(
        key = "keys.format.class",
        default = "io.confluent.connect.s3.format.avro.AvroFormat",
        check = rules::format_class,
        importance = "low",
        group = "Format"
    )]
    pub keys_format: String,
    /// Whether headers are written, to files beside those of the values.
    #[config(key = "store.kafka.headers", default = "false", importance = "low", group = "Format")]
    pub headers: bool,
    /// Format of these files.
    #[config(
        key = "headers.format.class",
        default = "io.confluent.connect.s3.format.avro.AvroFormat",
        check = rules::format_class,
        importance = "low",
        group = "Format"
    )]
    pub headers_format: String,
    /// Whether timestamps are written, to files beside those of the values. Specific to Levada.
    #[config(key = "store.kafka.timestamps", default = "false", importance = "low", group = "Format")]
    pub timestamps: bool,
    /// How to handle records whose schema is not that of the open file: `NONE` closes the file. `BACKWARD` and `FULL`
    /// write records of older versions into it by its schema. `FORWARD` does so with newer versions, which lose their
    /// new fields. A field of another logical type or scale always closes the file.
    #[config(
        key = "schema.compatibility",
        default = "NONE",
        one_of("NONE", "BACKWARD", "FORWARD", "FULL"),
        importance = "high",
        group = "Format"
    )]
    pub compatibility: String,
    /// Has no effect: Avro schemas have Connect's names in any case.
    #[config(key = "enhanced.avro.schema.support", default = "true", importance = "low", group = "Format")]
    pub enhanced: bool,
    /// Has no effect: Avro schemas have Connect's names in any case.
    #[config(key = "connect.meta.data", default = "true", importance = "low", group = "Format")]
    pub metadata: bool,
    /// Has no effect: maps whose keys may be null are lists of entries.
    #[config(key = "allow.optional.map.keys", default = "false", importance = "low", group = "Format")]
    pub optional_keys: bool,
    /// Has no effect: schemas are kept as long as records use them.
    #[config(key = "schema.cache.size", default = "1000", importance = "low", group = "Format")]
    pub cache: i32,
}

/// Which record goes to which file.
#[derive(Clone, Debug, ConnectorConfig)]
pub struct LayoutKeys {
    /// Records of a topic partition after which its files are closed.
    #[config(key = "flush.size", required, min = 1, importance = "high", group = "Files")]
    pub flush_size: i32,
    /// Time by the records' timestamps that files span; needs a partitioner by time. -1 for any.
    #[config(key = "rotate.interval.ms", default = "-1", importance = "high", group = "Files")]
    pub interval_ms: i64,
    /// Time by the clock after which files are closed, counted from midnight in `timezone`. -1 for any.
    #[config(key = "rotate.schedule.interval.ms", default = "-1", group = "Files")]
    pub schedule_ms: i64,
    /// With `rotate.interval.ms`: whether a record of another encoded partition closes the open files.
    #[config(key = "rotate.file.on.partition.change", default = "true", importance = "low", group = "Files")]
    pub on_change: bool,
    /// Whether late records go to the files that are open for their time without closing others.
    #[config(key = "append.late.data", default = "false", importance = "low", group = "Files")]
    pub append_late: bool,
    /// Files of a topic partition that may be open at the same time; past them all are closed. -1 for any number.
    #[config(key = "partitioner.max.open.files", default = "-1", importance = "low", group = "Files")]
    pub max_open: i32,
    /// Has no effect: writing holds up no record.
    #[config(key = "max.write.duration.ms", default = "9223372036854775807", importance = "low", group = "Files")]
    pub max_write: i64,
    /// First directory; may be empty.
    #[config(key = "topics.dir", default = "topics", importance = "high", group = "Files")]
    pub topics_dir: String,
    /// Separator between directories.
    #[config(key = "directory.delim", default = "/", group = "Files")]
    pub directory_delimiter: String,
    /// Separator between the parts of a file's name.
    #[config(key = "file.delim", default = "+", group = "Files")]
    pub file_delimiter: String,
    /// Digits of the offset in a file's name.
    #[config(
        key = "filename.offset.zero.pad.width",
        default = "10",
        min = 0,
        max = 100,
        importance = "low",
        group = "Files"
    )]
    pub pad_width: i32,
    /// `DefaultPartitioner`, `FieldPartitioner`, `TimeBasedPartitioner`, `DailyPartitioner`, `HourlyPartitioner`.
    #[config(
        key = "partitioner.class",
        default = "io.confluent.connect.storage.partitioner.DefaultPartitioner",
        check = rules::partitioner_class,
        importance = "high",
        group = "Partitioner"
    )]
    pub partitioner: String,
    /// `FieldPartitioner`: the fields.
    #[config(key = "partition.field.name", default = "", group = "Partitioner")]
    pub fields: Vec<String>,
    /// `TimeBasedPartitioner`: the time that a partition spans.
    #[config(key = "partition.duration.ms", default = "-1", group = "Partitioner")]
    pub duration_ms: i64,
    /// `TimeBasedPartitioner`: the pattern of its directories, such as `'year'=YYYY/'month'=MM/'day'=dd`.
    #[config(key = "path.format", default = "", group = "Partitioner")]
    pub path_format: String,
    /// Language of names of months and days; only English is known.
    #[config(key = "locale", default = "", group = "Partitioner")]
    pub locale: String,
    /// Zone of days and hours, such as `Europe/Berlin`; UTC when it is empty.
    #[config(key = "timezone", default = "", check = rules::zone, group = "Partitioner")]
    pub zone: String,
    /// Where a record's time comes from: `Wallclock`, `Record`, `RecordField`.
    #[config(key = "timestamp.extractor", default = "Wallclock", check = rules::extractor, group = "Partitioner")]
    pub extractor: String,
    /// `timestamp.extractor=RecordField`: the field. It is read by its logical type; a plain number is in milliseconds.
    #[config(key = "timestamp.field", default = "timestamp", group = "Partitioner")]
    pub time_field: String,
    /// `PREFIX` or `SUFFIX` adds the directory `schema_name=NAME`, with the name of the value's schema, before or after
    /// those of the partitioner.
    #[config(key = "s3.schema.partition.affix.type", default = "NONE", importance = "low", group = "Partitioner")]
    pub schema_affix: SchemaAffix,
}

/// Keys of Levada's own.
#[derive(Clone, Debug, ConnectorConfig)]
pub struct OwnKeys {
    /// Whether the dates, times, decimals, UUIDs and JSON of Debezium and Avro get the file format's own types. In JSON and
    /// CSV files they become ISO 8601 strings and exact numbers. Changes the schema of the files.
    #[config(key = "native.types", default = "false", group = "Levada")]
    pub native_types: bool,
    /// With `native.types`: digits after the decimal point, out of 38, for a `numeric` without a scale in Parquet and Avro.
    /// A value that does not fit is an error; it is never rounded.
    #[config(
        key = "native.types.decimal.scale",
        default = "9",
        min = 0,
        max = 38,
        importance = "low",
        group = "Levada"
    )]
    pub decimal_scale: i32,
    /// Memory for records that wait to be written, shared by the connector's tasks. What does not fit waits in files.
    #[config(key = "buffer.memory.bytes", default = "67108864", min = 16777216, importance = "low", group = "Levada")]
    pub memory: i64,
    /// Bytes of records that may wait in files. Past them files are closed early, which makes them smaller.
    #[config(key = "buffer.spill.max.bytes", default = "10737418240", min = 0, importance = "low", group = "Levada")]
    pub spill: i64,
    /// Directory of these files; without it, the node's data directory.
    #[config(key = "buffer.spill.directory", importance = "low", group = "Levada")]
    pub spill_directory: Option<String>,
    /// A file with a JSON Schema, by which values without a schema get one: plain JSON for Parquet and Avro.
    #[config(key = "schemaless.schema.file", check = check_schema, importance = "low", group = "Levada")]
    pub schema_file: Option<String>,
    /// Whether each value is validated against `schemaless.schema.file` first. An invalid record follows `errors.tolerance`.
    #[config(key = "schemaless.schema.validate", default = "false", importance = "low", group = "Levada")]
    pub validate_schema: bool,
    /// Whether values without a schema get one that is inferred from the topic's records.
    #[config(key = "schemaless.schema.infer", default = "false", importance = "low", group = "Levada")]
    pub infer: bool,
}

fn check_schema(file: &str) -> Result<(), String> {
    if file.is_empty() { Ok(()) } else { Typing::of_file(file).map(drop) }
}
