//! The replication session while it streams: receives frames, and sends status updates even while the reader waits.

use super::context::Context;
use crate::{
    cdc::machine::{Feedback, ReadThrottle},
    error::{Error, Result},
    lsn::Lsn,
    net::{Frame, Replication},
};
use futures_util::FutureExt as _;
use levada_connector_api::{Diagnostic, DiagnosticKind, Fix, Remedy, ResyncTables};
use std::{
    pin::pin,
    time::{Duration, Instant},
};

/// The running stream's connection.
pub(super) struct ReplicationLink<'a> {
    replication: Replication,
    feedback: Feedback,
    around: Context<'a>,
    /// Where the stream was opened.
    pub from: Lsn,
    /// Whether changes that the server skips for lack of the publication have yet to be reported.
    pub reports_skipped_changes: bool,
}

impl<'a> ReplicationLink<'a> {
    /// A session that has begun to stream at `from`. The server ends it when it is silent for `server_timeout`.
    pub(super) fn new(around: Context<'a>, replication: Replication, server_timeout: Duration, from: Lsn) -> Self {
        let feedback = Feedback::new(&around.settings.config.streaming, server_timeout, from.0, around.elapsed());
        Self { replication, feedback, around, from, reports_skipped_changes: false }
    }

    /// Whether the server is on this machine.
    pub(super) fn is_loopback(&self) -> bool {
        self.replication.is_loopback()
    }

    /// The next frame that was read already.
    pub(crate) fn next_frame(&mut self) -> Result<Option<Frame>> {
        let frame = self.replication.ready()?;
        if let Some(Frame::Data { start: lsn, .. } | Frame::Keepalive { end: lsn, .. }) = &frame {
            self.feedback.received(*lsn);
        }

        if self.reports_skipped_changes && self.replication.has_skipped_changes() {
            self.reports_skipped_changes = false;
            self.report_skipped_changes();
        }
        Ok(frame)
    }

    fn report_skipped_changes(&self) {
        let settings = self.around.settings;
        let text = "the publication was created or recreated after the stored position, and the server has skipped the \
                    changes that were made without it";
        let resync =
            Remedy::fix("To send all rows again, run", Fix::resync(settings.context.connector(), ResyncTables::All));

        let gap = Diagnostic::degraded(text).with_kind(DiagnosticKind::GAP).observed(settings.run_id.clone());
        settings.problems.set("skipped changes", vec![gap.with_remedy(resync)]);
    }

    /// Reads from the socket when the throttle allows it. Cancel-safe.
    async fn read(&mut self, throttle: &mut ReadThrottle) -> Result<()> {
        let paused_until = throttle.paused_until();
        if let Some(end) = paused_until.or(throttle.grouping.paused_until()).filter(|end| *end > self.around.elapsed())
        {
            self.replication.unwatch()?;
            self.around.sleep_until(end).await;
        }
        self.replication.fill().await?;
        self.reset_silence();
        if paused_until.is_some()
            && let Some(bytes) = self.replication.drain().await?
        {
            throttle.read(bytes, self.around.elapsed());
        }
        Ok(())
    }

    /// Reads the data that has already arrived, and returns whether there was any.
    pub(crate) async fn read_arrived(&mut self, throttle: &mut ReadThrottle) -> Result<bool> {
        tokio::select! {
            biased;
            read = self.read(throttle) => read.map(|()| true),
            () = std::future::ready(()) => Ok(false),
        }
    }

    /// Waits for data, for the machine's `deadline`, or until a status update is due.
    pub(super) async fn wait(&mut self, deadline: Option<Duration>, throttle: &mut ReadThrottle) -> Result<()> {
        let (around, status) = (self.around, self.feedback.deadline());
        tokio::select! {
            read = self.read(throttle) => read?,
            () = around.shared.stopped() => return Err(Error::Stopped),
            () = around.shared.stored_changed() => throttle.grouping.committed(around.elapsed()),
            () = around.sleep_until(deadline.map_or(status, |deadline| deadline.min(status))) => {}
        }
        self.feedback.check_silence(around.elapsed())
    }

    /// The stored position, or an earlier one while that waits for a checkpoint of the cluster.
    fn confirmable(&self) -> u64 {
        self.around.settings.holdback().advance(self.around.shared.stored(), Instant::now())
    }

    /// Confirms a position to the server. With `request_reply`, the server responds with its send position.
    pub(crate) async fn acknowledge(&mut self, request_reply: bool) -> Result<()> {
        let mut lsn = self.confirmable();

        // A server that shuts down waits until the flush position reaches the end of its WAL. If an update has no flush
        // position, it waits for the received one instead, and leaves the slot where it is (invariant 14).
        let is_held = self.around.settings.holdback().last_held().is_some();
        if is_held && self.feedback.has_confirmed(lsn) {
            lsn = 0;
        }

        let status = self.feedback.acknowledge(lsn, self.around.elapsed());
        self.replication.status(status.received, status.stored, status.request_reply || request_reply).await
    }

    /// Sends a status update if a new position may be confirmed or an update is due.
    pub(crate) async fn acknowledge_if_due(&mut self) -> Result<()> {
        if self.feedback.is_due(self.confirmable(), self.around.elapsed()) {
            self.acknowledge(false).await?;
        }
        Ok(())
    }

    /// Waits for `work`, which may block on a locked table or a full queue. The stream is not read meanwhile, but
    /// status updates continue.
    pub(crate) async fn keep_alive_during<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let (mut work, around) = (pin!(work), self.around);
        let since = around.elapsed();
        let result = loop {
            // Most work does not have to wait, and then the socket stays registered.
            if let Some(result) = work.as_mut().now_or_never() {
                break result;
            }

            self.replication.unwatch()?;
            tokio::select! {
                result = &mut work => break result,
                () = around.sleep_until(self.feedback.deadline()) => self.acknowledge(false).await?,
                () = around.shared.stopped() => return Err(Error::Stopped),
            }
        };
        self.feedback.was_busy(around.elapsed().saturating_sub(since));
        result
    }

    /// Restarts the silence timer, because data arrived or the reader was busy with earlier data.
    pub(crate) fn reset_silence(&mut self) {
        self.feedback.bytes_received(self.around.elapsed());
    }

    /// Ends the stream gracefully, if the server responds.
    pub(super) async fn finish(mut self) {
        let _ = self.acknowledge(false).await;
        self.replication.finish().await;
    }
}
