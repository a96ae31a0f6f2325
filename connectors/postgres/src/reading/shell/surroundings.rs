//! What every part of the shell needs: the clocks, the queue and the operator's log.

use crate::{
    error::Result,
    reading::{
        machine::{Capture, Delivery, Notice, Now, WallTime},
        settings::Settings,
        shared::Shared,
    },
};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// This machine's clock.
pub fn wall_time() -> WallTime {
    WallTime(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as i64))
}

/// The surroundings of one reader.
#[derive(Clone, Copy)]
pub struct Surroundings<'a> {
    /// What the task gave the reader.
    pub settings: &'a Settings,
    /// What the reader shares with the task and the monitor.
    pub shared: &'a Shared,
    started: Instant,
}

impl<'a> Surroundings<'a> {
    /// For a reader that starts now.
    pub fn new(settings: &'a Settings, shared: &'a Shared) -> Self {
        Self { settings, shared, started: Instant::now() }
    }

    /// Time since the reader started.
    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// The present, for the machine.
    pub fn now(&self) -> Now {
        Now { elapsed: self.elapsed(), wall: wall_time() }
    }

    /// Waits until a deadline of the machine.
    pub async fn sleep_until(&self, deadline: Duration) {
        tokio::time::sleep(deadline.saturating_sub(self.elapsed())).await;
    }

    /// Passes the machine's notices on.
    pub fn report(&self, capture: &mut Capture) {
        let context = &self.settings.context;
        for notice in capture.output.notices.drain(..) {
            match notice {
                Notice::Warning(text) => context.warn(&text),
                Notice::Info(text) => tracing::info!(connector = context.connector(), "{text}"),
            }
        }
    }

    /// Takes the batch out while tables are read whole, with the offset behind it if `with_offset` says that one is true there.
    pub fn take_rows(&self, capture: &mut Capture, with_offset: bool) -> Option<Delivery> {
        self.report(capture);
        let position = with_offset.then(|| capture.ledger.position(None, self.shared.published_numbers()));
        capture.take_delivery(position)
    }

    /// Puts a delivery into the queue, if there is one.
    pub async fn push(&self, delivery: Option<Delivery>) -> Result<()> {
        match delivery {
            Some(delivery) => self.shared.push(delivery).await,
            None => Ok(()),
        }
    }

    /// Delivers the batch with an offset, while no stream runs or the stream stands still.
    pub async fn checkpoint(&self, capture: &mut Capture) -> Result<()> {
        self.push(self.take_rows(capture, true)).await
    }
}
