//! What a sink does, whatever the dialect of its keys.

use super::{
    AivenSinkConfig, ConfluentSinkConfig,
    aiven::{self, AivenFiles},
    confluent::ConfluentObjects,
    store::StoreSettings,
};
use crate::store::WriteOptions;
use levada_connector_api::{
    Bytes, Config, ConfigDef, ConnectorConfig,
    config::{ConfigErrors, Rule},
};
use levada_connector_kit::{
    TypingRule,
    partition::Zone,
    sink::{
        Compatibility, Content, Field, FileKind, Layout, Nulls, Rotation, Settings,
        keys::{self, Errors, Packing},
    },
    template::NameTemplate,
};
use levada_formats::{Compression, DecimalFormat, Format, JsonOptions, ParquetOptions, avro::AvroOptions};
use std::{mem, path::PathBuf, time::Duration};

/// Whose keys they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// Confluent's.
    Confluent,
    /// Aiven's.
    Aiven,
}

/// What a sink does.
#[derive(Clone, Debug)]
pub(crate) struct SinkSettings {
    /// Where the bucket is.
    pub store: StoreSettings,
    /// How objects are written.
    pub objects: ObjectSettings,
    /// Which records go to which object.
    pub files: Settings,
}

/// How objects are written.
#[derive(Clone, Debug)]
pub(crate) struct ObjectSettings {
    /// Headers and the like.
    pub write: WriteOptions,
    /// Whether objects have tags that say which records are in them.
    pub range_tags: bool,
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
        // Several parts must fit at the same time.
        settings.objects.part_size = settings.objects.part_size.min((settings.files.memory / 8).max(5 * 1024 * 1024));
        Ok(settings)
    }
}

fn confluent(parsed: &ConfluentSinkConfig, config: &Config) -> Result<SinkSettings, ConfigErrors> {
    let ConfluentSinkConfig { store, objects, content, layout, own, uploads } = parsed;
    let packing = Packing { compression: objects.compression, level: (objects.level >= 0).then_some(objects.level) };
    let files = keys::settings(content, layout, own, packing, config)?;
    Ok(SinkSettings {
        store: store.settings(),
        objects: ObjectSettings {
            write: write_options(objects),
            range_tags: objects.tagging,
            part_size: objects.part_size.max(0) as usize,
        },
        files: Settings { retry_backoff: objects.retry_backoff, threads: uploads.threads.max(1) as usize, ..files },
    })
}

fn write_options(objects: &ConfluentObjects) -> WriteOptions {
    let mut headers = Vec::new();
    let mut add = |name: &str, value: &str| {
        if !value.is_empty() {
            headers.push((name.to_owned(), value.to_owned()));
        }
    };
    add("x-amz-server-side-encryption", &objects.encryption);
    if objects.encryption.starts_with("aws:kms") {
        add("x-amz-server-side-encryption-aws-kms-key-id", &objects.kms_key);
    }
    add("x-amz-acl", objects.acl.as_deref().unwrap_or_default());
    add("x-amz-storage-class", objects.storage_class.as_deref().unwrap_or_default());
    let tags: Vec<_> = objects.tags.iter().filter_map(|pair| pair.split_once(':')).collect();
    let tags: Vec<_> = tags.iter().map(|(key, value)| (key.trim(), value.trim())).collect();
    add("x-amz-tagging", &crate::store::encoded_query(&tags));
    let key = objects.customer_key.as_ref().map(|key| key.reveal()).filter(|key| !key.is_empty());
    let part_headers = key.map(crate::store::customer_key_headers).unwrap_or_default();
    WriteOptions { headers, part_headers, only_new: objects.conditional, digest: objects.digest }
}

fn aiven(parsed: &AivenSinkConfig, config: &Config) -> Result<SinkSettings, ConfigErrors> {
    let AivenSinkConfig { store, files, own, uploads, .. } = parsed;
    let mut errors = Errors::new(config);
    if store.bucket.is_empty() {
        errors.missing("aws.s3.bucket.name");
    }
    if !files.envelope && files.fields.len() != 1 {
        errors.add("format.output.envelope", "without an envelope format.output.fields has a single field");
    }
    let mut kind = aiven_kind(files);
    // A template has the whole name: only the default one ends with the extension.
    let extension = mem::take(&mut kind.extension);
    let default = format!("{{{{topic}}}}-{{{{partition}}}}-{{{{start_offset}}}}{extension}");
    let text = files.template.clone().filter(|template| !template.is_empty()).unwrap_or(default);
    let prefix = errors.take("aws.s3.prefix", NameTemplate::parse(&store.prefix));
    let template = errors.take("file.name.template", NameTemplate::parse(&text));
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
    let encryption = store.encryption.clone().filter(|name| !name.is_empty());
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
        native_types: None,
        closes_by_schema: kind.format.has_one_schema(),
        latest_only: !template.has_offset(),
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
            write: WriteOptions {
                headers: encryption.map(|name| ("x-amz-server-side-encryption".to_owned(), name)).into_iter().collect(),
                ..WriteOptions::default()
            },
            range_tags: false,
            part_size: store.part_size.max(0) as usize,
        },
        files: settings.sized(own, config),
    })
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
