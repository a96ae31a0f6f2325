//! Reports the current tables that erasure no longer reaches, because no source table deletes their rows.

use super::{Services, TableSink};
use crate::kinds::OLD_TABLE_KEPT;
use levada_connector_api::{Diagnostic, extension::Extension};
use levada_table_sync::{GoneTable, GoneTables, ReadGoneTables};

/// The reports on those of `tables` whose source tables are gone. It ends the reports on those that have returned.
pub(crate) fn check<'a>(
    tables: impl Iterator<Item = (&'a str, &'a TableSink)>,
    services: &Services,
) -> Vec<Diagnostic> {
    let gone = read(services);

    let mut reports = Vec::new();
    for (topic, table) in tables {
        let Some((source, name)) = gone.get(topic).zip(table.history_name()) else { continue };
        match source {
            Some(source) if table.exists() => reports.push(report(&name, source)),
            Some(_) => {}
            None => _ = services.context.withdraw_diagnostic(&OLD_TABLE_KEPT, &name),
        }
    }
    reports
}

impl TableSink {
    /// Whether the source table of its topic is gone.
    pub(crate) fn has_gone_source(&self, services: &Services) -> bool {
        self.history_of.as_deref().is_some_and(|topic| read(services).get(topic).is_some_and(Option::is_some))
    }
}

fn read(services: &Services) -> GoneTables {
    let gone = ReadGoneTables {}.call(|name, request| services.context.extension(name, request));
    gone.ok().flatten().unwrap_or_default()
}

fn report(table: &str, source: &GoneTable) -> Diagnostic {
    let text = format!(
        "table {table} keeps its rows despite iceberg.maintenance.erase-within-ms, because the source table {} was \
         renamed, dropped or excluded, and no delete reaches it. Drop it with its files, and dismiss this report",
        source.name
    );
    Diagnostic::degraded(text)
        .with_kind(OLD_TABLE_KEPT)
        .with_table(table)
        .with_series(table)
        .with_occurrence(source.revision.to_string())
}
