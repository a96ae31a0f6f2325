//! Keeps the records of two sources out of one index, because the server identifies a document by its key alone. Pure.
//!
//! A record's *origin* is the connector that owns it, or else its table, or else its topic. The first origin that
//! reaches an index claims it. The claims are stored as the metadata of the committed offsets.

use super::config::{MERGED_SOURCES, SKIPPED_SOURCES, Settings};
use levada_connector_api::{Committed, ConnectorError, Remedy, SinkRecord};
use levada_connector_support::table::OWNER_HEADER;
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

/// A transform can route to any number of indexes (invariant 9).
const MAX_CLAIMS: usize = 10_000;
const MAX_METADATA_BYTES: usize = 4096;

/// The origin whose documents an index has.
#[derive(Debug)]
struct Claim {
    origin: String,
    /// The topic with whose offsets the claim is stored.
    topic: Arc<str>,
}

/// What becomes of a record.
#[derive(Debug)]
pub(super) enum Admission {
    Send,
    Skip,
    Stop(ConnectorError),
}

/// The claims by index. An index is named by what `${topic}` stands for, or else by the empty string.
#[derive(Debug, Default)]
pub(super) struct Origins(HashMap<String, Claim>);

impl Origins {
    /// Adds the claims that earlier tasks have stored.
    pub(super) fn restore(&mut self, settings: &Settings, added: &[Committed]) {
        for Committed { partition, metadata, .. } in added {
            let stored: BTreeMap<String, String> = serde_json::from_str(metadata).unwrap_or_default();
            for (index, origin) in stored {
                if !settings.skipped_sources.contains(&origin) && !settings.merged_sources.contains(&origin) {
                    self.0.entry(index).or_insert(Claim { origin, topic: Arc::clone(&partition.topic) });
                }
            }
        }
    }

    /// The metadata to commit, by topic.
    pub(super) fn metadata(&self) -> HashMap<&str, String> {
        let mut claims: HashMap<&str, BTreeMap<&str, &str>> = HashMap::new();
        for (index, Claim { origin, topic }) in &self.0 {
            claims.entry(topic).or_default().insert(index, origin);
        }

        let encoded = claims.into_iter().map(|(topic, claims)| (topic, serde_json::json!(claims).to_string()));
        encoded.filter(|(_, metadata)| metadata.len() <= MAX_METADATA_BYTES).collect()
    }

    pub(super) fn admit(&mut self, settings: &Settings, record: &SinkRecord) -> Admission {
        let origin = origin(record);
        if settings.skipped_sources.contains(&origin) {
            return Admission::Skip;
        }
        if settings.merged_sources.contains(&origin) {
            return Admission::Send;
        }

        let index = if settings.url.has_topic() { &*record.topic } else { "" };
        if let Some(claim) = self.0.get(index) {
            if claim.origin != origin {
                return Admission::Stop(conflict(settings, record, &origin, &claim.origin));
            }
        } else if self.0.len() < MAX_CLAIMS {
            self.0.insert(index.to_owned(), Claim { origin, topic: Arc::clone(record.original_topic()) });
        }
        Admission::Send
    }
}

fn origin(record: &SinkRecord) -> String {
    if let Some(owner) = record.headers.iter().rfind(|header| header.key.as_str() == OWNER_HEADER) {
        // The name must fit into a list in the configuration.
        return owner.value.to_text(owner.schema.as_deref()).replace(',', "_");
    }

    // A CDC source names the key's schema after its table. Unlike the event's `source`, that is in tombstones too.
    let table = record.key_schema.as_deref().and_then(|schema| schema.name.as_deref()?.strip_suffix(".Key"));
    table.unwrap_or(record.original_topic()).to_owned()
}

/// The error that stops a task. Its kind rules out automatic restarts, which would resend the preceding records.
fn conflict(settings: &Settings, record: &SinkRecord, origin: &str, first: &str) -> ConnectorError {
    let add_to = |instruction: &str, key: &str, listed: &[String]| {
        let names: Vec<_> = listed.iter().map(String::as_str).chain([origin]).collect();
        Remedy::set(instruction, &settings.name, &[(key, &names.join(","))])
    };
    let skip = add_to("To leave its records to another index, run", SKIPPED_SOURCES, &settings.skipped_sources);
    let merge = add_to("If it never shares a key with another source, run", MERGED_SOURCES, &settings.merged_sources);

    ConnectorError::config(format!(
        "the sink stops at record {} of {}-{}, which comes from {origin}. The index has the documents of {first}, so \
         records with equal keys would replace and delete each other. {skip}. {merge}",
        record.offset,
        record.original_topic(),
        record.partition
    ))
}
