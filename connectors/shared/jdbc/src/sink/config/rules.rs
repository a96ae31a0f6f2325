//! Rules over several keys, and keys that are known but have no effect.

use super::{Dialect, JdbcUrl};
use crate::{Backend, sink::naming::unknown_variable};
use levada_connector_api::{Config, ConfigDef, config::KeyError};

/// A key whose value has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ignored {
    pub key: String,
    /// The consequence for the user.
    pub reason: &'static str,
}

/// A key, its supported values, whether other values are rejected, and the reason.
type Limit = (&'static str, &'static [&'static str], bool, &'static str);

const VARIABLES: &str =
    "${topic}, ${source.db}, ${source.schema}, ${source.table} and other texts of the record's source block";

const ONE_CONNECTION: &str = "a task has one connection";
const WHOLE: &str = "a batch is written as it comes, whole, by the fastest way";
const NAMING: &str = "it is a Java class and is not run; the RegexRouter and ReplaceField transforms rename";
const LIMITS: &[Limit] = &[
    ("connection.pool.min_size", &["5"], false, ONE_CONNECTION),
    ("connection.pool.max_size", &["32"], false, ONE_CONNECTION),
    ("connection.pool.acquire_increment", &["32"], false, ONE_CONNECTION),
    ("connection.pool.timeout", &["1800"], false, ONE_CONNECTION),
    ("batch.size", &["500", "3000"], false, WHOLE),
    ("dialect.postgres.postgis.schema", &["public"], false, "PostGIS' types are found wherever they are"),
    ("column.naming.strategy", &["", "io.debezium.connector.jdbc.naming.DefaultColumnNamingStrategy"], true, NAMING),
    (
        "collection.naming.strategy",
        &[
            "",
            "io.debezium.connector.jdbc.naming.DefaultCollectionNamingStrategy",
            "io.debezium.sink.naming.DefaultCollectionNamingStrategy",
        ],
        true,
        NAMING,
    ),
    ("table.naming.strategy", &["", "io.debezium.connector.jdbc.naming.DefaultTableNamingStrategy"], true, NAMING),
    ("date.calendar.system", &["PROLEPTIC_GREGORIAN", "LEGACY"], false, "dates are those of the proleptic calendar"),
];

/// Debezium's keys that would change what is written, with their supported values and the reason for rejecting others.
const UNSUPPORTED: &[(&str, &[&str], &str)] = &[
    (
        "keyed.message.batch.mode",
        &["deduplication"],
        "only the last state of a key in a batch is written; remove the key",
    ),
    (
        "cloud.events.schema.name.pattern",
        &["", r".*CloudEvents\.Envelope$"],
        "CloudEvents are not supported; remove the key",
    ),
];

fn unsupported_keys(dialect: Dialect, config: &Config) -> impl Iterator<Item = (&'static str, &'static str)> {
    UNSUPPORTED.iter().filter(move |_| dialect == Dialect::Debezium).filter_map(move |(key, fine, reason)| {
        let value = config.get(*key)?.trim();
        (!fine.iter().any(|fine| fine.eq_ignore_ascii_case(value))).then_some((*key, *reason))
    })
}

/// Errors for a connector that is created or changed. A stored one keeps running, and [`ignored`] warns.
pub(crate) fn unsupported(dialect: Dialect, config: &Config) -> Vec<KeyError> {
    unsupported_keys(dialect, config)
        .map(|(key, reason)| KeyError::invalid(key, shown(config, key, ""), reason))
        .collect()
}

/// Recommends `native.types` to a sink that creates columns for Avro records, unless the configuration has decided.
pub(crate) fn native_types_advice(dialect: Dialect, config: &Config) -> Vec<KeyError> {
    let names = dialect.key_names();
    let is_on = |key: &&str| ["true", "basic"].iter().any(|on| shown(config, key, "").eq_ignore_ascii_case(on));
    let is_avro = shown(config, "value.converter", "").contains("Avro");
    if !is_avro || ![names.create, names.evolve].iter().any(is_on) || config.contains_key("native.types") {
        return Vec::new();
    }
    let message = "Avro's timestamp-micros, time-micros and local-timestamp fields get bigint columns, and its uuid fields text \
                   columns; set native.types=true to create the database's own types";
    vec![KeyError { key: "native.types".to_owned(), message: message.to_owned() }]
}

/// Whether the sink rounds although `rounding.allowed` is not set. Without a dead letter queue, `errors.tolerance=all` would
/// discard the whole record, which is worse than a rounded value.
pub(super) fn rounds_by_default(config: &Config) -> bool {
    let value = |key: &str| config.get(key).map_or("", |value| value.trim());
    value("rounding.allowed").is_empty()
        && value("errors.tolerance").eq_ignore_ascii_case("all")
        && value("errors.deadletterqueue.topic.name").is_empty()
}

/// Reports that the sink rounds although `rounding.allowed` is not set.
pub(crate) fn rounding_advice(config: &Config) -> Vec<KeyError> {
    if !rounds_by_default(config) {
        return Vec::new();
    }
    let message = "with errors.tolerance=all and no dead letter queue, a value with more precision than its column is rounded, \
                   because rejecting it would discard the record; set errors.deadletterqueue.topic.name or rounding.allowed";
    vec![KeyError { key: "rounding.allowed".to_owned(), message: message.to_owned() }]
}

fn limited(known: &ConfigDef, config: &Config, rejected: bool) -> impl Iterator<Item = (&'static str, &'static str)> {
    LIMITS.iter().filter(move |limit| limit.2 == rejected).filter_map(move |(key, fine, _, reason)| {
        let value = config.get(*key)?.trim();
        let wrong = !fine.iter().any(|fine| fine.eq_ignore_ascii_case(value));
        (wrong && (rejected || known.key(key).is_some())).then_some((*key, *reason))
    })
}

/// The keys in `config` that have no effect, which a task reports when it starts. `known` defines the dialect's keys.
pub(crate) fn ignored(dialect: Dialect, known: &ConfigDef, config: &Config) -> Vec<Ignored> {
    let mut found: Vec<_> = limited(known, config, false)
        .chain(unsupported_keys(dialect, config))
        .map(|(key, reason)| Ignored { key: key.to_owned(), reason })
        .collect();
    if let Ok(url) = JdbcUrl::of_config(config) {
        let reason = "this parameter of the URL is the Java driver's and has no effect";
        let ignored = url.without_effect().into_iter();
        found.extend(ignored.map(|name| Ignored { key: format!("connection.url: {name}"), reason }));
        let is_on =
            |key: &&str| url.backend != Backend::Postgres && shown(config, key, "").eq_ignore_ascii_case("true");
        let unavailable = ["widen.columns", "defer.constraints"].into_iter().filter(is_on);
        found.extend(unavailable.map(|key| Ignored { key: key.to_owned(), reason: "only PostgreSQL supports it" }));
    }
    let zone = config.get("db.timezone").map_or("UTC", |zone| zone.trim());
    let dates = config.get("date.timezone").map_or("DB_TIMEZONE", |zone| zone.trim());
    if dialect == Dialect::Confluent && !zone.eq_ignore_ascii_case("UTC") && dates == "DB_TIMEZONE" {
        let reason = "dates and times of day are never shifted by db.timezone, as with UTC";
        found.push(Ignored { key: "date.timezone".to_owned(), reason });
    }
    found
}

fn shown<'a>(config: &'a Config, key: &str, default: &'a str) -> &'a str {
    config.get(key).map_or(default, |value| value.trim())
}

fn common(config: &Config, known: &ConfigDef, dialect: Dialect) -> Vec<KeyError> {
    let names = dialect.key_names();
    let mut errors: Vec<_> = limited(known, config, true)
        .map(|(key, reason)| KeyError::invalid(key, shown(config, key, ""), reason))
        .collect();
    for key in ["collection.name.format", "table.name.format"] {
        let format = shown(config, key, "");
        if known.key(key).is_some()
            && let Some(unknown) = unknown_variable(format)
        {
            let reason = format!("{unknown} stands for nothing; known are {VARIABLES}");
            errors.push(KeyError::invalid(key, format, &reason));
        }
    }
    errors.extend(super::preset::conflicts(dialect, config));
    let pk_mode = shown(config, names.pk_mode, "none").to_ascii_lowercase();
    let insert_mode = shown(config, "insert.mode", "insert").to_ascii_lowercase();
    let fields: Vec<_> =
        shown(config, names.pk_fields, "").split(',').filter(|field| !field.trim().is_empty()).collect();
    if pk_mode == "none" && matches!(insert_mode.as_str(), "upsert" | "update") {
        let reason = format!("it needs key columns; set {} to record_key, record_value or kafka", names.pk_mode);
        errors.push(KeyError::invalid("insert.mode", &insert_mode, &reason));
    }
    if shown(config, "delete.enabled", "false").eq_ignore_ascii_case("true") && pk_mode != "record_key" {
        let reason = format!("rows are deleted by the record's key; set {} to record_key", names.pk_mode);
        errors.push(KeyError::invalid("delete.enabled", "true", &reason));
    }
    if pk_mode == "kafka" && !fields.is_empty() && fields.len() != 3 {
        let reason = "with kafka it names three columns, of topic, partition and offset, or none";
        errors.push(KeyError::invalid(names.pk_fields, &fields.join(","), reason));
    }
    errors
}

/// Validates Confluent's keys.
pub(super) fn confluent(config: &Config, known: &ConfigDef) -> Vec<KeyError> {
    common(config, known, Dialect::Confluent)
}

/// Validates Aiven's keys.
pub(super) fn aiven(config: &Config, known: &ConfigDef) -> Vec<KeyError> {
    let mut errors = common(config, known, Dialect::Aiven);
    let mapping = shown(config, "topics.to.tables.mapping", "");
    let pairs = mapping.split(',').map(str::trim).filter(|pair| !pair.is_empty());
    for pair in pairs {
        if pair.split_once(':').is_none_or(|(topic, table)| topic.is_empty() || table.is_empty()) {
            let reason = format!("{pair:?} is not topic:table");
            errors.push(KeyError::invalid("topics.to.tables.mapping", mapping, &reason));
        }
    }
    errors
}

/// Validates Debezium's keys.
pub(super) fn debezium(config: &Config, known: &ConfigDef) -> Vec<KeyError> {
    let mut errors = common(config, known, Dialect::Debezium);
    if !shown(config, "field.include.list", "").is_empty() && !shown(config, "field.exclude.list", "").is_empty() {
        let value = shown(config, "field.exclude.list", "");
        errors.push(KeyError::invalid(
            "field.exclude.list",
            value,
            "field.include.list is given too; use one of the two",
        ));
    }
    errors
}
