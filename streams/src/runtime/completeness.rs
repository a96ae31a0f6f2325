//! Finds missing input, and remembers it until it is repaired or dismissed (invariant 17).
//!
//! A loss is written to the application's metadata before the offsets after it are committed. So a crash can only
//! repeat its detection, and every instance reports it.

use super::{
    IncompleteInput, InputLoss,
    column_history::ColumnHistory,
    metadata::{Metadata, Update},
};
use crate::{
    format::Columns,
    task::{Origin, RowKind, RowTag},
    topology::Topology,
};
use levada_client::{
    Admin, ClientError, Consumer,
    admin::{EARLIEST, LATEST},
    consumer::Added,
};
use levada_streams_protocol::Loss;
use parking_lot::Mutex;
use serde_json::json;
use std::{collections::BTreeMap, sync::Arc};

const LOSS_PREFIX: &str = Loss::PREFIX;

/// The incomplete inputs of an application.
pub(super) struct Completeness {
    topology: Arc<Topology>,
    pub metadata: Metadata,
    /// The losses of this instance's global tables, which it finds again at each start.
    pub global: Arc<Mutex<Vec<IncompleteInput>>>,
    /// The partitions of the input topics that did not exist at the last check.
    pub deleted: Mutex<Vec<IncompleteInput>>,
}

impl Completeness {
    pub(super) fn new(topology: Arc<Topology>, metadata: Metadata, global: Arc<Mutex<Vec<IncompleteInput>>>) -> Self {
        Self { topology, metadata, global, deleted: Mutex::default() }
    }

    pub(super) fn reports(&self) -> Vec<IncompleteInput> {
        let mut reports = self.metadata.list(LOSS_PREFIX);
        reports.extend_from_slice(&self.global.lock());
        reports.extend_from_slice(&self.deleted.lock());
        reports
    }

    /// The report of a row that a window or a pattern has miscounted, unless it is open already.
    pub(super) fn new_report_of(&self, tag: RowTag) -> Option<IncompleteInput> {
        let topic = self.topology.source_topics().into_iter().find(|topic| tag.is_of(topic))?;
        let loss = if tag.kind == RowKind::Corrected { InputLoss::CorrectedRows } else { InputLoss::UnorderedRows };

        let report = IncompleteInput::new(&self.topology, topic, 0, loss);
        self.metadata.get::<IncompleteInput>(&key(&report)).is_none().then_some(report)
    }

    /// Shows the losses of this instance's global tables to the worker.
    pub(super) async fn publish_global(&self) -> Result<(), ClientError> {
        let own = self.global.lock().clone();
        if self.metadata.get::<Vec<IncompleteInput>>(Loss::GLOBAL_KEY).unwrap_or_default() == own {
            return Ok(());
        }

        let entries = own.iter().map(IncompleteInput::entry).collect();
        self.metadata.update(&[(Loss::GLOBAL_KEY.to_owned(), Some(entries))]).await
    }

    pub(super) async fn refresh(&self) -> Result<(), ClientError> {
        self.metadata.refresh().await
    }

    /// Reports the outputs of `Produced::cdc` that were in use before a restore of the cluster.
    pub(super) async fn check_restored(&self, admin: &Admin) -> Result<(), ClientError> {
        if self.topology.change_topics.is_empty() {
            return Ok(());
        }

        let recoveries = admin.recoveries().await?;
        let mut updates = Vec::new();
        for topic in self.topology.change_topics.keys() {
            let key = format!("recoveries/{topic}");
            match self.metadata.get::<u16>(&key) {
                Some(known) if known >= recoveries => continue,
                Some(_) => updates.push(opening(&IncompleteInput::new(&self.topology, topic, 0, InputLoss::Restored))),
                // The output is new, was reset, or comes from an earlier release.
                None => {}
            }
            updates.push((key, Some(json!(recoveries))));
        }
        self.metadata.update(&updates).await
    }

