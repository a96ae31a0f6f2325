//! Finds the refills whose end marker a sink will never get, so that its table would stay as it is (invariant 23).
//!
//! A sink's offset names an open refill. If that offset is proven to have all that the source sent up to a later time, at
//! which the table was neither being read nor withheld for a repair, the marker is lost: to a skip, or a source's lost offsets.

use levada_connector_api::{Diagnostic, DiagnosticKind};
use levada_status::standing::Reason;
use levada_table_format::records::OpenRefill;
use std::collections::BTreeMap;

/// The open refills of one sink, by topic, each with the time at which it was first seen.
#[derive(Debug, Default)]
pub(crate) struct OpenRefills(BTreeMap<String, (OpenRefill, i64)>);

impl OpenRefills {
    /// Replaces them by those that the sink's offsets have `listed`.
    pub(crate) fn observe(&mut self, listed: &BTreeMap<String, OpenRefill>, now_ms: i64) {
        self.0.retain(|topic, (known, _)| listed.get(topic) == Some(known));
        for (topic, refill) in listed {
            self.0.entry(topic.clone()).or_insert((*refill, now_ms));
        }
    }

    /// Whether the readers of a table with these topics wait for a refill.
    pub(crate) fn contain(&self, topics: &[String]) -> bool {
        topics.iter().any(|topic| self.0.contains_key(topic))
    }

    /// Whether such a table follows its source meanwhile.
    pub(crate) fn are_in_step(&self, topics: &[String]) -> bool {
        topics.iter().filter_map(|topic| self.0.get(topic)).all(|(refill, _)| matches!(refill, OpenRefill::InStep(_)))
    }

    /// What speaks against such a table. An observation adds it last, because a doubt would hide a lost end marker.
    pub(crate) fn reason(&self, topics: &[String]) -> Option<Reason> {
        self.contain(topics).then_some(Reason::Snapshot)
    }

    /// The gap of a table whose sink has all records up to `written_until_ms`, if its refill should have ended by then.
    pub(crate) fn gap(&self, table: &str, topics: &[String], written_until_ms: i64) -> Option<Diagnostic> {
        let mut open = topics.iter().filter_map(|topic| self.0.get_key_value(topic));
        let (topic, (refill, _)) = open.find(|(_, (_, seen_ms))| *seen_ms < written_until_ms)?;

        let effect = match refill {
            OpenRefill::Staged(_) => "shows the earlier rows",
            OpenRefill::InStep(_) => "may have surplus or outdated rows",
        };
        let text =
            format!("it {effect} of {table}, because topic {topic} has not delivered the end of a resynchronization");
        let gap = Diagnostic::degraded(text).with_kind(DiagnosticKind::INCOMPLETE_FILES);
        Some(gap.with_table(table).with_topic(topic).observed(refill.to_string()))
    }
}
