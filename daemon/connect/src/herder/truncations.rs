//! Adapts the remedies in a connector's health where `levada resync` would empty a copy, which needs a confirmation
//! (invariant 15).

use super::view::View;
use crate::health::Health;
use levada_connector_api::{ConnectorKind, Fix, Remedy, ResyncTables};
use levada_reconciler::ChangedTable;
use levada_table_sync::emptying_remedy;

impl View {
    /// Whether a resynchronization begins with a truncation that the sink applies.
    fn resync_truncates(&self, source: &str, sink: &str) -> bool {
        self.row_handling(source).truncates_before_snapshot && self.row_handling(sink).applies_truncations
    }

    /// Replaces each `levada resync` that would be rejected with the command that confirms the truncation.
    pub(super) fn confirm_truncations(&self, connector: &str, health: &mut Health) {
        let is_sink = self.profile(connector).is_some_and(|own| own.kind == ConnectorKind::Sink);

        for report in health.causes.iter_mut().map(|cause| &mut cause.diagnostic).chain(&mut health.findings) {
            let mut empties_copy = false;
            for remedy in &mut report.remedies {
                if let Some(confirming) = self.confirming_truncation(remedy) {
                    *remedy = confirming;
                    empties_copy = true;
                }
            }

            if empties_copy
                && is_sink
                && report.kind == ChangedTable::TABLE_CHANGED
                && let Some(table) = &report.table
            {
                let instruction = "To correct only this sink and empty no copy, if the table has a key, run";
                report.remedies.push(Remedy::fix(instruction, Fix::repair(connector, Some(table))));
            }
        }
    }

    /// The replacement for a remedy, if it is a `levada resync` that would empty a copy.
    pub(super) fn confirming_truncation(&self, remedy: &Remedy) -> Option<Remedy> {
        let Some(Fix::Resync { source: Some(source), tables, .. }) = &remedy.fix else { return None };
        Some(emptying_remedy(&remedy.instruction, source, tables, &self.emptied_sink(source, tables)?))
    }

    /// A sink whose copy a resynchronization of these tables would empty.
    fn emptied_sink(&self, source: &str, tables: &ResyncTables) -> Option<String> {
        let profile = self.profile(source)?;
        let truncating = self.names().into_iter().filter(|sink| self.resync_truncates(source, sink));
        let mut keyed =
            truncating.filter_map(|sink| self.profile(&sink)).filter(|sink| sink.keeps_by_key(Some(&profile)));

        let emptied =
            keyed.find(|sink| self.resent_topics(source, tables).iter().any(|topic| sink.subscribes(topic)))?;
        Some(emptied.name.clone())
    }

    /// The topics that may receive the rows of these tables. A routed table may be in any topic of its source.
    fn resent_topics(&self, source: &str, tables: &ResyncTables) -> Vec<String> {
        let written = self.topics(source);
        let ResyncTables::One(table) = tables else { return written };

        let prefix = self.cdc_prefix(source).unwrap_or_default();
        let usual = format!("{prefix}.{table}");
        let own = written.iter().find(|topic| *topic == table || **topic == usual).cloned();
        own.map_or(written, |topic| vec![topic])
    }
}
