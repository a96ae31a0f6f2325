//! Tells users that their own queries of a table's files need another key. Saved views fail by themselves. Pure.

use crate::pipeline::Sink;
use levada_connector_api::{Diagnostic, Remedy};
use levada_table_sync::{TableRecord, kinds::QUERY_CHANGED};

/// The note of a sink of files, unless a user has dismissed it.
pub(crate) fn note(source: &str, log: &Sink, record: &TableRecord) -> Option<Diagnostic> {
    let occurrence = log.rekeyed_at.get(&record.topic).map(i64::to_string).or_else(|| unannounced_change(record));
    let occurrence = occurrence.filter(|_| log.file_format.is_some())?;

    let views = Remedy::levada(
        "To get views that return the right rows, run",
        "pipelines sql",
        &[source],
        &["--sink", log.name()],
    );
    let note = Diagnostic::note(format!("the earlier files of {} may have another key", record.table))
        .with_kind(QUERY_CHANGED)
        .with_table(&record.table)
        .with_occurrence(occurrence)
        .with_remedy(views);

    Some(note).filter(|note| !log.dismissals.contains(&note.id()))
}

/// The occurrence that releases up to 0.6.0 have given the note, so that their dismissals last.
fn unannounced_change(record: &TableRecord) -> Option<String> {
    let history = record.migrated.as_ref().filter(|history| history.may_have_other_unannounced_key())?;
    let former = history.previous_description()?.earlier?.former;

    Some(format!("{}; {}", history.previous_table()?.key_names().join(", "), former.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_table_format::FileFormat;
    use serde_json::{Value, json};

    fn record(mut offset: Value) -> TableRecord {
        offset["levada_topic"] = json!("t");
        offset["identity"] = json!({"columns": [{"number": 1, "name": "id"}], "key": [1]});

        let partition = json!({"server": "shop", "levada_table": "public.t"});
        TableRecord::parse(partition.as_object().unwrap(), offset.as_object().unwrap()).unwrap()
    }

    #[test]
    fn only_another_key_is_reported() {
        let mut log = Sink { file_format: Some(FileFormat::Parquet), ..Sink::default() };
        let is_reported = |log: &Sink, offset| note("shop", log, &record(offset)).is_some();

        assert!(!is_reported(&log, json!({"former": ["note"]})));
        assert!(!is_reported(&log, json!({"levada_redefined": true, "levada_only_retyped": true})));
        assert!(is_reported(&log, json!({"levada_redefined": true})));

        log.rekeyed_at.insert("t".to_owned(), 7);
        assert!(is_reported(&log, json!({})));
    }
}
