//! The stream's loop: gives the machine each frame, and carries out its wishes.

use super::{
    channels::Channels,
    frame_copier::FrameCopier,
    link::Link,
    surroundings::{Surroundings, wall_time},
    uncommitted::{Committed, Routed, Uncommitted},
    whole,
};
use crate::{
    catalog,
    error::{Error, Result},
    lsn::Lsn,
    net::{Frame, Replication},
    pgoutput::{Message, Relation},
    reading::{
        machine::{Answer, Capture, Delivery, Query, Stream, Wish},
        monitor,
        server::{self, Database},
    },
};
use levada_connector_api::Bytes;
use std::time::Duration;

/// Longest time for which frames that keep coming put off the machine's next round.
const ROUND_AFTER: Duration = Duration::from_millis(5);
/// Messages of a large transaction between two looks whether the task stops or the server waits.
const REPLAY_MESSAGES: usize = 1000;
/// Incomplete rows that one query reads.
const RESELECT_ROWS: usize = 256;
/// Bytes of values that one query reads, and that make a batch go ahead without an offset.
const RESELECT_BYTES: usize = 4 << 20;

/// Streams until a stop or a failure. `log_end` is the end of the server's log at the reader's start.
pub async fn run(
    around: Surroundings<'_>,
    mut database: Database<'_>,
    replication: Replication,
    capture: Capture,
    log_end: Lsn,
) -> Result<()> {
    let config = &around.settings.config.streaming;
    let link = Link::start(around, &database, replication, capture.ledger.resume().from).await?;
    let commits = database.pending_commits().await?;
    let mut driver = Box::new(Driver {
        machine: Stream::new(capture, commits, log_end, around.now()),
        link,
        database,
        channels: Channels::new(around.settings),
        uncommitted: Uncommitted::new(config.spill_directory.as_deref()),
        copier: FrameCopier::default(),
        round_at: around.elapsed(),
        around,
    });
    let end = Box::pin(driver.run()).await;
    around.report(&mut driver.machine.capture);
    if matches!(end, Err(Error::Stopped)) {
        driver.link.finish().await;
        if config.slot_drop_on_stop {
            monitor::drop_slot(around.settings).await?;
        }
    }
    end
}

/// The machine, and everything that its wishes need.
struct Driver<'a> {
    machine: Stream,
    link: Link<'a>,
    database: Database<'a>,
    channels: Channels<'a>,
    uncommitted: Uncommitted,
    copier: FrameCopier,
    /// When the last round began.
    round_at: Duration,
    around: Surroundings<'a>,
}

