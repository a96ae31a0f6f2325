//! Rules over several keys, and the keys that are known but have no effect yet.

use levada_connector_api::{Config, config::KeyError};

/// A key that is set to something that has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Unsupported {
    /// Key.
    pub key: &'static str,
    /// The consequence, for the message.
    pub reason: &'static str,
    /// Whether ignoring it would change data, so that the configuration is rejected.
    pub rejected: bool,
}

/// Each key with its supported values (including the default), whether other values are rejected, and why.
const LIMITS: &[(&str, &[&str], bool, &str)] = &[
    ("converters", &[""], true, "custom converters are Java classes and are not loaded"),
    (
        "snapshot.mode",
        &["initial", "initial_only", "no_data", "never", "always", "when_needed", "configuration_based"],
        true,
        "a custom snapshotter is a Java class and is not loaded",
    ),
    ("snapshot.locking.mode", &["none", "shared"], true, "a custom lock is a Java class and is not loaded"),
    (
        "topic.naming.strategy",
        &["io.debezium.schema.SchemaTopicNamingStrategy", "io.debezium.schema.DefaultTopicNamingStrategy"],
        true,
        "only io.debezium.schema.SchemaTopicNamingStrategy is known; the RegexRouter transform renames topics",
    ),
    (
        "snapshot.query.mode",
        &["select_all"],
        true,
        "a custom query for snapshots is a Java class and is not loaded; \
      snapshot.select.statement.overrides takes queries",
    ),
    (
        "sourceinfo.struct.maker",
        &["", "io.debezium.connector.postgresql.PostgresSourceInfoStructMaker"],
        true,
        "it is a Java class and is not loaded; source blocks have Debezium's form",
    ),
    (
        "transaction.metadata.factory",
        &["", "io.debezium.pipeline.txmetadata.DefaultTransactionMetadataFactory"],
        true,
        "it is a Java class and is not loaded; records of transactions have Debezium's form",
    ),
    ("database.sslpassword", &[""], true, "encrypted client keys are not read yet; decrypt the key file"),
    ("signal.kafka.bootstrap.servers", &[""], false, "the signal topic is read from the worker's own broker"),
    ("notification.enabled.channels", &[""], false, "notifications are not supported yet"),
    ("custom.metric.tags", &[""], false, "it has no effect"),
    ("database.sslfactory", &[""], false, "it is a Java class; database.sslmode and database.sslrootcert decide"),
    (
        "retriable.restart.connector.wait.ms",
        &["10000"],
        false,
        "the worker retries after 300 ms, then after twice as long each time, up to errors.retry.delay.max.ms or \
         else 10 s",
    ),
    ("plugin.name", &["pgoutput"], false, "pgoutput is used, which every server has"),
];

/// Keys that would change data, with their supported values and the fix. They are rejected when a connector is created
/// or changed; a stored configuration keeps running with a warning.
const REJECTED_WHEN_CHANGED: &[(&str, &[&str], &str)] = &[
    (
        "event.converting.failure.handling.mode",
        &["", "fail"],
        "a value that can't be converted never becomes null; remove the key, or skip such events with \
         event.processing.failure.handling.mode=warn",
    ),
    ("table.ignore.builtin", &["", "true"], "system tables are never captured; remove the key"),
    ("schema.whitelist", &[""], "this key of Debezium 1.x is ignored; rename it to schema.include.list"),
    ("schema.blacklist", &[""], "this key of Debezium 1.x is ignored; rename it to schema.exclude.list"),
    ("table.whitelist", &[""], "this key of Debezium 1.x is ignored; rename it to table.include.list"),
    ("table.blacklist", &[""], "this key of Debezium 1.x is ignored; rename it to table.exclude.list"),
    ("column.whitelist", &[""], "this key of Debezium 1.x is ignored; rename it to column.include.list"),
    ("column.blacklist", &[""], "this key of Debezium 1.x is ignored; rename it to column.exclude.list"),
    (
        "toasted.value.placeholder",
        &[""],
        "this key of Debezium 1.x is ignored; rename it to unavailable.value.placeholder",
    ),
    (
        "sanitize.field.names",
        &["", "false"],
        "this key of Debezium 1.x is ignored; set field.name.adjustment.mode=avro instead",
    ),
    (
        "truncate.handling.mode",
        &["", "skip"],
        "this key of Debezium 1.x is ignored; set skipped.operations=none instead",
    ),
];

