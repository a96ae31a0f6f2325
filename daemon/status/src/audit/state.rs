//! What the audits of a source's sinks have found, and how far they have come. This is a stored format.

use super::{budget::Spending, order::RowsFinding};
use levada_connector_api::verify::FileCount;
use levada_table_sync::Revision;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

/// The audits of one source. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "AuditState", into = "AuditState")]
pub struct Audits(Arc<AuditState>);

impl Audits {
    /// The audited tables of a sink, by their qualified names.
    pub fn tables(&self, sink: &str) -> impl Iterator<Item = (&String, &TableAudit)> + use<'_> {
        self.0.sinks.get(sink).into_iter().flat_map(|sink| &sink.tables)
    }

    /// The audited sinks.
    pub fn sinks(&self) -> impl Iterator<Item = &String> {
        self.0.sinks.keys()
    }

    /// Its contents.
    pub fn state(&self) -> &AuditState {
        &self.0
    }

    /// Its contents, which are first copied if they are shared.
    pub fn state_mut(&mut self) -> &mut AuditState {
        Arc::make_mut(&mut self.0)
    }
}

impl From<AuditState> for Audits {
    fn from(state: AuditState) -> Self {
        Self(Arc::new(state))
    }
}

impl From<Audits> for AuditState {
    fn from(audits: Audits) -> Self {
        Arc::unwrap_or_clone(audits.0)
    }
}

/// The contents of [`Audits`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditState {
    /// The last restart or failover of the source's server.
    pub server_since_ms: i64,
    /// The audit of each sink.
    pub sinks: BTreeMap<String, SinkAudit>,
}

/// The audit of all copies in one sink.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SinkAudit {
    /// What it has used of its budget.
    pub spending: Spending,
    /// The copies, by the qualified names of their tables.
    pub tables: BTreeMap<String, TableAudit>,
}

impl SinkAudit {
    /// Whether it has just these `tables`, which are given as names with their topic keys.
    pub fn has_tables(&self, tables: &BTreeMap<&str, String>) -> bool {
        let own = self.tables.iter().map(|(name, audit)| (name.as_str(), audit.topic_key.as_ref().unwrap_or(name)));
        own.eq(tables.iter().map(|(name, key)| (*name, key)))
    }

    /// Keeps the audits of just these `tables`. Each one follows its topic to the present name, or begins now.
    pub fn set_tables(&mut self, tables: &BTreeMap<&str, String>, now_ms: i64) {
        let by_key = |(name, audit): (String, TableAudit)| (audit.topic_key.clone().unwrap_or(name), audit);
        let mut known: BTreeMap<_, _> = std::mem::take(&mut self.tables).into_iter().map(by_key).collect();
        let followed: Vec<_> = tables.values().map(|key| known.remove(key)).collect();

        for ((name, key), audit) in tables.iter().zip(followed) {
            // Releases up to 0.6.0 store no key with the table of a mirror.
            let audit = audit.or_else(|| known.remove(*name));
            let audit = audit.unwrap_or_else(|| TableAudit { since_ms: now_ms, ..TableAudit::default() });

            let topic_key = (key.as_str() != *name).then(|| key.clone());
            self.tables.insert((*name).to_owned(), TableAudit { topic_key, ..audit });
        }
    }
}

/// The audit of one copy. All times are in milliseconds since the epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableAudit {
    /// The [topic key](levada_table_sync::TableRecord::topic_key) of its table, unless that is the table's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_key: Option<String>,
    /// When the audit has first seen it.
    pub since_ms: i64,
    /// When its last run began, and how that ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<(i64, Attempt)>,
    /// The start of the last pass that found it equal, and its revision then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub equal: Option<(i64, Revision)>,
    /// The pass that has further ranges.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pass: Option<Pass>,
    /// When its files were last checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listed_ms: Option<i64>,
    /// What the last check of its files has counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<FileCount>,
    /// Whether some of its plain files were moved away.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_moved_files: bool,
    /// Whether the last check of its files has found its metadata or its bucket missing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_lost_metadata: bool,
    /// Whether a repair has left differences. No other one follows until the copy is found equal.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_failed_repair: bool,
}

/// How a run has ended, which decides when the next one is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Attempt {
    /// Further ranges follow.
    Partial,
    /// Its pass is over.
    Finished,
    /// The table is too large for the budget.
    OutOfReach,
    /// The run has had no result.
    #[serde(other)]
    Undecided,
}

