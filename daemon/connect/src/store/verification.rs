//! What the verifications of a sink have found, and how a run updates that. It has no keys or values of rows. Pure.

use levada_table_sync::TableRecord;
use levada_verify::{Difference, TableReport, Verdict};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The results of a sink's verifications. It is a status record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct LastVerification {
    /// The end of the last run, in milliseconds since the epoch.
    pub finished_ms: i64,
    /// The verdict of the last run, which may have compared only some tables.
    pub verdict: Verdict,
    /// Why the last run compared no table.
    pub reason: Option<String>,
    /// The latest result of each table, by its name in the target.
    pub tables: BTreeMap<String, VerifiedTable>,
    /// The start of the last run that found each source table equal.
    pub equal_at_ms: BTreeMap<String, i64>,
}

/// The latest result of one table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifiedTable {
    /// It stays `Different` until a run finds the table equal.
    pub verdict: Verdict,
    /// Its source tables, if it differs or is unreadable.
    pub sources: Vec<String>,
    /// What is wrong with it. A change log's table that differs and has no flaw only lacks files that were moved away.
    pub flaw: Option<Flaw>,
    /// If it differs, the columns that every run which found that has left out.
    pub ignored_columns: BTreeSet<String>,
    /// Set if it still differs because its last run, a repair, was rejected.
    pub rejected_repair: Option<RejectedRepair>,
}

/// What is wrong with a table, by what corrects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Flaw {
    /// Rows differ.
    Rows,
    /// Rows differ, and have no key.
    KeylessRows,
    /// Rows differ, and some occur more than once. An event replaces only one of those.
    DuplicatedRows,
    /// One of its files is missing or damaged.
    Unreadable,
    /// It would differ again if its rows were resent.
    #[serde(other)]
    Recurring,
}

/// Why a repair has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum RejectedRepair {
    /// It would have deleted this many rows, which is above its limit.
    TooManyDeletes(u64),
    /// A higher limit would not help.
    Other,
}

impl Flaw {
    /// The flaw after a run. One that has not compared the rows leaves it as it was `before`.
    fn after(before: Option<Self>, table: &TableReport) -> Option<Self> {
        let has_repaired = table.repair.as_ref().is_some_and(|repair| !repair.found.is_empty());

        match table.verdict {
            _ if table.is_unreadable => Some(Self::Unreadable),
            Verdict::Equal => None,
            // Its rows are right, and only its view lacks a file.
            Verdict::Different if table.lacks_written_files && table.differences.is_empty() => None,
            // Moving a file corrects nothing.
            Verdict::Different if table.is_explained_by_moved_files() => before.filter(|flaw| flaw.is_about_rows()),
            Verdict::Different if !table.differences.keys().all(|kind| kind.is_about_stored_rows()) => {
                Some(Self::Recurring)
            }
            Verdict::Different if table.is_keyless => Some(Self::KeylessRows),
            Verdict::Different if table.differences.contains_key(&Difference::Duplicated) => Some(Self::DuplicatedRows),
            Verdict::Different => Some(Self::Rows),
            // A repair has found differences, and nothing shows that it has corrected them.
            _ if has_repaired && !table.lacks_written_files => before.or(Some(Self::Rows)),
            _ => before,
        }
    }

    /// Whether the source's rows end it.
    fn is_about_rows(self) -> bool {
        matches!(self, Self::Rows | Self::KeylessRows | Self::DuplicatedRows)
    }
}

impl VerifiedTable {
    /// Whether only an equal result may replace it.
    pub fn is_open(&self) -> bool {
        self.verdict == Verdict::Different || self.flaw.is_some()
    }

    /// The result after a run that has left out the `ignored` columns.
    fn after(self, table: &TableReport, mut ignored: BTreeSet<String>) -> Self {
        let has_differed = self.verdict == Verdict::Different;
        if has_differed {
            // The known difference may be in a column that this run has left out, so only a new flaw replaces it.
            if !ignored.is_subset(&self.ignored_columns) && Flaw::after(None, table).is_none() {
                return self;
            }
            ignored.retain(|column| self.ignored_columns.contains(column));
        }

        let flaw = Flaw::after(self.flaw, table);
        let repair = table.repair.as_ref();
        let is_found = table.verdict == Verdict::Different || repair.is_some_and(|repair| !repair.found.is_empty());

        if table.verdict == Verdict::Equal || !(has_differed || is_found) {
            let sources = if flaw.is_some() { table.source_tables.clone() } else { Vec::new() };
            return Self { verdict: table.verdict, sources, flaw, ..Self::default() };
        }

        let rejected = repair.filter(|repair| repair.reason.is_some());
        Self {
            verdict: Verdict::Different,
            sources: table.source_tables.clone(),
            flaw,
            ignored_columns: if is_found { ignored } else { self.ignored_columns },
            rejected_repair: rejected
                .map(|repair| repair.excess_deletes.map_or(RejectedRepair::Other, RejectedRepair::TooManyDeletes)),
        }
    }
}

impl LastVerification {
    /// Takes a table's result from a run that has left out the `ignored` columns. Only an equal one clears a difference,
    /// including one that a repair has found first.
    pub fn record(&mut self, table: &TableReport, ignored: &[String]) {
        let before = self.tables.remove(&table.table).unwrap_or_default();
        self.tables.insert(table.table.clone(), before.after(table, ignored.iter().cloned().collect()));
    }

    /// The tables that were not equal, with the source tables of those that differ.
    pub fn unequal_tables(&self) -> BTreeMap<String, Vec<String>> {
        let unequal = self.tables.iter().filter(|(_, table)| table.verdict != Verdict::Equal);
        unequal.map(|(name, table)| (name.clone(), table.sources.clone())).collect()
    }

