//! Gives a renamed table what was stored under its former name outside its source's own state: the verdicts of verifications,
//! and the dismissals of reports, whose ids depend on a table's name.

use super::host::RepairHost;
use levada_connector_api::Diagnostic;
use levada_table_sync::TableRecord;
use std::collections::{BTreeMap, BTreeSet};

/// The captured tables of one source that may have been renamed, by name. Their former names lack those that other tables have.
pub(super) struct RenamedTables(BTreeMap<String, TableRecord>);

impl RenamedTables {
    pub(super) fn of(records: &[TableRecord]) -> Self {
        let captured = || records.iter().filter(|record| !record.is_gone);
        let renamed = captured().filter(|record| record.kept_key.is_some());
        let mut tables: BTreeMap<_, _> = renamed.map(|record| (record.table.clone(), record.clone())).collect();

        if !tables.is_empty() {
            let names: BTreeSet<_> = captured().map(|record| &record.table).collect();
            for record in tables.values_mut() {
                record.former_names.retain(|name| !names.contains(name));
            }
        }
        Self(tables)
    }

    /// Updates the last verifications of the source's sinks.
    pub(super) async fn follow_verdicts(&self, host: &RepairHost, source: &str) {
        let status_records = &host.view().status_records;

        for sink in self.sinks(host, source) {
            let Some(before) = host.monitor.last_verification(&sink) else { continue };
            let foreign_topics = host.monitor.feed(source, &sink).foreign_topics;

            let mut last = before.clone();
            last.follow_renames(self.0.values(), &foreign_topics);
            if last != before {
                status_records.share(&status_records.results, &sink, Some(last)).await;
            }
        }
    }

    /// Updates the dismissals of the source and its sinks. Call it once their reports have the present names.
    pub(super) async fn follow_dismissals(&self, host: &RepairHost, source: &str) {
        if self.0.is_empty() {
            return;
        }

        let view = host.view();
        for connector in self.sinks(host, source).into_iter().chain([source.to_owned()]) {
            if view.dismissals(&connector).is_empty() {
                continue;
            }

            let health = host.monitor.shown_health(&connector);
            let before = view.dismissals(&connector);
            let ids = self.dismissals(&before, health.diagnostics(), &view.reports.of(&connector));
            if ids != before {
                view.status_records.share(&view.status_records.dismissals, &connector, Some(ids)).await;
            }
        }
    }

    fn sinks(&self, host: &RepairHost, source: &str) -> Vec<String> {
        if self.0.is_empty() {
            return Vec::new();
        }

        let topology = host.monitor.profiles.topology();
        let readers = topology.candidate_readers(&host.view().topics(source), &[]);
        readers.iter().map(|end| end.profile.name.clone()).collect()
    }

    /// The `dismissed` ids, with the present ones of the `shown` reports. A `stored` report keeps its name, and so its id.
    fn dismissals<'a>(
        &self,
        dismissed: &[String],
        shown: impl Iterator<Item = &'a Diagnostic>,
        stored: &[Diagnostic],
    ) -> Vec<String> {
        let mut ids = dismissed.to_vec();

        for report in shown {
            let Some(record) = report.table.as_ref().and_then(|table| self.0.get(table)) else { continue };
            let Some(former) = record.former_ids(report).find(|id| ids.contains(id)) else { continue };

            // The former id would undo a user's later restoration of the report.
            if stored.iter().all(|other| other.id() != former) {
                ids.retain(|id| *id != former);
            }
            ids.push(report.id());
        }
        ids
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dismissal_follows_its_table_unless_another_one_has_the_name() {
        let note = |table: &str| Diagnostic::note("text").with_table(table);
        let named = |table: &str| TableRecord { table: table.to_owned(), ..TableRecord::default() };
        let renamed = TableRecord { kept_key: Some("a".into()), former_names: vec!["a".into()], ..named("b") };

        let after = |records: &[TableRecord], stored: &[Diagnostic]| {
            RenamedTables::of(records).dismissals(&[note("a").id()], [note("b")].iter(), stored)
        };
        let records = [renamed, named("a")];

        assert_eq!(after(&records[..1], &[]), [note("b").id()]);
        assert_eq!(after(&records[..1], &[note("a")]), [note("a").id(), note("b").id()]);
        assert_eq!(after(&records, &[]), [note("a").id()]);
    }
}
