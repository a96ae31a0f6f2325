//! The sink's settings, which both dialects are parsed into.

use super::{
    AivenSinkConfig, ConfluentSinkConfig,
    aiven::{self, AivenFiles},
    confluent::ConfluentObjects,
    store::{StoreSettings, given},
};
use levada_connector_api::{
    Bytes, Config, ConfigDef, ConnectorConfig,
    config::{ConfigErrors, Rule},
};
use levada_connector_file_sink::{
    partition::Zone,
    sink::{
        Compatibility, Content, Field, FileKind, Layout, Nulls, Rotation, Settings,
        keys::{self, Errors, FileCompression},
    },
    template::NameTemplate,
};
use levada_connector_support::TypingRule;
use levada_formats::{Compression, DecimalFormat, Format, JsonOptions, ParquetOptions, avro::AvroOptions};
use levada_s3::{CustomerKey, Encryption};
use levada_store::WriteOptions;
use std::{mem, path::PathBuf, time::Duration};

/// The connector whose keys a configuration uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// Confluent's.
    Confluent,
    /// Aiven's.
    Aiven,
}

/// The settings of a sink.
#[derive(Clone, Debug)]
pub(crate) struct SinkSettings {
    /// The bucket and its credentials.
    pub store: StoreSettings,
    /// How objects are written.
    pub objects: ObjectSettings,
    /// Which records go to which object.
    pub files: Settings,
}

/// How objects are written.
#[derive(Clone, Debug)]
pub(crate) struct ObjectSettings {
    /// The storage class, the tags and the condition.
    pub write: WriteOptions,
    /// Whether each key has one object, which its next record replaces.
    pub replaces_by_key: bool,
    /// Whether a write is first tried on the condition that its object is new. That also finds one that another task
    /// writes at the same time.
    pub tries_condition: bool,
    /// Whether objects are tagged with their range of records.
    pub range_tags: bool,
    /// Whether an object is written without those tags if the store rejects them.
    pub ignore_tagging_errors: bool,
    /// Bytes of a part.
    pub part_size: usize,
}

impl Dialect {
    /// The keys, with the rules between them.
    pub(crate) fn config_def(self) -> ConfigDef {
        let mut keys = match self {
            Self::Confluent => ConfluentSinkConfig::config_def(),
            Self::Aiven => AivenSinkConfig::config_def(),
        };
        keys.rules.push(Rule::new(move |config| match SinkSettings::read(self, config) {
            Ok(_) => Vec::new(),
            Err(ConfigErrors(errors)) => errors,
        }));
        keys.advice.push(Rule::new(move |config| {
            SinkSettings::read(self, config).map(|settings| keys::advice(&settings.files, config)).unwrap_or_default()
        }));
        keys
    }
}

impl SinkSettings {
    /// Reads a configuration.
    pub(crate) fn read(dialect: Dialect, config: &Config) -> Result<Self, ConfigErrors> {
        let mut settings = match dialect {
            Dialect::Confluent => confluent(&ConfluentSinkConfig::parse(config)?, config),
            Dialect::Aiven => {
                let config = aiven::renamed(config);
                aiven(&AivenSinkConfig::parse(&config)?, &config)
            }
        }?;
        // Limit the part size, so that several parts fit in memory at the same time.
        settings.objects.part_size = settings.objects.part_size.min((settings.files.memory / 8).max(5 * 1024 * 1024));
        Ok(settings)
    }
}

fn confluent(parsed: &ConfluentSinkConfig, config: &Config) -> Result<SinkSettings, ConfigErrors> {
    let ConfluentSinkConfig { store, objects, content, layout, own, uploads } = parsed;
    let compression =
        FileCompression { compression: objects.compression, level: (objects.level >= 0).then_some(objects.level) };
    let mut files = keys::settings(content, layout, own, compression, config)?;
    if let Layout::Directories { topics_dir, directory_delimiter, .. } = &mut files.layout
        && directory_delimiter.as_str() == "/"
    {
        let resolved = resolve_dots(&format!("{topics_dir}/"));
        resolved.strip_suffix('/').unwrap_or_default().clone_into(topics_dir);
    }

    let mut store = store.settings();
    store.options.encryption = encryption(objects);
    store.options.acl = given(objects.acl.as_deref());
    store.options.sends_digest = objects.digest;

    Ok(SinkSettings {
        store,
        objects: ObjectSettings {
            replaces_by_key: false,
            tries_condition: objects.conditional,
            write: write_options(objects),
            range_tags: objects.tagging,
            ignore_tagging_errors: objects.on_tagging_error.eq_ignore_ascii_case("ignore"),
            part_size: objects.part_size.max(0) as usize,
        },
        files: Settings { retry_backoff: objects.retry_backoff, threads: uploads.threads.max(1) as usize, ..files },
    })
}

/// Resolves the directories `.` and `..` of a configured path, as a URL does. Those that come from records are escaped instead.
fn resolve_dots(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split_inclusive('/') {
        match part {
            "./" => {}
            "../" if parts.last().is_some_and(|last| *last != "../") => _ = parts.pop(),
            _ => parts.push(part),
        }
    }
    parts.concat()
}

fn encryption(objects: &ConfluentObjects) -> Encryption {
    let customer_key = objects.customer_key.as_ref().and_then(|key| CustomerKey::parse(key.reveal()));
    Encryption::new(&objects.encryption, &objects.kms_key, customer_key)
}

