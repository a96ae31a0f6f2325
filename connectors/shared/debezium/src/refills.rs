//! The refills of a change log that have begun and not ended. A source stores them in its offset, so that each end
//! marker is committed together with the end of its read, and none is forgotten in a crash. Pure.

use crate::absent_key::UsedKeys;
use levada_connector_api::{Header, Schema, SourceRecord, Value, packed::PolledRecord};
use levada_table_format::records::{DeleteLimit, RefillMark};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The member of an offset that has the [`Refills`].
pub const REFILLS: &str = "levada_refills";

/// Tables are identified by their qualified names. It is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Refills {
    /// The tables whose consumers wait for an end marker, with the limit that it will carry.
    open: BTreeMap<String, DeleteLimit>,
    /// The limits of the requests whose refills have not begun.
    requested: BTreeMap<String, DeleteLimit>,
    /// The requested or open refills that are [in step](RefillMark::is_in_step). Apart from the truncations that say so,
    /// their topics give their tables' rows.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    in_step: BTreeSet<String>,
    /// Whether the pending reads follow a gap in the stream, or replace the rows of an earlier source.
    follows_gap: bool,
    /// The keys that an end marker must not have. They are collected while any refill is open.
    used_keys: UsedKeys,
}

impl Refills {
    /// Parses the stored form, which earlier releases do not write.
    pub fn from_json(stored: Option<&serde_json::Value>) -> Self {
        stored.and_then(|stored| Self::deserialize(stored).ok()).unwrap_or_default()
    }

    /// The stored form, unless there is nothing to store.
    pub fn to_json(&self) -> Option<serde_json::Value> {
        (*self != Self::default()).then(|| serde_json::json!(self))
    }

    /// Takes the limit on deletes for the next refill of a table.
    pub fn request(&mut self, table: &str, limit: DeleteLimit) {
        self.requested.insert(table.to_owned(), limit);
    }

    /// Lets a requested refill be in step. The table's topic must give its rows so far, so any unfinished read must be in
    /// step too.
    pub fn allow_in_step(&mut self, table: &str) {
        if !self.follows_gap {
            self.in_step.insert(table.to_owned());
        }
    }

    /// Makes the requested or open refill of a table an ordinary one. That is always safe.
    pub fn forbid_in_step(&mut self, table: &str) {
        self.in_step.remove(table);
    }

    /// Does so for all tables that are not selected.
    pub fn retain_in_step(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.in_step.retain(|table| is_kept(table));
    }

    /// Whether a table has a requested or open refill that is in step.
    pub fn is_in_step(&self, table: &str) -> bool {
        self.in_step.contains(table)
    }

    /// The tables that have one.
    pub fn in_step(&self) -> &BTreeSet<String> {
        &self.in_step
    }

    /// Notes that the server may be another one than the consumers' rows came from (invariant 15).
    pub fn note_gap(&mut self) {
        self.follows_gap = true;
        self.in_step.clear();
    }

    /// Begins a refill, and returns the headers of its truncation. Unless it `keeps_old_rows`, the truncation takes
    /// effect at once, and no end marker follows.
    pub fn begin(&mut self, table: &str, keeps_old_rows: bool) -> Vec<Header> {
        let requested = self.requested.remove(table);
        let interrupted = self.open.remove(table);
        if !keeps_old_rows {
            self.forbid_in_step(table);
            return Vec::new();
        }

        // Without a request or a gap, the stream has shown why the table has other rows now, as after a swap.
        let unrequested =
            if self.follows_gap { DeleteLimit::OnePercent } else { interrupted.unwrap_or(DeleteLimit::UNLIMITED) };
        let limit = requested.unwrap_or(unrequested);

        self.open.insert(table.to_owned(), limit);

        let mut headers = RefillMark::begin(limit);
        headers.extend(self.is_in_step(table).then(RefillMark::in_step_header));
        headers
    }

    /// Called with each batch of records, before the offset after them is taken.
    pub fn observe(&mut self, records: &[PolledRecord]) {
        if self.open.is_empty() {
            self.used_keys = UsedKeys::default();
        } else {
            self.used_keys.observe(records);
        }
    }

    /// Called when all rows of a table were sent, or are in the unfinished `batch`. Returns the end marker, if its
    /// consumers wait for one.
    pub fn end(
        &mut self,
        table: &str,
        topic: &Arc<str>,
        key_schema: Option<&Arc<Schema>>,
        batch: &[PolledRecord],
    ) -> Option<SourceRecord> {
        let headers = RefillMark::End(self.open.remove(table)?).headers();
        let mut marker = SourceRecord { headers, ..SourceRecord::new(Arc::clone(topic), Value::Null) };

        if !self.requested.contains_key(table) {
            self.in_step.remove(table);
        }

        self.used_keys.observe(batch);
        if let Some(key) = key_schema.and_then(|schema| self.used_keys.absent(topic, schema)) {
            marker.key = key;
            marker.key_schema = key_schema.cloned();
        }

        Some(marker)
    }

