//! What the worker infers from the names of keys about a connector that does not declare it: a jar, or an older plugin. Pure.
//!
//! No other code may read a connector's own keys for these facts.

use crate::preset;
use levada_connector_api::{Config, ConnectorKind, Declaration, Preset};
use levada_reconciler::FileFormat;

/// The first of `keys` that has a value.
fn value<'a>(config: &'a Config, keys: &[&str]) -> Option<&'a str> {
    keys.iter().filter_map(|key| config.get(*key)).map(|value| value.trim()).find(|value| !value.is_empty())
}

fn is(config: &Config, keys: &[&str], wanted: &str) -> bool {
    value(config, keys).is_some_and(|value| value.eq_ignore_ascii_case(wanted))
}

/// Adds the guesses for what a declaration leaves open.
pub(crate) fn complete(mut declaration: Declaration, kind: ConnectorKind, config: &Config) -> Declaration {
    match kind {
        ConnectorKind::Source => {
            declaration.cdc_prefix = declaration.cdc_prefix.take().or_else(|| cdc_prefix(config));

            if declaration.topics.is_empty() && declaration.topic_prefixes.is_empty() {
                // Most sources of Kafka Connect name their topics with one of these keys.
                let topics = ["topic", "kafka.topic"].into_iter().filter_map(|key| value(config, &[key]));
                declaration.topics.extend(topics.map(str::to_owned));
                declaration.topic_prefixes.extend(value(config, &["topic.prefix"]).map(str::to_owned));
            }
        }
        ConnectorKind::Sink => declaration.upsert_key = declaration.upsert_key.take().or_else(|| upsert_key(config)),
    }
    declaration
}

/// Debezium's key. The JDBC query sources also have a `topic.prefix`, but send no change events.
fn cdc_prefix(config: &Config) -> Option<String> {
    let is_debezium = value(config, &["connector.class"]).is_some_and(|class| class.starts_with("io.debezium."));
    let captures = is_debezium || config.contains_key("database.hostname") || Preset::Changes.is_selected(config);

    preset::setting(config, "topic.prefix").filter(|_| captures).map(|prefix| prefix.trim().to_owned())
}

/// The keys of Confluent's, Aiven's and Debezium's JDBC sinks.
fn upsert_key(config: &Config) -> Option<Vec<String>> {
    let mode = value(config, &["insert.mode"]).unwrap_or("insert");
    if ["insert", "multi"].iter().any(|appending| mode.eq_ignore_ascii_case(appending)) {
        return is(config, &["delete.enabled"], "true").then(Vec::new);
    }
    if !is(config, &["pk.mode", "primary.key.mode"], "record_value") {
        return Some(Vec::new());
    }

    let fields = value(config, &["pk.fields", "primary.key.fields"]).unwrap_or_default().split(',');
    Some(fields.map(str::trim).filter(|field| !field.is_empty()).map(str::to_owned).collect())
}

/// Confluent's or Aiven's key, which all sinks of files use.
pub(crate) fn file_format(config: &Config) -> Option<FileFormat> {
    match value(config, &["format.class", "format.output.type"])?.rsplit('.').next()? {
        "ParquetFormat" | "parquet" => Some(FileFormat::Parquet),
        "JsonFormat" | "jsonl" => Some(FileFormat::Json),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn guessed(declaration: Declaration, kind: ConnectorKind, keys: &str) -> Declaration {
        let pairs = keys.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        complete(declaration, kind, &pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn only_a_source_with_debeziums_keys_captures_changes() {
        for (keys, expected) in [
            ("topic.prefix=shop database.hostname=db", Some("shop")),
            ("topic.prefix=shop connector.class=io.debezium.connector.mongodb.MongoDbConnector", Some("shop")),
            ("topic.prefix=shop connection.url=jdbc:x", None),
            ("database.hostname=db", None),
        ] {
            let found = guessed(Declaration::default(), ConnectorKind::Source, keys).cdc_prefix;
            assert_eq!(found.as_deref(), expected, "{keys}");
        }
    }

    #[test]
    fn a_sink_with_jdbc_keys_upserts_by_the_records_key_or_by_fields() {
        for (keys, expected) in [
            ("insert.mode=insert pk.mode=record_value pk.fields=a", None),
            ("delete.enabled=true", Some("")),
            ("insert.mode=upsert pk.mode=record_key pk.fields=a", Some("")),
            ("insert.mode=UPSERT primary.key.mode=record_value primary.key.fields=a,b", Some("a b")),
        ] {
            let found = guessed(Declaration::default(), ConnectorKind::Sink, keys).upsert_key;
            assert_eq!(found.map(|fields| fields.join(" ")).as_deref(), expected, "{keys}");
        }
    }

    #[test]
    fn a_declaration_outranks_the_keys() {
        let mut declared = Declaration::default();
        (declared.cdc_prefix, declared.upsert_key) = (Some("own".to_owned()), Some(vec!["id".to_owned()]));

        let source = guessed(declared.clone(), ConnectorKind::Source, "topic.prefix=shop database.hostname=db");
        assert_eq!(source.cdc_prefix, declared.cdc_prefix);
        assert_eq!(
            guessed(declared.clone(), ConnectorKind::Sink, "insert.mode=upsert").upsert_key,
            declared.upsert_key
        );
    }
}
