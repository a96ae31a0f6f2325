//! What the configurations of a source and a sink say about the sink's copies of the source's tables. Pure.

use crate::preset::{is, is_mirror};
use levada_connector_api::Config;

/// The sink's key that allows automatic comparisons.
const COMPARE_KEY: &str = "verify.table.changes";

pub(super) fn is_set(config: &Config, key: &str) -> bool {
    config.get(key).is_some_and(|given| !given.trim().is_empty())
}

fn is_iceberg(sink: &Config) -> bool {
    sink.get("connector.class").is_some_and(|class| class.to_ascii_lowercase().contains("iceberg"))
}

/// Whether a sink replaces rows by their key. This reads the keys of the JDBC and Iceberg sinks, so that it also holds for
/// their Java originals, which cannot be asked.
pub(super) fn keeps_by_key(source: &Config, sink: &Config) -> bool {
    if !is_iceberg(sink) {
        return is(sink, "insert.mode", "upsert") || is(sink, "insert.mode", "update");
    }
    let unwraps = |(key, class): (&String, &String)| {
        key.starts_with("transforms.")
            && (class.contains("ExtractNewRecordState") || class.contains("DebeziumTransform"))
    };
    is(sink, "iceberg.tables.upsert-mode-enabled", "true")
        || is_set(sink, "iceberg.tables.cdc-field")
        || !(is(sink, "iceberg.tables.debezium-enabled", "false") || source.iter().chain(sink).any(unwraps))
}

/// Whether a resynchronization would empty a sink's copy, because the source begins it with a truncation.
pub(super) fn is_emptied_by_resync(source: &Config, sink: &Config) -> bool {
    is(source, "snapshot.new.tables", "reload")
        && !is_mirror(source)
        && (is_iceberg(sink) || is(sink, "truncate.enabled", "true"))
}

/// Whether a sink allows automatic comparisons.
pub(super) fn allows_comparisons(sink: &Config) -> bool {
    !is(sink, COMPARE_KEY, "false")
}

/// The differences that a pipeline has by its configuration, whatever happens to its tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tolerance {
    pub missing_rows: bool,
    pub extra_rows: bool,
}

impl Tolerance {
    pub(super) fn of(source: &Config, sink: &Config) -> Self {
        let skipped = source.get("skipped.operations").map_or("", String::as_str);
        let skips = |operation: &str| skipped.split(',').any(|skipped| skipped.trim() == operation);
        Self {
            missing_rows: skips("c") || is(source, "snapshot.mode", "no_data") || is(source, "snapshot.mode", "never"),
            extra_rows: skips("d") || !(is_iceberg(sink) || is(sink, "delete.enabled", "true")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(pairs: &[(&str, &str)]) -> Config {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_change_log_is_not_kept_by_key() {
        let iceberg = ("connector.class", "IcebergSink");
        let flat = config(&[("transforms.a.type", "io.debezium.transforms.ExtractNewRecordState")]);
        assert!(keeps_by_key(&config(&[]), &config(&[("insert.mode", "UPSERT")])));
        assert!(keeps_by_key(&config(&[]), &config(&[iceberg])));
        assert!(keeps_by_key(&flat, &config(&[iceberg, ("iceberg.tables.upsert-mode-enabled", "true")])));
        assert!(!keeps_by_key(&flat, &config(&[iceberg])));
        assert!(!keeps_by_key(&config(&[]), &config(&[iceberg, ("iceberg.tables.debezium-enabled", "false")])));
        assert!(!keeps_by_key(&config(&[]), &config(&[("insert.mode", "insert")])));
    }

    #[test]
    fn rows_that_a_pipeline_keeps_or_skips_on_purpose_are_tolerated() {
        let of = |source, sink| Tolerance::of(&config(source), &config(sink));
        let deletes = &[("delete.enabled", "true")][..];
        assert_eq!(of(&[], deletes), Tolerance { missing_rows: false, extra_rows: false });
        assert_eq!(of(&[("snapshot.mode", "no_data")], &[]), Tolerance { missing_rows: true, extra_rows: true });
        assert!(of(&[("skipped.operations", "t, d")], deletes).extra_rows);
    }
}