fn not_implemented(config: &Config) -> impl Iterator<Item = (&'static str, &str, &'static str)> {
    REJECTED_WHEN_CHANGED.iter().filter_map(move |(key, fine, reason)| {
        let value = config.get(*key)?.trim();
        (!fine.iter().any(|fine| fine.eq_ignore_ascii_case(value))).then_some((*key, value, *reason))
    })
}

/// The errors that only validation reports.
pub(crate) fn rejected_when_changed(config: &Config) -> Vec<KeyError> {
    not_implemented(config).map(|(key, value, reason)| KeyError::invalid(key, value, reason)).collect()
}

/// The keys of `config` that have no effect.
pub(crate) fn unsupported(config: &Config) -> Vec<Unsupported> {
    let found = |(key, fine, rejected, reason): &(&'static str, &[&str], bool, &'static str)| {
        let value = config.get(*key)?.trim();
        let wrong = !fine.iter().any(|fine| fine.eq_ignore_ascii_case(value));
        wrong.then_some(Unsupported { key, reason, rejected: *rejected })
    };
    let warnings = not_implemented(config).map(|(key, _, reason)| Unsupported { key, reason, rejected: false });
    LIMITS.iter().filter_map(found).chain(warnings).collect()
}

/// Rules over several keys. Their errors are reported together with those of single keys.
pub(super) fn check(config: &Config) -> Vec<KeyError> {
    let mut errors = Vec::new();
    for found in unsupported(config).into_iter().filter(|found| found.rejected) {
        let value = config.get(found.key).map_or("", String::as_str);
        let shown = if found.key.ends_with("password") { "[hidden]" } else { value };
        errors.push(KeyError::invalid(found.key, shown, found.reason));
    }
    for what in ["schema", "table", "column", "message.prefix"] {
        let (include, exclude) = (format!("{what}.include.list"), format!("{what}.exclude.list"));
        let given = |key: &str| config.get(key).filter(|value| !value.trim().is_empty());
        if let (Some(_), Some(value)) = (given(&include), given(&exclude)) {
            errors.push(KeyError::invalid(&exclude, value, &format!("{include} is given too; use one of the two")));
        }
    }
    verify_needs_roots(config, &mut errors);
    errors.extend(super::preset::check(config));
    errors.extend(super::reselect::check(config));
    if let Err(reason) = crate::pattern::KeyColumns::parse(config.get("message.key.columns").map_or("", |text| text)) {
        let value = config.get("message.key.columns").map_or("", String::as_str);
        errors.push(KeyError::invalid("message.key.columns", value, &reason));
    }
    overrides_have_statements(config, &mut errors);
    errors.extend(crate::mask::check(config));
    errors
}

/// A listed table without its statement would be read in full.
fn overrides_have_statements(config: &Config, errors: &mut Vec<KeyError>) {
    const LIST: &str = "snapshot.select.statement.overrides";
    let list = config.get(LIST).map_or("", String::as_str);
    for table in list.split(',').map(str::trim).filter(|table| !table.is_empty()) {
        let key = format!("{LIST}.{table}");
        if config.get(&key).is_none_or(|statement| statement.trim().is_empty()) {
            errors.push(KeyError::invalid(LIST, list, &format!("{key}, the SELECT for this table, is not set")));
        }
    }
}

fn verify_needs_roots(config: &Config, errors: &mut Vec<KeyError>) {
    let Some(mode) = config.get("database.sslmode").map(|mode| mode.trim()) else { return };
    let roots = config.get("database.sslrootcert").is_some_and(|file| !file.trim().is_empty());
    if mode.starts_with("verify-") && !roots {
        let reason = "it needs database.sslrootcert, the file of the certificates to trust";
        errors.push(KeyError::invalid("database.sslmode", mode, reason));
    }
}
