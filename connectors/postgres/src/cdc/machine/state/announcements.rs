//! Gives the shared [`Announcer`] the histories, which the scans of other sessions change.

use crate::{config::SourceConfig, naming::Naming};
use levada_connector_debezium::announcements::Announcer;
use levada_table_sync::Histories;
use std::sync::{Arc, Mutex, PoisonError};

/// The announcements of one reader.
#[derive(Debug)]
pub(crate) struct Announcements {
    pub announcer: Announcer,
    histories: Arc<Mutex<Histories>>,
}

impl Announcements {
    pub(super) fn new(config: &SourceConfig, naming: Naming) -> Self {
        let can_hold = config.resyncs_new_tables() && !config.events.skipped.iter().any(|operation| operation == "t");
        Self { announcer: Announcer::new(naming, config.preset.is_changes(), can_hold), histories: Arc::default() }
    }

    /// Takes the task's histories. An earlier reader may have held a table for a change that no scan has seen yet.
    pub(crate) fn attach(&mut self, histories: Arc<Mutex<Histories>>) {
        self.histories = histories;
        self.with(Announcer::await_scan);
    }

    /// Calls the announcer for a signal that changes the histories.
    pub(crate) fn changing<T>(&mut self, call: impl FnOnce(&mut Announcer, &mut Histories) -> T) -> T {
        call(&mut self.announcer, &mut self.histories.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Calls the announcer.
    pub(crate) fn with<T>(&mut self, call: impl FnOnce(&mut Announcer, &Histories) -> T) -> T {
        call(&mut self.announcer, &self.histories.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
