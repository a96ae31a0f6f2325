//! What every part of the shell needs: the clocks, the queue and the operator's log.

use crate::{
    cdc::{
        machine::{Capture, Due, Notice, Now, WallTime},
        settings::Settings,
        shared::Shared,
    },
    error::Result,
};
use levada_connector_api::{Diagnostic, DiagnosticKind};
use levada_connector_debezium::announcements::read_marking;
use levada_table_sync::resync_remedy;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// This machine's clock.
pub(crate) fn wall_time() -> WallTime {
    WallTime(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as i64))
}

/// The context of one reader.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    /// What the task gave the reader.
    pub settings: &'a Settings,
    /// What the reader shares with the task and the monitor.
    pub shared: &'a Shared,
    started: Instant,
}

impl<'a> Context<'a> {
    /// For a reader that starts now.
    pub(super) fn new(settings: &'a Settings, shared: &'a Shared) -> Self {
        Self { settings, shared, started: Instant::now() }
    }

    /// Time since the reader started.
    pub(super) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// The current time, for the machine.
    pub(super) fn now(&self) -> Now {
        Now { elapsed: self.elapsed(), wall: wall_time() }
    }

    /// Waits until a deadline of the machine.
    pub(crate) async fn sleep_until(&self, deadline: Duration) {
        tokio::time::sleep(deadline.saturating_sub(self.elapsed())).await;
    }

    /// Asks the worker what a change log may write now.
    pub(super) fn update_marking(&self, capture: &mut Capture) {
        let Settings { config, context, table_changes, .. } = self.settings;
        if config.preset.is_changes() {
            capture.announcements.announcer.set_marking(read_marking(&**context));
            table_changes.set_announcing(capture.announcements.announcer.is_enabled());
        }
    }

    /// Forwards the machine's notices.
    pub(super) fn report(&self, capture: &mut Capture) {
        let Settings { context, problems, table_changes, .. } = self.settings;
        let resync =
            |instruction: &str, table: &str| resync_remedy(instruction, Some(context.connector()), table, None);
        for notice in std::mem::take(&mut capture.output.notices) {
            match notice {
                Notice::Warning(text) => context.warn(&text),
                Notice::Info(text) => tracing::info!(connector = context.connector(), "{text}"),
                Notice::Stall(part, text) => problems.set(part, Vec::from_iter(text.map(Diagnostic::stalled))),
                Notice::Problems(part, found) => problems.set(part, found),
                Notice::Table(table, event) => table_changes.streamed(&table, event),
                Notice::Misrouted(table) => table_changes.misrouted(&table),
                Notice::SuspectedRestore(it) => table_changes.take_suspicion(&it, &mut capture.planner.copies),
                Notice::Copying(copying) => self.shared.progress.set_copying(copying),
                Notice::Stopped(held) => {
                    let held = held.into_iter().map(|(table, cause)| {
                        Diagnostic::degraded(format!("table {table} is stopped: {cause}"))
                            .with_kind(DiagnosticKind::TABLE_HELD)
                            .with_remedy(resync("To overwrite its copy, run", &table))
                            .with_table(table)
                    });
                    problems.set("mirror", held.collect());
                }
            }
        }
    }

    /// Hands the batch to the task while the stream is not running or is paused.
    pub(crate) async fn deliver(&self, capture: &mut Capture, due: Due) -> Result<()> {
        self.report(capture);
        let Some(delivery) = capture.take_rows(due, self.shared.published_numbers()) else { return Ok(()) };
        self.shared.push(delivery).await
    }
}
