//! A report in the status topic, and which one gives way when a connector has too many (invariants 9 and 17). Pure.

use levada_connector_api::{Diagnostic, Severity};
use serde::{Deserialize, Serialize};

/// The reports of one connector.
const MAX_REPORTS: usize = 2000;
/// Its notes with the same kind and subject, such as one remark on each imported file.
const MAX_SIMILAR: usize = 10;

/// The value of a `status-gap-` key. Earlier releases read and write only the diagnostic's members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredReport {
    #[serde(flatten)]
    pub(crate) diagnostic: Diagnostic,
    /// A connector's later report has a higher number.
    #[serde(default)]
    sequence: u64,
    /// How many earlier reports it stands for, which no user has dismissed.
    #[serde(default)]
    pub(crate) omitted: u64,
}

/// What storing a report changes.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Admission<K> {
    Unchanged,
    Store {
        report: Box<StoredReport>,
        displaced: Option<K>,
    },
    /// All stored reports are open causes, which repairs need.
    Full,
}

/// Decides how `diagnostic` is stored under `key`, among a connector's `stored` reports.
pub(super) fn admit<K: Clone + PartialEq>(
    stored: &[(&K, &StoredReport)],
    dismissals: &[String],
    key: &K,
    diagnostic: &Diagnostic,
) -> Admission<K> {
    let is_open = |report: &StoredReport| dismissals.is_empty() || !dismissals.contains(&report.diagnostic.id());
    let last = stored.iter().map(|(_, report)| report.sequence).max().unwrap_or(0);
    let store = |omitted, displaced| {
        let report = StoredReport { diagnostic: diagnostic.clone(), sequence: last.saturating_add(1), omitted };
        Admission::Store { report: Box::new(report), displaced }
    };

    if let Some((_, known)) = stored.iter().find(|(known, _)| *known == key) {
        if known.diagnostic == *diagnostic {
            return Admission::Unchanged;
        }
        return store(if is_open(known) { known.omitted } else { 0 }, None);
    }

    let mut candidates: Vec<_> =
        stored.iter().filter(|(_, known)| are_similar(&known.diagnostic, diagnostic)).collect();
    if candidates.len() < MAX_SIMILAR {
        if stored.len() < MAX_REPORTS {
            return store(0, None);
        }
        let can_give_way = |known: &StoredReport| known.diagnostic.severity == Severity::Note || !is_open(known);
        candidates = stored.iter().filter(|(_, known)| can_give_way(known)).collect();
    }

    let Some((key, displaced)) = candidates.into_iter().min_by_key(|(_, known)| (is_open(known), known.sequence))
    else {
        return Admission::Full;
    };
    let omitted = if is_open(displaced) { displaced.omitted.saturating_add(1) } else { 0 };
    store(omitted, Some(K::clone(key)))
}

/// Whether both are notes about data that only their messages tell apart. A note that names a key has the same remedy in
/// every series, as for each imported file.
fn are_similar(a: &Diagnostic, b: &Diagnostic) -> bool {
    let is_remark = |one: &Diagnostic| {
        one.severity == Severity::Note && (one.key.is_some() || (one.has_impact() && one.series.is_none()))
    };
    is_remark(a) && is_remark(b) && (&a.kind, &a.table, &a.topic, &a.key) == (&b.kind, &b.table, &b.topic, &b.key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::DiagnosticKind;
    use std::collections::BTreeMap;

    #[derive(Default)]
    struct Store {
        reports: BTreeMap<usize, StoredReport>,
        dismissals: Vec<String>,
    }

    impl Store {
        /// Returns whether anything has changed.
        fn put(&mut self, key: usize, diagnostic: &Diagnostic) -> bool {
            let admission = admit(&Vec::from_iter(&self.reports), &self.dismissals, &key, diagnostic);
            let Admission::Store { report, displaced } = admission else { return false };

            self.reports.retain(|key, _| Some(*key) != displaced);
            self.reports.insert(key, *report);
            true
        }

        fn omitted(&self) -> u64 {
            self.reports.values().map(|report| report.omitted).sum()
        }
    }

    fn note(number: usize) -> Diagnostic {
        Diagnostic::note("a file").with_kind(DiagnosticKind::GAP).with_occurrence(number.to_string())
    }

    #[test]
    fn the_latest_similar_notes_stay_and_the_others_are_counted_unless_dismissed() {
        let mut store = Store::default();
        for number in 0..25 {
            assert!(store.put(number, &note(number)));
        }
        assert!(!store.put(24, &note(24)));
        assert!(store.reports.keys().copied().eq(15..25));
        assert_eq!(store.omitted(), 15);

        store.dismissals.push(note(17).id());
        store.put(25, &note(25));
        assert!(store.reports.contains_key(&15));
        assert_eq!(store.omitted(), 14);

        store.put(26, &note(26).with_series("table a"));
        assert_eq!(store.reports.len(), MAX_SIMILAR + 1);
    }

    #[test]
    fn notes_about_one_key_are_limited_across_their_series() {
        let mut store = Store::default();
        for number in 0..25 {
            store.put(number, &note(number).with_key("null.values").with_series(number.to_string()));
        }

        assert_eq!(store.reports.len(), MAX_SIMILAR);
    }

    #[test]
    fn no_open_cause_gives_way() {
        let cause = |number| note(number).with_severity(Severity::Degraded);
        let stored = |diagnostic| StoredReport { diagnostic, sequence: 0, omitted: 0 };
        let reports = (1..MAX_REPORTS).map(|number| (number, stored(cause(number)))).collect();
        let mut store = Store { reports, ..Store::default() };
        store.put(0, &note(0));

        assert!(store.put(MAX_REPORTS, &cause(MAX_REPORTS)));
        assert!(!store.reports.contains_key(&0));
        assert!(!store.put(MAX_REPORTS + 1, &cause(MAX_REPORTS + 1)));

        store.dismissals.push(cause(7).id());
        assert!(store.put(MAX_REPORTS + 1, &cause(MAX_REPORTS + 1)));
        assert_eq!(store.reports.len(), MAX_REPORTS);
    }

    #[test]
    fn earlier_releases_share_the_format() {
        let report: StoredReport = serde_json::from_value(serde_json::json!(note(1))).unwrap();
        assert_eq!(report.diagnostic, note(1));
        assert_eq!(serde_json::from_value::<Diagnostic>(serde_json::json!(report)).unwrap(), note(1));
    }
}