/// The comparison of all ranges of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    /// When the pass began, in milliseconds since the epoch.
    pub started_ms: i64,
    /// The table's revision at its start. A migration may change the key, so the pass then begins again.
    pub revision: Revision,
    /// The key at which the next range begins.
    pub cursor: Option<i64>,
    /// Whether all earlier ranges were equal.
    pub is_equal: bool,
}

impl TableAudit {
    /// When it was last found equal.
    pub fn equal_at_ms(&self) -> Option<i64> {
        self.equal.map(|(at_ms, _)| at_ms)
    }

    /// Whether some of its plain files were moved away.
    pub fn has_moved_files(&self) -> bool {
        self.has_moved_files
    }

    /// Whether it is too large for the budget.
    pub fn is_out_of_reach(&self) -> bool {
        matches!(self.last, Some((_, Attempt::OutOfReach)))
    }

    /// Takes a check of its files, and returns whether to report what that has found. A sink that writes notices lost
    /// metadata by itself and may recover, so only a second check reports it.
    pub fn listed(&mut self, has_lost_metadata: bool, started_ms: i64) -> bool {
        let was_lost = std::mem::replace(&mut self.has_lost_metadata, has_lost_metadata);
        self.listed_ms = Some(started_ms);

        if was_lost && !has_lost_metadata {
            // Only a comparison ends the report, so one is due at once.
            self.last = Some((started_ms, Attempt::Partial));
            self.pass = None;
        }
        was_lost || !has_lost_metadata
    }

    /// The pass that a run continues or begins now.
    pub fn next_pass(&self, revision: Revision, now_ms: i64) -> Pass {
        let new = Pass { started_ms: now_ms, revision, cursor: None, is_equal: true };
        self.pass.filter(|pass| pass.revision == revision).unwrap_or(new)
    }

    /// Takes the final result of a range of `pass`, whose run began at `started_ms`.
    pub fn compared(&mut self, pass: Pass, found: RowsFinding, end: Option<i64>, started_ms: i64) {
        let is_equal = match found {
            RowsFinding::Equal | RowsFinding::Repaired(_) => pass.is_equal,
            RowsFinding::Different(_) => false,
            RowsFinding::Undecided => {
                self.last = Some((started_ms, Attempt::Undecided));
                return;
            }
            RowsFinding::Unreadable | RowsFinding::MovedFiles | RowsFinding::OutOfReach => {
                let attempt = if found == RowsFinding::OutOfReach { Attempt::OutOfReach } else { Attempt::Finished };
                self.has_moved_files |= found == RowsFinding::MovedFiles;
                self.last = Some((started_ms, attempt));
                self.pass = None;
                return;
            }
        };

        if end.is_some() {
            self.last = Some((started_ms, Attempt::Partial));
            self.pass = Some(Pass { cursor: end, is_equal, ..pass });
            return;
        }

        self.last = Some((started_ms, Attempt::Finished));
        self.pass = None;
        if is_equal {
            self.equal = Some((pass.started_ms, pass.revision));
            self.has_moved_files = false;
            self.has_failed_repair = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores the audits of `a` and `b` as 0.6.0 does, and returns since when each of the `tables` is audited at time 9.
    fn since_ms(tables: &[(&str, &str)]) -> Vec<i64> {
        let stored = r#"{"tables": {"a": {"since_ms": 1}, "b": {"since_ms": 2}}}"#;
        let mut audit: SinkAudit = serde_json::from_str(stored).unwrap();
        let tables = tables.iter().map(|(name, key)| (*name, (*key).to_owned())).collect();

        audit.set_tables(&tables, 9);
        assert!(audit.has_tables(&tables));
        audit.tables.values().map(|table| table.since_ms).collect()
    }

    #[test]
    fn an_audit_follows_its_topic() {
        assert_eq!(since_ms(&[("a", "b"), ("b", "a")]), [2, 1], "exchanged names");
        assert_eq!(since_ms(&[("a", "topic p.a_1"), ("c", "a")]), [9, 1], "a newcomer");
        assert_eq!(since_ms(&[("a", "topic p.a"), ("b", "topic p.b")]), [1, 2], "a mirror");
    }
}
