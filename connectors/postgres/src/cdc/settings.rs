//! What a task gives each of its readers.

use super::{
    holdback::Holdback, restore_wait::RestoreWait, restriction::RestrictionMemory, table_changes::TableChanges,
};
use crate::{config::SourceConfig, error::Error, filter::Filters, lsn::Lsn, problems::Problems};
use levada_connector_api::{Config, SourceTaskContext, TaskSignal};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The part of the task's problems that has the gap before which it waits.
pub(super) const GAP_PROBLEM: &str = "gap";

/// The configuration and services of a task.
#[derive(Clone)]
pub(crate) struct Settings {
    /// Typed configuration.
    pub config: SourceConfig,
    /// The raw configuration, for keys that are patterns.
    pub raw: Config,
    /// What is captured and masked.
    pub filters: Filters,
    /// The runtime's services.
    pub context: Arc<dyn SourceTaskContext>,
    /// Identity of this run.
    pub run_id: String,
    /// The signals that are not executed yet.
    pub inbox: Arc<Inbox>,
    /// The problems in the task's health.
    pub problems: Arc<Problems>,
    /// The histories of the captured tables.
    pub table_changes: Arc<TableChanges>,
    /// Whether the publication is restricted, or was before it was dropped.
    pub restriction: Arc<RestrictionMemory>,
    /// The stored positions that wait for a checkpoint of the cluster.
    pub holdback: Arc<Mutex<Holdback>>,
    /// Where the last stream that has ended at a gap was opened.
    pub failed_stream: Arc<Mutex<Option<Lsn>>>,
    /// The OID of the publication that was dropped last, and the wait for a restore that may have dropped it.
    pub restore_wait: Arc<Mutex<Option<(u32, RestoreWait)>>>,
}

impl Settings {
    pub(super) fn holdback(&self) -> MutexGuard<'_, Holdback> {
        self.holdback.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a gap retriable for a source with a preset, whose next reader decides how to continue.
    pub(super) fn softened(&self, error: Error) -> Error {
        if self.config.preset.name.is_some() && matches!(error, Error::Gap(_)) { Error::NewGap } else { error }
    }

    /// As [`Self::softened`], for the error of a stream that was opened at `from`. A gap that ends two streams from the same
    /// position stays fatal, because no start finds it. That happens if the offset does not identify the old publication.
    pub(super) fn softened_once(&self, error: Error, from: Lsn) -> Error {
        if !matches!(error, Error::Gap(_)) {
            return error;
        }

        let previous = self.failed_stream.lock().unwrap_or_else(PoisonError::into_inner).replace(from);
        if previous == Some(from) { error } else { self.softened(error) }
    }
}

/// Signals that were taken from the runtime and that no offset records yet. If the reader that took them fails, the
/// next one executes them.
#[derive(Debug, Default)]
pub(crate) struct Inbox(Mutex<Vec<TaskSignal>>);

impl Inbox {
    /// The signals.
    pub(crate) fn signals(&self) -> MutexGuard<'_, Vec<TaskSignal>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The signals that a failed reader has left or, if there are none, the new ones.
    pub(crate) fn fetch(&self, context: &dyn SourceTaskContext) -> Vec<TaskSignal> {
        let mut signals = self.signals();
        if signals.is_empty() {
            *signals = context.take_signals();
        }
        signals.clone()
    }

    /// Forgets the fetched signals.
    pub(crate) fn clear(&self) {
        self.signals().clear();
    }
}