    /// The differences that end when their only source table is written again: an id, the table and that source table.
    /// A later run changes the ids, so that an earlier resynchronization does not end what it finds.
    pub fn refillable(&self) -> impl Iterator<Item = (String, &String, &String)> {
        self.tables.iter().filter_map(|(name, table)| match &table.sources[..] {
            [source] if table.flaw.is_none_or(Flaw::is_about_rows) => {
                Some((format!("{name} at {}", self.finished_ms), name, source))
            }
            _ => None,
        })
    }

    /// Gives the `renamed` tables of one source their present names. A change log's table has the name of its topic, and the
    /// `foreign_topics` are those of other sources, whose tables may have the same names.
    pub fn follow_renames<'a>(
        &mut self,
        renamed: impl Iterator<Item = &'a TableRecord>,
        foreign_topics: &BTreeSet<String>,
    ) {
        let mut by_topic = BTreeMap::new();
        let mut by_former_name = BTreeMap::new();
        for record in renamed {
            by_topic.insert(&record.topic, &record.table);
            by_former_name.extend(record.former_names.iter().map(|former| (former, &record.table)));
        }

        for (name, table) in self.tables.iter_mut().filter(|(name, _)| !foreign_topics.contains(*name)) {
            let of_topic = by_topic.get(name).filter(|_| table.sources.len() == 1);
            for source in &mut table.sources {
                if let Some(present) = of_topic.or(by_former_name.get(&*source)).copied() {
                    *source = present.clone();
                }
            }
        }

        // These times do not say which source they are about.
        for (former, present) in by_former_name.into_iter().filter(|_| foreign_topics.is_empty()) {
            if let Some(at_ms) = self.equal_at_ms.remove(former) {
                self.equal_at_ms.entry(present.clone()).or_insert(at_ms);
            }
        }
    }

    /// Removes tables that no longer exist, or were replaced.
    pub fn forget(&mut self, tables: &[String]) {
        self.tables.retain(|name, _| !tables.contains(name));

        if self.reason.is_none() {
            self.verdict = self.tables.values().map(|table| table.verdict).max().unwrap_or(Verdict::Inconclusive);
        }
    }
}

/// The form in the status topic, which has one map for each member of a table.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    finished_ms: i64,
    verdict: Verdict,
    reason: Option<String>,
    tables: BTreeMap<String, Verdict>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    sources: BTreeMap<String, Vec<String>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    flaws: BTreeMap<String, Flaw>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    ignored_columns: BTreeMap<String, BTreeSet<String>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    rejected_repairs: BTreeMap<String, RejectedRepair>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    equal_at_ms: BTreeMap<String, i64>,
}

impl From<Stored> for LastVerification {
    fn from(mut stored: Stored) -> Self {
        let mut tables = BTreeMap::new();
        for (name, verdict) in stored.tables {
            let table = VerifiedTable {
                verdict,
                sources: stored.sources.remove(&name).unwrap_or_default(),
                flaw: stored.flaws.remove(&name),
                ignored_columns: stored.ignored_columns.remove(&name).unwrap_or_default(),
                rejected_repair: stored.rejected_repairs.remove(&name),
            };
            tables.insert(name, table);
        }

        let Stored { finished_ms, verdict, reason, equal_at_ms, .. } = stored;
        Self { finished_ms, verdict, reason, tables, equal_at_ms }
    }
}

impl From<LastVerification> for Stored {
    fn from(LastVerification { finished_ms, verdict, reason, tables, equal_at_ms }: LastVerification) -> Self {
        let mut stored = Self { finished_ms, verdict, reason, equal_at_ms, ..Self::default() };
        for (name, table) in tables {
            if !table.sources.is_empty() {
                stored.sources.insert(name.clone(), table.sources);
            }
            if !table.ignored_columns.is_empty() {
                stored.ignored_columns.insert(name.clone(), table.ignored_columns);
            }

            stored.flaws.extend(table.flaw.map(|flaw| (name.clone(), flaw)));
            stored.rejected_repairs.extend(table.rejected_repair.map(|rejected| (name.clone(), rejected)));
            stored.tables.insert(name, table.verdict);
        }
        stored
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_stored_form_is_unchanged() {
        let stored = json!({
            "finished_ms": 7,
            "verdict": "different",
            "reason": null,
            "tables": {"a": "different", "b": "different", "c": "equal"},
            "sources": {"a": ["public.a"]},
            "flaws": {"a": "keyless_rows"},
            "ignored_columns": {"a": ["x"]},
            "rejected_repairs": {"a": 3, "b": null},
        });

        let last: LastVerification = serde_json::from_value(stored.clone()).unwrap();

        assert_eq!(last.tables["a"].flaw, Some(Flaw::KeylessRows));
        assert_eq!(last.tables["a"].rejected_repair, Some(RejectedRepair::TooManyDeletes(3)));
        assert_eq!(last.tables["b"].rejected_repair, Some(RejectedRepair::Other));
        assert_eq!(serde_json::to_value(last).unwrap(), stored);
    }

    #[test]
    fn a_difference_follows_a_rename_in_its_own_source() {
        let differing = || VerifiedTable { sources: vec!["a".to_owned()], ..VerifiedTable::default() };
        let tables = ["other.a", "shop.a", "sql"].map(|name| (name.to_owned(), differing())).into();
        let mut last = LastVerification { tables, ..LastVerification::default() };

        let former_names = vec!["a".to_owned()];
        let record = TableRecord { table: "b".into(), topic: "shop.a".into(), former_names, ..TableRecord::default() };
        last.follow_renames([&record].into_iter(), &["other.a".to_owned()].into());

        assert_eq!(last.tables.values().flat_map(|table| &table.sources).collect::<Vec<_>>(), ["a", "b", "b"]);
    }
}