impl Driver<'_> {
    async fn run(&mut self) -> Result<()> {
        loop {
            let has_frames = self.take_frames().await?;
            if !has_frames && !self.link.throttle.is_on() && self.around.elapsed() <= self.round_at + ROUND_AFTER {
                // What has arrived meanwhile goes into the same batch.
                match self.link.read_arrived().await {
                    Ok(true) => continue,
                    Ok(false) => {}
                    Err(error) => return Err(self.deliver_before(error).await),
                }
            } else {
                self.round_at = self.around.elapsed();
            }
            self.machine.begin_round();
            self.serve().await?;
            self.report_progress();
            self.around.shared.check_stop()?;
            if has_frames {
                tokio::task::yield_now().await;
            } else {
                self.link.wait(self.machine.deadline()).await?;
            }
            self.link.acknowledge_if_due().await?;
        }
    }

    /// Gives the machine the frames that were read. Says whether it stopped before the last, because a round is due.
    async fn take_frames(&mut self) -> Result<bool> {
        loop {
            let (frame, length) = match self.link.next_frame() {
                Ok(Some(frame)) => self.copier.detach(frame),
                Ok(None) => return Ok(false),
                Err(error) => return Err(self.deliver_before(error).await),
            };
            let records = self.machine.capture.output.batch.records.len();
            match frame {
                Frame::Data { start, message, .. } => match self.route(start, &message)? {
                    Routed::Plain => self.feed(start, &message, Message::parse(&message)?)?,
                    Routed::Kept => {}
                    Routed::Committed(transaction) => Box::pin(self.replay(*transaction)).await?,
                },
                Frame::Keepalive { end, reply } => {
                    if reply {
                        self.link.acknowledge(false).await?;
                    }
                    if !self.machine.is_in_transaction() {
                        self.link.throttle.caught_up();
                    }
                    self.machine.keepalive(end, wall_time());
                }
            }
            self.copier.count(length, self.machine.capture.output.batch.records.len() != records);
            if self.machine.needs_shell() {
                self.serve().await?;
            }
            let due = self.machine.round_due();
            if due.is_some_and(|due| self.around.elapsed() > due.max(self.round_at + ROUND_AFTER)) {
                return Ok(true);
            }
        }
    }

    fn route(&mut self, lsn: u64, message: &[u8]) -> Result<Routed> {
        let Capture { config, planner, .. } = &self.machine.capture;
        self.uncommitted.route(lsn, message, |relation: &Relation| {
            planner.captures(relation)
                || config.snapshot.source_channel() == Some(&format!("{}.{}", relation.schema, relation.name))
        })
    }

    fn feed(&mut self, lsn: u64, owner: &Bytes, message: Message<'_>) -> Result<()> {
        if let Message::Begin { commit_micros, .. } = message {
            self.link.throttle.began(commit_micros);
        }
        self.machine.message(lsn, owner, message, wall_time())
    }

    /// Gives the machine a transaction that came in parts, as if it had come whole.
    async fn replay(&mut self, transaction: Committed) -> Result<()> {
        let Committed { begin, mut messages, end } = transaction;
        self.feed(end, &Bytes::new(), begin)?;
        for count in 1_usize.. {
            if self.machine.needs_shell() {
                self.serve().await?;
            }
            if count.is_multiple_of(REPLAY_MESSAGES) {
                self.link.acknowledge_if_due().await?;
                tokio::task::yield_now().await;
                self.around.shared.check_stop()?;
            }
            let Some(kept) = messages.next(self.uncommitted.directory())? else { break };
            self.feed(kept.lsn, &kept.message, Message::parse(&kept.message)?)?;
        }
        self.link.reset_silence();
        self.feed(end, &Bytes::new(), Message::Commit { end })
    }

    /// Carries out every wish that the machine has.
    async fn serve(&mut self) -> Result<()> {
        loop {
            let wish = self.machine.next_wish(self.around.now())?;
            self.around.report(&mut self.machine.capture);
            let Some(wish) = wish else { return Ok(()) };
            if let Some(answer) = Box::pin(self.carry_out(wish)).await? {
                self.machine.answer(answer, self.around.now())?;
            }
        }
    }

    async fn carry_out(&mut self, wish: Wish) -> Result<Option<Answer>> {
        if matches!(wish, Wish::Query(Query::BeginChunk { .. })) {
            self.report_progress();
        }
        match wish {
            Wish::Deliver => self.deliver().await?,
            Wish::Checkpoint => {
                self.complete_rows().await?;
                let delivery = self.machine.take_checkpoint(self.around.shared.published_numbers(), self.around.now());
                self.push(delivery).await?;
            }
            Wish::Sleep(time) => self.link.keep_alive_during(self.around.shared.sleep(time)).await?,
            Wish::AskPosition => self.link.acknowledge(true).await?,
            Wish::FetchSignals(channel) => {
                // The session is needed as soon as a signal is fetched.
                self.link.keep_alive_during(self.database.reconnect_if_closed()).await?;
                return Ok(self.channels.fetch(channel).map(|signals| Answer::Signals(channel, signals)));
            }
            Wish::ForgetSignals(channel) => self.channels.forget(channel)?,
            Wish::Query(query) => {
                let answer = Box::pin(ask(self.around, &mut self.database, &mut self.machine.capture, query));
                return self.link.keep_alive_during(answer).await;
            }
        }
        Ok(None)
    }

    async fn deliver(&mut self) -> Result<()> {
        self.complete_rows().await?;
        let delivery = self.machine.take_records(self.around.shared.published_numbers(), self.around.now());
        self.around.shared.progress.set_lag(self.machine.lag());
        self.push(delivery).await
    }

    /// Delivers what came before the connection failed with `error`. Gives the error that ends the stream.
    async fn deliver_before(&mut self, error: Error) -> Error {
        match Box::pin(self.deliver()).await {
            Err(Error::Stopped) => return Error::Stopped,
            Err(failed) => tracing::info!(error = %failed, "what came before the stream's end comes again"),
            Ok(()) => {}
        }
        error
    }

    async fn push(&mut self, delivery: Option<Delivery>) -> Result<()> {
        match delivery.map(|delivery| self.around.shared.queue.push(delivery)) {
            Some(Err(no_room)) => self.link.keep_alive_during(self.around.shared.push(no_room)).await,
            _ => Ok(()),
        }
    }

    /// Reads the values that rows of the batch lack. When the batch grows too large, its complete part goes ahead.
    async fn complete_rows(&mut self) -> Result<()> {
        let mut rows = std::mem::take(&mut self.machine.capture.incomplete.rows);
        while !rows.is_empty() {
            let (later, capture) = (rows.split_off(rows.len().min(RESELECT_ROWS)), &mut self.machine.capture);
            let read = Box::pin(server::reselect(&mut self.database, capture, rows, RESELECT_BYTES));
            rows = self.link.keep_alive_during(read).await?;
            rows.extend(later);
            self.around.report(capture);
            self.link.acknowledge_if_due().await?;
            if capture.output.batch.bytes >= RESELECT_BYTES {
                let ahead = capture.take_complete(&mut rows);
                self.push(ahead).await?;
            }
        }
        Ok(())
    }

    fn report_progress(&self) {
        self.around.shared.progress.set_lag(self.machine.lag());
        self.around.shared.progress.set_incremental(self.machine.incremental_progress());
    }
}

