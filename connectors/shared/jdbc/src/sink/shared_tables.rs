//! Keeps the keyed rows of two topics out of one table, if a name such as `${source.table}` or a router sends them there.
//!
//! The first topic holds the table. The metadata of its committed offsets says so, which decides again after a restart.
//! A name that the user has given several topics says that they share their keys. That is not believed of CDC topics, because
//! each of their tables has keys of its own.

use super::{Settings, columns::Mismatch, naming::TableName};
use crate::{LOSSES_KEY, Loss, kinds::SHARED_TABLE};
use levada_connector_api::{Committed, Diagnostic, Schema, SinkRecord};
use levada_connector_support::{TypingRule, problems::Problems};
use std::{collections::HashMap, sync::Arc};

/// The maximum number of remembered tables (invariant 9).
const MAX_TABLES: usize = 4096;

const PREFIX: &str = " holds=";

/// The topics that write a task's tables.
#[derive(Default)]
pub(super) struct SharedTables {
    /// The first topic of each table.
    holders: HashMap<String, Arc<str>>,
    /// The table that each topic's offsets name.
    stored: HashMap<Arc<str>, String>,
    /// The last record that has passed, which saves the lookups for a run of similar ones.
    last: Option<(Arc<str>, TableName)>,
}

impl SharedTables {
    /// Checks a record that replaces or deletes rows of `table`. `key_names_topic` says whether its key keeps it apart from
    /// the rows of other topics.
    pub(super) fn check(
        &mut self,
        settings: &Settings,
        table: &TableName,
        record: &SinkRecord,
        key_names_topic: impl FnOnce() -> bool,
        problems: &Problems,
    ) -> Result<(), Mismatch> {
        let topic = record.original_topic();
        if self.last.as_ref().is_some_and(|(last, name)| Arc::ptr_eq(last, topic) && name == table) {
            return Ok(());
        }

        if needs_own_table(settings, record) {
            let name = table.to_string();
            match self.holders.get(&name).filter(|holder| *holder != topic) {
                None => self.hold(settings, name, record),
                // Another record of the topic, such as a truncation, may lack that key.
                Some(_) if key_names_topic() => return Ok(()),
                Some(holder) => share(settings, &name, holder, topic, problems)?,
            }
        }

        self.last = Some((Arc::clone(topic), table.clone()));
        Ok(())
    }

    fn hold(&mut self, settings: &Settings, table: String, record: &SinkRecord) {
        let topic = record.original_topic();
        if self.holders.len() >= MAX_TABLES {
            return;
        }

        // A name that is just the topic's rarely collides, so its offsets stay as other tools know them.
        let may_collide = settings.naming.by_record() || record.topic != *topic || has_given_name(settings, record);
        if may_collide && !settings.losses.allows(Loss::SharedTable) {
            self.stored.insert(Arc::clone(topic), table.clone());
        }
        self.holders.insert(table, Arc::clone(topic));
    }

    /// Reads the table that a partition's topic holds, and removes it from the metadata.
    pub(super) fn restore(&mut self, committed: &mut Committed) {
        let Some((rest, table)) = committed.metadata.rsplit_once(PREFIX) else { return };
        let topic = &committed.partition.topic;

        self.holders.entry(table.to_owned()).or_insert_with(|| Arc::clone(topic));
        self.stored.entry(Arc::clone(topic)).or_insert_with(|| table.to_owned());
        committed.metadata.truncate(rest.len());
    }

    /// `metadata` with the table that a topic holds.
    pub(super) fn appended(&self, topic: &str, mut metadata: String) -> String {
        if let Some(table) = self.stored.get(topic) {
            metadata.push_str(PREFIX);
            metadata.push_str(table);
        }
        metadata
    }
}

/// Presets have guards of their own.
fn needs_own_table(settings: &Settings, record: &SinkRecord) -> bool {
    let has_preset = settings.mirror.is_some() || settings.typing == TypingRule::Preset;
    !has_preset && (!has_given_name(settings, record) || is_from_cdc(record))
}

/// Whether the configuration spells out the record's table.
fn has_given_name(settings: &Settings, record: &SinkRecord) -> bool {
    settings.naming.only_table().is_some() || settings.naming.maps(&record.topic)
}

/// A CDC source names its schemas after the table. A flattened event keeps only that of its key, and a truncation has no key.
fn is_from_cdc(record: &SinkRecord) -> bool {
    let is_named = |schema: Option<&Schema>, suffix| {
        schema.and_then(|it| it.name.as_deref()).is_some_and(|it| it.ends_with(suffix))
    };

    is_named(record.key_schema.as_deref(), ".Key") || is_named(record.value_schema.as_deref(), ".Envelope")
}

/// Rejects the second topic of a table, or reports it if the user allows that.
fn share(settings: &Settings, table: &str, holder: &str, topic: &str, problems: &Problems) -> Result<(), Mismatch> {
    let key = settings.keys.table;
    let text = format!(
        "table {table} receives the topics {holder} and {topic}, whose rows overwrite each other if their keys are equal; \
         give each its own table, as with ${{source.schema}} or ${{source.db}} in {key}"
    );
    if !settings.losses.allows(Loss::SharedTable) {
        return Err(Mismatch(format!("{text}. If their keys are distinct, add shared_table to {LOSSES_KEY}")));
    }

    // Shards with distinct keys are merged like this on purpose, so it does not lower the health.
    let note = Diagnostic::note(format!("{text}, unless their keys are distinct"));
    problems.raise(note.with_kind(SHARED_TABLE).with_key(key).with_table(table));
    Ok(())
}
