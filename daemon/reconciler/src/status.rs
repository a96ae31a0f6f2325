//! The status of each table of a mirror, from what its two connectors report.

use crate::{
    freshness::{CopyFreshness, Stage},
    report::ChangedTable,
};
use levada_connector_api::{Diagnostic, Progress, SourceOffset, SourcePartition, TableCondition, TableFault};
use levada_table_sync::{
    Verdict,
    history::TABLE_KEY,
    source::{Phase, TableCopy},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// One table of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableStatus {
    /// Its qualified name in the source.
    pub table: String,
    /// Its topic.
    pub topic: Option<String>,
    /// What is happening to it.
    pub state: TableState,
    /// The request that has caused that state. It is no state itself, because released clients reject an unknown one.
    pub user_action: Option<UserAction>,
    /// The records that the source has sent to its topic since the source's tasks have started.
    pub records_sent: Option<u64>,
    /// Why it is stopped or out of date, and what else its users should know.
    pub details: Vec<String>,
    /// The rows that the source has read, while it copies the table.
    pub rows_read: Option<u64>,
    /// Its records that the sink has yet to write.
    pub lag: Option<u64>,
    /// Its copy has every change up to this time, in milliseconds since the epoch. `None` without evidence.
    pub current_as_of_ms: Option<i64>,
    /// The age of that time. Without one, for how long an overdue or outdated copy has had no evidence.
    pub age_ms: Option<u64>,
    /// The stage that its copy waits for, if that has lasted longer than the sink's limit.
    pub waits_for: Option<Stage>,
    /// The result of its last verification.
    pub verdict: Option<Verdict>,
    /// Whether its copy shows the applied position. `None` unless a running sink applies whole transactions.
    pub in_step: Option<bool>,
}

impl TableStatus {
    /// Its state as users see it.
    pub fn state_name(&self) -> &'static str {
        match self.user_action {
            Some(UserAction::Paused) => "paused",
            Some(UserAction::Removed) => "removed",
            None => self.state.name(),
        }
    }
}

/// How a user has ended the flow of a table's changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UserAction {
    /// It is [`TableState::Stopped`] only because a connector is paused.
    Paused,
    /// It is [`TableState::Dropped`], and the source's configuration leaves it out.
    Removed,
}

/// What is happening to a mirror's table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableState {
    /// The source has not begun to read its rows, or the sink has not found its topic.
    #[default]
    Waiting,
    /// The source is reading its rows.
    Copying,
    /// Its changes flow to the target.
    Streaming,
    /// It has changed without row events, or its copy is known to differ, and that is not corrected yet.
    OutOfDate,
    /// An error has stopped it, the source holds it, or a connector is not running.
    Stopped,
    /// The source no longer has it. Its copy stays.
    Dropped,
}

impl TableState {
    /// The name in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Copying => "copying",
            Self::Streaming => "streaming",
            Self::OutOfDate => "out of date",
            Self::Stopped => "stopped",
            Self::Dropped => "dropped",
        }
    }
}

/// What the connectors of a mirror report.
#[derive(Debug, Default)]
pub struct MirrorFacts {
    /// Whether both can move records.
    pub is_running: bool,
    /// Whether nothing but a pause keeps them from that.
    pub is_paused: bool,
    /// The source's offsets.
    pub offsets: Vec<(SourcePartition, Option<SourceOffset>)>,
    /// The source's progress.
    pub progress: Progress,
    /// The source's changed tables.
    pub changes: Vec<ChangedTable>,
    /// Why the source is not healthy.
    pub source_causes: Vec<Diagnostic>,
    /// Why the sink is not healthy.
    pub sink_causes: Vec<Diagnostic>,
    /// All faults of the source's tables. The causes name only some of many.
    pub source_faults: Vec<TableFault>,
    /// All faults of the sink's tables.
    pub sink_faults: Vec<TableFault>,
    /// The sink's lag by topic.
    pub lags: BTreeMap<String, u64>,
    /// How current the sink's copies are, by source table.
    pub freshness: BTreeMap<String, CopyFreshness>,
    /// The last verdicts by target table.
    pub verdicts: BTreeMap<String, Verdict>,
    /// The sink's pattern for the names of the copies, if it has one.
    pub name_format: Option<String>,
}

/// The names that a target can give the copy of a table. The bare name is unambiguous in the default schema, or in the only one.
fn target_names(table: &str, is_one_schema: bool, format: Option<&str>) -> Vec<String> {
    if let Some((format, (schema, name))) = format.zip(table.split_once('.')) {
        return vec![format.trim().replace("${source.schema}", schema).replace("${source.table}", name)];
    }
    let bare = table.split_once('.').filter(|(schema, _)| *schema == "public" || is_one_schema);
    vec![table.to_owned(), bare.map_or(table, |(_, name)| name).to_owned(), table.replacen('.', "_", 1)]
}