/// Carries out a wish that needs the database.
async fn ask(
    around: Surroundings<'_>,
    database: &mut Database<'_>,
    capture: &mut Capture,
    query: Query,
) -> Result<Option<Answer>> {
    let planner = &mut capture.planner;
    Ok(Some(match query {
        Query::Parents(oid) => {
            database.reconnect_if_closed().await?;
            Answer::Parents(catalog::above(&database.sql, oid).await?)
        }
        Query::Describe(relation) => Answer::Described(database.describe(&relation, planner).await?),
        Query::Captured => Answer::Captured(database.captured(planner.filters()).await?),
        Query::Xmin => Answer::Xmin(database.xmin().await?),
        Query::Snapshot => Answer::Snapshot(database.snapshot().await?),
        Query::CountUncommitted { xids, since } => {
            Answer::Uncommitted(database.count_uncommitted(&xids, &since).await?)
        }
        Query::BeginChunk { lock_timeout } => Answer::Snapshot(server::begin_chunk(database, lock_timeout).await?),
        Query::ReadChunk(request) => Answer::Chunk(server::read_chunk(database, planner, &request).await),
        Query::AbandonChunk => return server::abandon_chunk(database).await.map(|()| None),
        Query::ReadWhole(moment) => {
            let read = Box::pin(whole::blocking_snapshot(around, database, capture, moment)).await;
            around.shared.progress.end_snapshot();
            Answer::ReadWhole(read)
        }
        Query::Heartbeat(query) => {
            let Err(error) = database.run_heartbeat_query(&query).await else { return Ok(None) };
            around.settings.context.warn(&error.to_string());
            // The statement may still run in the old session, or have left a failed transaction there.
            database.reconnect().await?;
            Answer::HeartbeatFailed
        }
    }))
}
