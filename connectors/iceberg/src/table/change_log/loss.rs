//! Why the changes of a table do not give its current rows, and the gap that reports it. Pure.

use levada_connector_api::{Diagnostic, DiagnosticKind, cluster::with_empty_start};
use levada_iceberg::{catalog::TableIdent, now_ms};

/// Why the changes of a table do not give its current rows.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Loss {
    #[error("it began after some of the source table's changes")]
    LateStart {
        /// Where the sink has begun, if the table was empty.
        empty_start: Option<i64>,
    },
    #[error("some changes had expired when this sink took it over")]
    Expired,
    #[error("the sink's offset was set to {0}, past changes that it had not written")]
    Skipped(i64),
    #[error("its topic was recreated, or its offsets were changed")]
    Discontinuity,
    #[error("the cluster was restored, so the source may send some changes again")]
    Restore,
    #[error("earlier rows have no value in the new column `{0}`")]
    ReplacedColumn(String),
    #[error("a column was renamed, and earlier rows differ from later ones in the field `{0}`, which is bound by name")]
    RenamedField(String),
    #[error("a column was renamed, which iceberg.tables.evolve-schema-enabled=false keeps it from following")]
    KeptNames,
    #[error("it has no key, and an update or a delete has matched none of its rows")]
    UnmatchedRow,
    #[error("its data file {0} does not exist")]
    MissingFile(String),
}

impl Loss {
    pub(crate) fn gap(&self, topic: &str, table: &TableIdent) -> Diagnostic {
        let text = format!("table {table} does not give all current rows, because {self}");
        let report = Diagnostic::degraded(text).with_kind(DiagnosticKind::GAP).with_topic(topic);

        // Both the check of an idle table and its next change find a skip.
        let report = report.with_occurrence(match self {
            Self::Skipped(offset) => format!("skipped to {offset}"),
            _ => now_ms().to_string(),
        });
        match self {
            Self::LateStart { empty_start: Some(offset) } => with_empty_start(report, *offset),
            _ => report,
        }
    }
}
