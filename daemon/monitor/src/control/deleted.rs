//! What deleted connectors leave behind: their offsets, and the [`Remains`] that were noted at their deletion.

use crate::pipeline::End;
use levada_bus::BoxFuture;
use levada_connect::{
    herder::{HerderError, HerderHandle, View},
    store::{FormerTable, Remains},
};
use levada_connector_api::SourceOffset;
use levada_env::time::{self, Duration};
use levada_status::MAX_RECORDED_TABLES;
use levada_table_sync::TableRecord;
use std::collections::{BTreeMap, BTreeSet};

/// How long the creation of an import waits for its offsets, and for the note on them.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a reset removes this offset. The others keep masks through renames (invariant 16).
pub(super) fn is_resettable(offset: &SourceOffset) -> bool {
    !offset.contains_key("levada_retained")
}

/// Reads and removes what deleted connectors have left in the worker's topics.
pub struct DeletedConnectors<'a>(pub &'a HerderHandle);

impl DeletedConnectors<'_> {
    /// The notes by name. A connector of that name may exist again.
    pub fn remains(&self) -> BTreeMap<String, Remains> {
        self.0.view.status_records.remains.all()
    }

    /// Stores a note, or removes it if it is empty.
    pub async fn note(&self, name: &str, remains: Remains) -> Result<(), HerderError> {
        let status_records = &self.0.view.status_records;
        let remains = Some(remains).filter(|remains| *remains != Remains::default());
        if let Some(record) = status_records.remains.change(name, remains) {
            status_records.write(vec![record]).await?;
        }
        Ok(())
    }

    /// Notes the tables of a source that is about to be removed, because its targets keep their rows.
    pub async fn note_tables(&self, name: &str) -> Result<(), HerderError> {
        note_former_tables(self.0, name).await
    }

    /// The deleted sources that have offsets.
    pub async fn with_offsets(&self) -> Result<Vec<String>, HerderError> {
        let mut names = self.0.offset_store.connectors(is_resettable).await?;
        names.retain(|name| !self.0.view.contains(name));
        Ok(names)
    }

    /// Removes the offsets of a deleted source, as a reset would. `before_reset` runs only if there are any.
    pub async fn remove_offsets(
        &self,
        name: &str,
        before_reset: BoxFuture<'_, Result<(), HerderError>>,
    ) -> Result<(), HerderError> {
        let offsets = self.0.offset_store.all(name).await?.into_iter().filter(|(_, offset)| is_resettable(offset));
        let removals: Vec<_> = offsets.map(|(partition, _)| (partition, None)).collect();
        if self.0.view.contains(name) {
            return Err(HerderError::AlreadyExists(name.to_owned()));
        }

        note_reset(&self.0.view, name, !removals.is_empty()).await?;
        self.0.view.topic_claims.release(name, false).await?;
        if removals.is_empty() {
            return Ok(());
        }

        before_reset.await?;
        note_former_tables(self.0, name).await?;
        Ok(self.0.offset_store.put(name, &removals, None).await?)
    }
}

/// Frees the topics of a connector that has been deleted.
pub(super) async fn release_topics(herder: &HerderHandle, name: &str) -> Result<(), HerderError> {
    let has_offsets = herder.offset_store.all(name).await?.iter().any(|(_, offset)| is_resettable(offset));
    Ok(herder.view.topic_claims.release(name, has_offsets).await?)
}

/// Notes that a source is about to forget its rows, and to read all its tables again.
pub(super) async fn note_reset(view: &View, name: &str, has_offsets: bool) -> Result<(), HerderError> {
    view.topic_claims.remove(&view.topic_claims.pending(name)).await?;
    Ok(view.row_claims.note_reset(name, has_offsets, view.events.clock.wall_ms()).await?)
}

/// Notes the tables in a source's offsets before those are removed. Their files stay, so its successor must truncate
/// them, and must find the topics that they have kept through renames.
pub(super) async fn note_former_tables(herder: &HerderHandle, name: &str) -> Result<(), HerderError> {
    let status_records = &herder.view.status_records;
    let records = TableRecord::all(&herder.offset_store.all(name).await?).collect();
    let mut tables = with_tables(status_records.former_tables.get(name).unwrap_or_default(), records);

    // An older worker cannot read a name, and would forget all topics.
    if herder.view.workload().has_older_workers() {
        for table in tables.values_mut() {
            table.name = None;
        }
    }

    if !tables.is_empty() {
        status_records.write(vec![status_records.former_tables.set(name, Some(tables))]).await?;
    }
    Ok(())
}

/// Adds a source's `records` to its former `tables`. A name stays only with the topic that has had it last.
fn with_tables(
    mut tables: BTreeMap<String, FormerTable>,
    mut records: Vec<TableRecord>,
) -> BTreeMap<String, FormerTable> {
    let names: BTreeSet<_> = records.iter().map(|record| &record.table).collect();
    for table in tables.values_mut() {
        table.name.take_if(|name| names.contains(name));
    }

    // A gone record may have the topic of a captured one, which comes first.
    records.sort_by_key(|record| record.is_gone);
    let mut noted = BTreeSet::new();

    for record in records {
        let fits = tables.len() < MAX_RECORDED_TABLES || tables.contains_key(&record.topic);
        if fits && !record.topic.is_empty() && noted.insert(record.topic.clone()) {
            tables.insert(record.topic, FormerTable { name: (!record.is_gone).then_some(record.table) });
        }
    }
    tables
}

/// The number of offsets that a new import would inherit. It is read before the import can store its own.
pub(super) async fn inherited_offsets(herder: &HerderHandle, name: &str, saved: Option<&End>) -> usize {
    if !saved.is_some_and(|end| end.profile.summary.imports_files) || herder.view.contains(name) {
        return 0;
    }

    let offsets = time::timeout(TIMEOUT, herder.offset_store.all(name)).await;
    offsets.ok().and_then(Result::ok).map_or(0, |offsets| offsets.len())
}

pub(super) async fn note_inheritance(view: &View, name: &str, offsets: usize) {
    if offsets > 0 {
        let _ = time::timeout(
            TIMEOUT,
            view.status_records.share(&view.status_records.inherited_offsets, name, Some(offsets)),
        )
        .await;
    }
}

pub(super) async fn forget_inheritance(view: &View, name: &str) {
    view.status_records.share(&view.status_records.inherited_offsets, name, None).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_topic_keeps_the_name_of_its_last_captured_table() {
        let record = |table: &str, topic: &str, is_gone| TableRecord {
            table: table.to_owned(),
            topic: topic.to_owned(),
            is_gone,
            ..TableRecord::default()
        };

        let first = with_tables(
            BTreeMap::new(),
            vec![record("a", "a", true), record("b", "a", false), record("c", "x", false)],
        );
        let second = with_tables(first, vec![record("c", "c", false), record("d", "d", true)]);

        let names: Vec<_> = second.iter().map(|(topic, table)| (topic.as_str(), table.name.as_deref())).collect();
        assert_eq!(names, [("a", Some("b")), ("c", Some("c")), ("d", None), ("x", None)]);
    }
}
