//! What a changed key means for a connector's committed offsets. Pure.

use levada_connect::profile_summary::ProfileSummary;
use serde::Serialize;

/// The effect of a change on the committed offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum OffsetEffect {
    /// The connector resumes where it was.
    Kept,
    /// The offsets are still used, but may not fit what the connector now reads.
    Uncertain,
    /// The offsets are stored under the old value, so the connector no longer finds them.
    Invalidated,
}

/// The effect of changing `key` in a connector. `kind` is `source` or `sink`.
pub(super) fn on_offsets(kind: &str, profile: &ProfileSummary, key: &str) -> OffsetEffect {
    if kind == "sink" {
        // A sink's offsets are those of its consumer group.
        return match key {
            "consumer.override.group.id" => OffsetEffect::Invalidated,
            "consumer.override.bootstrap.servers" => OffsetEffect::Uncertain,
            _ => OffsetEffect::Kept,
        };
    }

    let is_among = |keys: &[String]| keys.iter().any(|own| own == key);
    if key == "offsets.storage.topic" || is_among(&profile.offset_keys) {
        OffsetEffect::Invalidated
    } else if key == "connector.class" || is_among(&profile.input_keys) {
        OffsetEffect::Uncertain
    } else {
        OffsetEffect::Kept
    }
}

#[cfg(test)]
mod tests {
    use super::{OffsetEffect::*, *};

    #[test]
    fn the_effect_depends_on_the_class() {
        const CDC: &str = "io.debezium.connector.postgresql.PostgresConnector";
        for (kind, class, key, expected) in [
            ("source", CDC, "topic.prefix", Invalidated),
            ("source", CDC, "slot.name", Uncertain),
            ("source", CDC, "table.include.list", Kept),
            ("source", "postgres-query-source", "topic.prefix", Kept),
            ("source", "io.confluent.connect.jdbc.JdbcSourceConnector", "mode", Uncertain),
            ("source", "FileStreamSource", "file", Invalidated),
            ("source", "com.example.Source", "connector.class", Uncertain),
            ("sink", "FileStreamSink", "file", Kept),
            ("sink", "FileStreamSink", "consumer.override.group.id", Invalidated),
        ] {
            let config = [("connector.class".to_owned(), class.to_owned())].into();
            let profile = ProfileSummary::guessed(levada_connector_api::ConnectorKind::Source, &config);
            assert_eq!(on_offsets(kind, &profile, key), expected, "{class} {key}");
        }
    }
}
