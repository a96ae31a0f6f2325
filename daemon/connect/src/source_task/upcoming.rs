//! The rest of a poll, whose new topics and their schemas are created together with the first that is missing.

use levada_connector_api::{
    Checkpoint, Schema, Value,
    packed::{Part, PolledRecord},
};
use levada_transforms::is_marker;
use std::{collections::HashSet, sync::Arc};

/// What follows a record in its poll.
#[derive(Clone, Copy, Default)]
pub(super) struct Upcoming<'a> {
    /// Empty if a transform may still change their topics or schemas.
    pub records: &'a [PolledRecord],
    pub checkpoints: &'a [Checkpoint],
}

/// The schema with which a record's key or value is converted. A null needs none.
type SchemaOf = fn(&PolledRecord) -> Option<&Arc<Schema>>;

impl<'a> Upcoming<'a> {
    /// Each topic once, in the order of the records.
    pub(super) fn topics(self) -> impl Iterator<Item = &'a str> {
        let mut seen = HashSet::new();
        self.records.iter().map(|record| &**topic_of(record)).filter(move |topic| seen.insert(*topic))
    }

    /// The first key schema of each of `topics` that has one.
    pub(super) fn key_schemas(self, topics: &[String]) -> Vec<(&'a str, &'a Arc<Schema>)> {
        self.first_schemas(topics, |record| match record {
            PolledRecord::Plain(record) => record.key_schema.as_ref().filter(|_| !record.key.is_null()),
            PolledRecord::Packed(template, _) => template.key_schema.as_ref().filter(|_| is_never_null(&template.key)),
        })
    }

    /// The first value schema of each of `topics` that has one.
    pub(super) fn value_schemas(self, topics: &[String]) -> Vec<(&'a str, &'a Arc<Schema>)> {
        self.first_schemas(topics, |record| match record {
            PolledRecord::Plain(record) => record.value_schema.as_ref().filter(|_| !record.value.is_null()),
            PolledRecord::Packed(template, _) => {
                template.value_schema.as_ref().filter(|_| is_never_null(&template.value))
            }
        })
    }

    /// Only a topic's first record counts, so that the versions of its subject keep the order of its records. An
    /// announcement that lacks the schema leaves that to the first row.
    fn first_schemas(self, topics: &[String], schema_of: SchemaOf) -> Vec<(&'a str, &'a Arc<Schema>)> {
        let mut unseen: HashSet<_> = topics.iter().map(String::as_str).collect();
        let counts = |record: &&PolledRecord| {
            schema_of(record).is_some() || !matches!(record, PolledRecord::Plain(record) if is_marker(record))
        };

        let firsts = self.records.iter().filter(counts).filter(|record| unseen.remove(&**topic_of(record)));
        firsts.filter_map(|record| Some((&**topic_of(record), schema_of(record)?))).collect()
    }
}

pub(super) fn topic_of(record: &PolledRecord) -> &Arc<str> {
    match record {
        PolledRecord::Plain(record) => &record.topic,
        PolledRecord::Packed(template, _) => &template.topic,
    }
}

fn is_never_null(part: &Part) -> bool {
    !matches!(part, Part::Cell(_) | Part::Constant(Value::Null))
}