impl MirrorFacts {
    /// The status of each table, sorted by name.
    pub fn tables(&self) -> Vec<TableStatus> {
        let histories = self.offsets.iter().filter_map(|(partition, history)| {
            Some((partition.get(TABLE_KEY)?.as_str()?, TableCopy::from_offset(history.clone()?)))
        });
        let mut copies: BTreeMap<_, _> = histories.collect();
        let reading = || self.progress.items.iter().filter(|item| !item.finished);
        for item in reading() {
            copies.entry(&item.name).or_default();
        }
        copies.retain(|_, copy| copy.phase() != Phase::Vacated);
        let schemas: BTreeSet<_> = copies.keys().filter_map(|table| table.split('.').next()).collect();
        let describe = |(table, copy): (&&str, &TableCopy)| {
            let topic = Some(copy.topic()).filter(|topic| !topic.is_empty());
            let (names, change) = (
                target_names(table, schemas.len() == 1, self.name_format.as_deref()),
                self.changes.iter().find(|change| change.table == *table),
            );
            let is_about = |own_topic: Option<&str>, own_table: Option<&String>| match own_topic {
                Some(_) => topic == own_topic,
                None => own_table.is_some_and(|own| names.contains(own)),
            };
            let of_sink: Vec<_> = self
                .sink_causes
                .iter()
                .filter(|cause| is_about(cause.topic.as_deref(), cause.table.as_ref()))
                .collect();
            let faults: Vec<_> = self
                .sink_faults
                .iter()
                .filter(|fault| is_about(fault.topic.as_deref(), fault.table.as_ref()))
                .collect();
            // The source names a table that it does not follow if it holds the table, or cannot read it.
            let is_unread =
                |cause: &&Diagnostic| copy.phase() != Phase::Following && cause.table.as_deref() == Some(*table);
            let of_source = self.source_causes.iter().rfind(is_unread);
            let keeps_unread = |fault: &TableFault| {
                fault.condition != TableCondition::PartlyCaptured && fault.table.as_deref() == Some(*table)
            };
            let is_stopped = copy.phase() == Phase::Held
                || of_source.is_some()
                || (copy.phase() != Phase::Following && self.source_faults.iter().any(keeps_unread))
                || faults.iter().any(|fault| fault.condition == TableCondition::Stopped);
            let unlisted = faults.iter().filter(|_| of_sink.is_empty()).map(|fault| fault.reason.clone());
            let unlisted: Vec<_> = unlisted.collect();
            let rows_read = reading().find(|item| item.name == *table).map(|item| item.rows.done);
            let lag = topic.and_then(|topic| self.lags.get(topic)).copied();
            let verdict =
                names.iter().map(String::as_str).chain(topic).find_map(|name| self.verdicts.get(name)).copied();
            let freshness = self.freshness.get(*table);
            let is_reported = change.is_some_and(|change| !change.causes.is_empty());
            let uncompared = freshness.and_then(|copy| copy.cause.as_ref()).filter(|_| !is_reported);
            let state = match () {
                () if matches!(copy.phase(), Phase::Gone | Phase::Superseded) => TableState::Dropped,
                () if is_stopped || !self.is_running => TableState::Stopped,
                () if rows_read.is_some() => TableState::Copying,
                () if is_reported || uncompared.is_some() => TableState::OutOfDate,
                () if of_sink.iter().any(|cause| cause.has_impact()) => TableState::OutOfDate,
                () if faults.iter().any(|fault| fault.condition.is_damage()) => TableState::OutOfDate,
                () if verdict == Some(Verdict::Different) => TableState::OutOfDate,
                () if lag.is_none() || copy.phase() != Phase::Following => TableState::Waiting,
                () => TableState::Streaming,
            };
            let is_late =
                |copy: &CopyFreshness| copy.waits_for.is_some() || (state == TableState::OutOfDate && copy.age_ms > 0);
            let remarks = change.into_iter().flat_map(|change| change.causes.iter().chain(&change.notices));
            let is_paused = state == TableState::Stopped && self.is_paused && !is_stopped;
            TableStatus {
                table: (*table).to_owned(),
                topic: topic.map(str::to_owned),
                state,
                user_action: is_paused.then_some(UserAction::Paused),
                records_sent: None,
                details: of_source
                    .into_iter()
                    .chain(of_sink)
                    .map(ToString::to_string)
                    .chain(unlisted)
                    .chain(uncompared.into_iter().chain(remarks).cloned())
                    .collect(),
                rows_read,
                lag,
                current_as_of_ms: freshness.and_then(|copy| copy.current_as_of_ms),
                age_ms: freshness
                    .filter(|copy| copy.current_as_of_ms.is_some() || is_late(copy))
                    .map(|copy| copy.age_ms),
                waits_for: freshness.and_then(|copy| copy.waits_for),
                verdict,
                in_step: None,
            }
        };
        copies.iter().map(describe).collect()
    }
}
