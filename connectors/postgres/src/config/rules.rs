//! Rules over several keys, and the keys that are known but have no effect yet.

use levada_connector_api::{Config, config::KeyError};
use levada_connector_debezium::config::rules::{Limit, Retired, Rules, Unsupported};
use levada_connector_jdbc::authentication::Authentication;

/// The limits of the keys that are specific to PostgreSQL.
const LIMITS: &[Limit] = &[
    (
        "snapshot.mode",
        &["initial", "initial_only", "no_data", "never", "always", "when_needed", "configuration_based"],
        true,
        "a custom snapshotter is a Java class and is not loaded",
    ),
    ("snapshot.locking.mode", &["none", "shared"], true, "a custom lock is a Java class and is not loaded"),
    (
        "sourceinfo.struct.maker",
        &["", "io.debezium.connector.postgresql.PostgresSourceInfoStructMaker"],
        true,
        "it is a Java class and is not loaded; source blocks have Debezium's form",
    ),
    ("database.sslpassword", &[""], true, "encrypted client keys are not read yet; decrypt the key file"),
    ("database.sslfactory", &[""], false, "it is a Java class; database.sslmode and database.sslrootcert decide"),
    ("plugin.name", &["pgoutput"], false, "pgoutput is used, which every server has"),
];

/// Such keys that are rejected only when a connector is created or changed.
const REJECTED_WHEN_CHANGED: &[Retired] = &[
    ("schema.whitelist", &[""], "this key of Debezium 1.x is ignored; rename it to schema.include.list"),
    ("schema.blacklist", &[""], "this key of Debezium 1.x is ignored; rename it to schema.exclude.list"),
    (
        "toasted.value.placeholder",
        &[""],
        "this key of Debezium 1.x is ignored; rename it to unavailable.value.placeholder",
    ),
    (
        "truncate.handling.mode",
        &["", "skip"],
        "this key of Debezium 1.x is ignored; set skipped.operations=none instead",
    ),
];

const RULES: Rules =
    Rules { limits: LIMITS, rejected_when_changed: REJECTED_WHEN_CHANGED, lists: &["schema", "message.prefix"] };

/// The errors that only validation reports.
pub(crate) fn rejected_when_changed(config: &Config) -> Vec<KeyError> {
    RULES.rejected_when_changed(config)
}

/// The keys of `config` that have no effect.
pub(crate) fn unsupported(config: &Config) -> Vec<Unsupported> {
    RULES.unsupported(config)
}

/// Rules over several keys. Their errors are reported together with those of single keys.
pub(super) fn check(config: &Config) -> Vec<KeyError> {
    let mut errors = RULES.check(config);
    verify_needs_roots(config, &mut errors);
    errors.extend(super::reselect::check(config));
    errors
}

fn verify_needs_roots(config: &Config, errors: &mut Vec<KeyError>) {
    let Some(mode) = config.get("database.sslmode").map(|mode| mode.trim()) else { return };
    let roots = config.get("database.sslrootcert").is_some_and(|file| !file.trim().is_empty());
    if mode.starts_with("verify-") && !roots && !Authentication::of_source(config).has_token() {
        let reason = "it needs database.sslrootcert, the file of the certificates to trust";
        errors.push(KeyError::invalid("database.sslmode", mode, reason));
    }
}
