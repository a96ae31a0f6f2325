//! What a changed key means for a connector's committed offsets. Pure.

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

/// The keys that identify the position of a family of sources.
struct Family {
    /// Parts of the class name, in lower case and without `-`.
    classes: &'static [&'static str],
    invalidating: &'static [&'static str],
    uncertain: &'static [&'static str],
}

/// The first family that matches applies.
const SOURCES: &[Family] = &[
    Family {
        classes: &["jdbcsource", "querysource"],
        invalidating: &[],
        uncertain: &[
            "connection.url",
            "mode",
            "query",
            "query.masked",
            "schema.pattern",
            "incrementing.column.name",
            "incrementing.column.mapping",
            "timestamp.column.name",
            "timestamp.columns.mapping",
            "db.timezone",
        ],
    },
    Family {
        classes: &["debezium", "postgres", "mysql", "mariadb"],
        invalidating: &["topic.prefix", "database.server.name"],
        uncertain: &["database.hostname", "database.port", "database.dbname", "slot.name"],
    },
    Family { classes: &["filestreamsource"], invalidating: &["file"], uncertain: &[] },
    Family { classes: &["filesource"], invalidating: &[], uncertain: &["path"] },
    Family { classes: &["spooldir", "directorysource"], invalidating: &[], uncertain: &["input.path"] },
    Family {
        classes: &["httpsource"],
        invalidating: &[],
        uncertain: &["url", "http.request.url", "entity.names", "pagination.mode", "http.offset.mode"],
    },
    Family {
        classes: &["s3source"],
        invalidating: &["s3.bucket.name", "aws.s3.bucket.name", "aws_s3_bucket"],
        uncertain: &["aws.s3.prefix", "topics.dir", "folders", "mode", "store.url", "aws.s3.endpoint"],
    },
    Family {
        classes: &["gcssource"],
        invalidating: &["gcs.bucket.name"],
        uncertain: &["topics.dir", "folders", "mode", "gcs.endpoint"],
    },
    Family {
        classes: &["azureblobsource", "azureblobstoragesource"],
        invalidating: &["azblob.container.name", "azure.storage.container.name"],
        uncertain: &["azure.blob.prefix", "topics.dir", "folders", "mode", "store.url", "azblob.account.name"],
    },
];

/// The effect of changing `key` in a connector of `class`. `kind` is `source` or `sink`.
pub(super) fn on_offsets(kind: &str, class: &str, key: &str) -> OffsetEffect {
    if kind == "sink" {
        // A sink's offsets are those of its consumer group.
        return match key {
            "consumer.override.group.id" => OffsetEffect::Invalidated,
            "consumer.override.bootstrap.servers" => OffsetEffect::Uncertain,
            _ => OffsetEffect::Kept,
        };
    }
    let class = class.to_ascii_lowercase().replace('-', "");
    let family = SOURCES.iter().find(|family| family.classes.iter().any(|part| class.contains(part)));
    if key == "offsets.storage.topic" || family.is_some_and(|family| family.invalidating.contains(&key)) {
        OffsetEffect::Invalidated
    } else if key == "connector.class" || family.is_some_and(|family| family.uncertain.contains(&key)) {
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
            assert_eq!(on_offsets(kind, class, key), expected, "{class} {key}");
        }
    }
}