    /// Called while no read is pending. Forgets what only applied to the earlier ones.
    pub fn settle(&mut self) {
        self.requested.clear();
        self.in_step.retain(|table| self.open.contains_key(table));
        self.follows_gap = false;
    }

    /// Forgets the tables that are no longer captured. Their consumers keep the old rows, and a table that returns gets
    /// a new refill.
    pub fn retain(&mut self, is_captured: impl Fn(&str) -> bool) {
        self.open.retain(|table, _| is_captured(table));
        self.retain_in_step(is_captured);
    }

    /// Follows a table that has kept its topic through a rename.
    pub fn rename(&mut self, from: &str, to: &str) {
        for limits in [&mut self.open, &mut self.requested] {
            if let Some(limit) = limits.remove(from) {
                limits.insert(to.to_owned(), limit);
            }
        }
        if self.in_step.remove(from) {
            self.in_step.insert(to.to_owned());
        }
    }

    /// Whether the consumers of a table wait for an end marker.
    pub fn is_open(&self, table: &str) -> bool {
        self.open.contains_key(table)
    }

    /// The tables whose consumers wait for an end marker.
    pub fn open(&self) -> impl Iterator<Item = &String> {
        self.open.keys()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::SchemaType;

    fn end(refills: &mut Refills) -> Option<RefillMark> {
        RefillMark::of(&refills.end("t", &"topic".into(), None, &[])?.headers)
    }

    #[test]
    fn a_request_binds_and_only_an_unbroken_stream_lifts_the_limit() {
        for (requested, has_gap, expected) in [
            (None, false, DeleteLimit::UNLIMITED),
            (None, true, DeleteLimit::OnePercent),
            (Some(DeleteLimit::OnePercent), false, DeleteLimit::OnePercent),
            (Some(DeleteLimit::Rows(7)), true, DeleteLimit::Rows(7)),
        ] {
            let mut refills = Refills { follows_gap: has_gap, ..Refills::default() };
            refills.requested.extend(requested.map(|limit| ("t".to_owned(), limit)));
            let begin = refills.begin("t", true).into();
            assert_eq!(RefillMark::of(&begin), Some(RefillMark::Begin));
            assert_eq!(RefillMark::is_unlimited(&begin), expected == DeleteLimit::UNLIMITED);

            // The read begins again after a restart.
            refills.settle();
            let mut refills = Refills::from_json(refills.to_json().as_ref());
            refills.begin("t", true);

            assert_eq!(end(&mut refills), Some(RefillMark::End(expected)));
            assert_eq!(refills.to_json(), None);
        }
    }

    #[test]
    fn a_refill_is_in_step_only_if_the_topic_has_given_the_rows_throughout() {
        type Step = fn(&mut Refills);
        let nothing: Step = |_| {};
        let begin: Step = |refills| drop(refills.begin("t", true));

        let cases: [(Step, Step, bool); 6] = [
            (nothing, nothing, true),
            (nothing, begin, true),
            (Refills::note_gap, nothing, false),
            (nothing, Refills::note_gap, false),
            (nothing, |refills| refills.forbid_in_step("t"), false),
            (nothing, |refills| drop(refills.begin("t", false)), false),
        ];
        for (index, (before, after, expected)) in cases.into_iter().enumerate() {
            let mut refills = Refills::default();
            before(&mut refills);
            refills.request("t", DeleteLimit::OnePercent);
            refills.allow_in_step("t");
            after(&mut refills);

            let mut refills = Refills::from_json(refills.to_json().as_ref());
            assert_eq!(RefillMark::is_in_step(&refills.begin("t", true).into()), expected, "case {index}");

            end(&mut refills);
            assert!(!refills.is_in_step("t"), "case {index}");
        }
    }

    #[test]
    fn a_truncation_that_takes_effect_at_once_ends_the_open_refill() {
        let mut refills = Refills::default();
        refills.begin("t", true);

        assert!(refills.begin("t", false).is_empty());
        assert_eq!(end(&mut refills), None);
    }

    #[test]
    fn the_end_marker_avoids_the_key_of_a_row_from_before_a_restart() {
        let topic = Arc::from("topic");
        let schema = Arc::new(Schema::structure([("id", Arc::new(Schema::new(SchemaType::Int16)))]));
        let key = |id| Value::structure(Arc::clone(&schema), vec![Value::Int16(id)]);
        let row = SourceRecord::new("topic", Value::Null);

        let mut refills = Refills::default();
        refills.begin("t", true);
        refills.observe(&[SourceRecord { key: key(0), key_schema: Some(Arc::clone(&schema)), ..row }.into()]);

        let mut refills = Refills::from_json(refills.to_json().as_ref());
        assert_eq!(refills.end("t", &topic, Some(&schema), &[]).unwrap().key, key(i16::MAX));

        refills.observe(&[]);
        assert_eq!(refills.to_json(), None);
    }
}