fn write_options(objects: &ConfluentObjects) -> WriteOptions {
    let tags = objects.tags.iter().filter_map(|pair| pair.split_once(':'));
    WriteOptions {
        storage_class: given(objects.storage_class.as_deref()),
        tags: tags.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned())).collect(),
        only_new: objects.conditional,
    }
}

fn aiven(parsed: &AivenSinkConfig, config: &Config) -> Result<SinkSettings, ConfigErrors> {
    let AivenSinkConfig { store, files, own, uploads, .. } = parsed;
    let mut errors = Errors::new(config);
    if store.bucket.is_empty() {
        errors.missing("aws.s3.bucket.name");
    }
    if let Some(reason) = store.encryption_conflict() {
        errors.add("aws.s3.sse.algorithm", reason);
    }
    if !files.envelope && files.fields.len() != 1 {
        errors.add("format.output.envelope", "without an envelope format.output.fields has a single field");
    }
    let mut kind = aiven_kind(files);
    // A template gives the whole name. Only the default template ends with the extension.
    let extension = mem::take(&mut kind.extension);
    let default = format!("{{{{topic}}}}-{{{{partition}}}}-{{{{start_offset}}}}{extension}");
    let text = files.template.clone().filter(|template| !template.is_empty()).unwrap_or(default);
    let prefix = errors.take("aws.s3.prefix", NameTemplate::parse(&resolve_dots(&store.prefix)));
    let template = errors.take("file.name.template", NameTemplate::parse(&resolve_dots(&text)));
    let template = prefix.zip(template).map(|(prefix, template)| prefix.join(template));
    if let Some(template) = &template
        && !template.has_key()
        && !(template.has_partition() && template.has_offset())
    {
        let reason = "files would overwrite each other; use {{topic}}, {{partition}} and {{start_offset}}, or {{key}}";
        errors.add("file.name.template", reason);
    }
    errors.check()?;
    let Some(template) = template else { return Err(ConfigErrors(Vec::new())) };
    let zone = Zone::named(&files.zone).unwrap_or(Zone::utc());
    let settings = Settings {
        retry_backoff: store.retry_backoff.unwrap_or(Duration::from_secs(5)),
        rotation: Rotation {
            records: u64::try_from(files.records).ok().filter(|records| *records > 0),
            interval_ms: None,
            schedule_ms: None,
            zone: zone.clone(),
            on_change: false,
            append_late: false,
            max_open: None,
            age_ms: Some(files.age_ms),
        },
        typing: TypingRule::None,
        widens_integers: false,
        native_types: None,
        closes_by_schema: kind.format.has_one_schema(),
        latest_only: !template.has_offset(),
        is_ordered: false,
        layout: Layout::Template { template, zone, event_time: files.time_source.eq_ignore_ascii_case("event") },
        kinds: vec![kind],
        nulls: Nulls::Keep,
        compatibility: Compatibility::None,
        memory: 0,
        spill: 0,
        spill_directory: PathBuf::new(),
        threads: uploads.threads.max(1) as usize,
    };
    Ok(SinkSettings {
        store: store.settings(),
        objects: ObjectSettings {
            write: WriteOptions::default(),
            replaces_by_key: settings.latest_only,
            tries_condition: has_transforms(config),
            range_tags: false,
            ignore_tagging_errors: false,
            part_size: store.part_size.max(0) as usize,
        },
        files: settings.sized(own, config),
    })
}

fn has_transforms(config: &Config) -> bool {
    config.get("transforms").is_some_and(|aliases| !aliases.trim().is_empty())
}

fn aiven_kind(files: &AivenFiles) -> FileKind {
    let fields: Vec<_> = files.fields.iter().filter_map(|name| Field::named(name)).collect();
    let json = |array| Format::Json(JsonOptions { decimals: DecimalFormat::default(), array });
    let (format, content) = match files.format.as_str() {
        "json" => (json(true), Content::Document { fields, envelope: files.envelope }),
        "jsonl" => (json(false), Content::Document { fields, envelope: files.envelope }),
        "parquet" => (Format::Parquet(ParquetOptions::default()), Content::Row { fields, envelope: files.envelope }),
        "avro" => (Format::Avro(AvroOptions::default()), Content::Row { fields, envelope: files.envelope }),
        _ => {
            let base64 = files.encoding == "base64";
            (Format::Bytes { separator: Bytes::from_static(b"\n") }, Content::Line { fields, base64 })
        }
    };
    let (mut format, mut compression) = (format, files.compression);
    if let Format::Parquet(options) = &mut format {
        use levada_formats::ParquetCodec::{Gzip, None, Snappy, Zstd};
        options.codec = match compression {
            Compression::None => None,
            Compression::Gzip => Gzip,
            Compression::Snappy => Snappy,
            Compression::Zstd => Zstd,
        };
        compression = Compression::None;
    }
    let middle = if matches!(format, Format::Avro(_)) { ".avro" } else { "" };
    let extension = format!("{middle}{}", files.compression.extension());
    FileKind { extension, format, compression, level: Option::None, content }
}

#[cfg(test)]
mod tests {
    use super::resolve_dots;

    #[test]
    fn dots_in_a_configured_path_are_resolved() {
        for (path, expected) in
            [("./", ""), ("./x/", "x/"), ("x/../y/", "y/"), ("../x/", "../x/"), ("/a//.b", "/a//.b")]
        {
            assert_eq!(resolve_dots(path), expected);
        }
    }
}