    /// Checks newly assigned partitions for recreated topics, and for tables that lack their first records.
    pub(super) async fn check_assigned(
        &self,
        partitions: &[Added],
        consumer: &mut Consumer,
        admin: &Admin,
        starts_at_end: bool,
    ) -> Result<(), ClientError> {
        self.metadata.refresh().await?;
        let inputs = self.topology.source_topics();
        let mut updates = Vec::new();

        for Added { topic, partition, committed, metadata } in partitions {
            if !inputs.contains(&&**topic) {
                continue;
            }
            let own = [(topic.clone(), *partition)];
            let id_key = format!("topic-id/{topic}/{partition}");
            let known_id = self.metadata.get::<String>(&id_key);
            let new_id = consumer.topic_id(topic).map(|id| id.to_string()).filter(|id| Some(id) != known_id.as_ref());

            let loss = if known_id.is_some() && new_id.is_some() {
                // A committed offset may still be one of the deleted topic.
                let starts = consumer.offsets_at(&own, EARLIEST).await?;
                consumer.seek(topic, *partition, starts.first().copied().unwrap_or(0));
                let key = columns_key(topic, *partition);
                let history = self.history(&key).rewound();
                updates.push((key, Some(json!(history))));
                Some(InputLoss::TopicRecreated)
            } else if metadata.is_empty() && self.topology.tables.contains_key(topic) {
                // A task's commits have metadata, so the table is read for the first time, or after a reset.
                let starts = consumer.offsets_at(&own, if starts_at_end { LATEST } else { EARLIEST }).await?;
                let first_offset = committed.or(starts.first().copied()).unwrap_or(0);
                missing_start(admin, topic, *partition, first_offset).await?
            } else {
                None
            };

            updates.extend(loss.map(|loss| opening(&IncompleteInput::new(&self.topology, topic, *partition, loss))));
            updates.extend(new_id.map(|id| (id_key, Some(json!(id)))));
        }
        self.metadata.update(&updates).await
    }

    /// Stores new gaps and columns, and ends the reports that `truncations` repair. Those are topics with offsets.
    pub(super) async fn record(
        &self,
        gaps: &[IncompleteInput],
        columns: &[(Origin, Columns)],
        truncations: &[(Arc<str>, i64)],
    ) -> Result<(), ClientError> {
        self.metadata.update(&gaps.iter().map(opening).collect::<Vec<_>>()).await?;
        Box::pin(self.record_columns(columns, truncations)).await?;
        self.close(|report| truncations.iter().any(|(topic, offset)| report.ends_with_truncation(topic, *offset))).await
    }

    /// Stores the columns that tasks have found, with the reports that follow from them.
    async fn record_columns(
        &self,
        found: &[(Origin, Columns)],
        truncations: &[(Arc<str>, i64)],
    ) -> Result<(), ClientError> {
        let mut histories = BTreeMap::<String, ColumnHistory>::new();
        for (topic, offset) in truncations {
            histories.entry(columns_key(topic, 0)).or_insert_with_key(|key| self.history(key)).truncate(*offset);
        }

        let mut updates = Vec::new();
        for (at, columns) in found {
            let history =
                histories.entry(columns_key(&at.topic, at.partition)).or_insert_with_key(|key| self.history(key));
            updates.extend(history.observe(&self.topology, at, columns).iter().map(opening));
        }

        // The reports go first, because a stored history keeps them from being made again.
        updates.extend(histories.into_iter().map(|(key, history)| (key, Some(json!(history)))));
        self.metadata.update(&updates).await
    }

    fn history(&self, key: &str) -> ColumnHistory {
        self.metadata.get(key).unwrap_or_default()
    }

    pub(super) async fn dismiss(&self, topic: &str) -> Result<(), ClientError> {
        self.global.lock().retain(|report| report.topic != topic);
        self.close(|report| report.topic == topic).await
    }

    async fn close(&self, is_over: impl Fn(&IncompleteInput) -> bool) -> Result<(), ClientError> {
        let mut updates = Vec::new();
        for report in self.metadata.list(LOSS_PREFIX).into_iter().filter(is_over) {
            tracing::info!(topic = report.topic, partition = report.partition, "the input is no longer incomplete");
            updates.push((key(&report), None));
        }
        self.metadata.update(&updates).await
    }
}

/// The loss of a table that begins to read a partition at `first_offset`.
pub(super) async fn missing_start(
    admin: &Admin,
    topic: &Arc<str>,
    partition: i32,
    first_offset: i64,
) -> Result<Option<InputLoss>, ClientError> {
    if first_offset == 0 {
        return Ok(None);
    }

    // Compaction alone keeps every row, wherever the log starts.
    let configs = admin.topic_configs(topic, &["cleanup.policy"]).await.unwrap_or_default();
    let is_compacted = configs.iter().any(|(_, policy)| policy == "compact");
    if is_compacted && admin.list_offsets(&[(topic.clone(), partition)], EARLIEST, false).await? == [first_offset] {
        return Ok(None);
    }
    Ok(Some(InputLoss::MissingStart { first_offset }))
}

fn key(report: &IncompleteInput) -> String {
    format!("{LOSS_PREFIX}{}", report.subject())
}

fn columns_key(topic: &str, partition: i32) -> String {
    format!("columns/{topic}/{partition}")
}

/// Logs a new report, and returns its entry.
fn opening(report: &IncompleteInput) -> Update {
    report.log();
    (key(report), Some(report.entry()))
}
