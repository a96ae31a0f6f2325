//! A comparison that the owner of a source asks for, and its result. The owner of the sink may run it.

use crate::audit::{AuditOrder, AuditResult};
use levada_connector_api::verify::KeyRange;
use levada_table_sync::Outcome;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Connects a response to its command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ticket(pub u64);

impl Ticket {
    /// Returns this ticket, and becomes the next one.
    pub fn draw(&mut self) -> Self {
        std::mem::replace(self, Self(self.0.wrapping_add(1)))
    }
}

/// A verification of some tables of one sink. Workers of different releases exchange it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CompareRequest {
    /// Identifies the response.
    pub ticket: Ticket,
    /// The sink.
    pub sink: String,
    /// Whether only this source is verified. Otherwise all sources of the sink are verified together, so that no row
    /// of another one counts as extra.
    pub names_source: bool,
    /// The qualified names of the source's tables.
    pub tables: Vec<String>,
    /// Whether differing rows are repaired.
    pub repairs: bool,
    /// The most rows that a repair may delete from one copy, if the default does not apply.
    pub max_deletes: Option<u64>,
    /// Whether it is part of a user's resynchronization.
    pub is_requested: bool,
    /// For some of the tables, a range that needs no comparison. Earlier releases ignore this, and compare all rows.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unaffected: BTreeMap<String, KeyRange>,
    /// Set if it is a run of an audit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit: Option<AuditOrder>,
}

/// What a verification has found.
#[derive(Clone, Debug, Default)]
pub struct Compared {
    /// The outcome of each requested table.
    pub outcomes: BTreeMap<String, Outcome>,
    /// The tables whose rows were only counted, and have the same number on both sides.
    pub counted: BTreeSet<String>,
    /// The result of an audit's run, which has no outcomes.
    pub audit: Option<AuditResult>,
}
