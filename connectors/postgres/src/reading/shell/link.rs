//! The replication session while it streams: frames come in, and the server hears of the reader whatever the reader waits for.

use super::{surroundings::Surroundings, throttle::ReadThrottle};
use crate::{
    config::{server_options, whole_transactions},
    error::{Error, Result},
    lsn::Lsn,
    net::{Frame, Replication},
    reading::{machine::Feedback, server::Database},
};
use std::{pin::pin, time::Duration};

/// Servers send parts of transactions that have not ended since this version.
const PARTS_VERSION: u32 = 140_000;
/// SQLSTATE of a slot that another session streams.
const IN_USE: &str = "55006";

/// The running stream's connection.
pub struct Link<'a> {
    /// When the socket is read.
    pub throttle: ReadThrottle,
    replication: Replication,
    feedback: Feedback,
    around: Surroundings<'a>,
}

impl<'a> Link<'a> {
    /// Has the server stream everything that commits from `from` on.
    pub async fn start(
        around: Surroundings<'a>,
        database: &Database<'_>,
        mut replication: Replication,
        from: u64,
    ) -> Result<Self> {
        let config = &around.settings.config.streaming;
        let server_timeout = replication.patience().await?;
        let options = options(database);
        for tried in 0.. {
            match replication.start(database.slot.name(), from, &options).await {
                Ok(()) => break,
                Err(error) if error.code() == Some(IN_USE) && tried < config.slot_max_retries => {
                    tracing::info!(%error, "the slot is in use and is tried again");
                    around.shared.sleep(config.slot_retry_delay).await?;
                }
                Err(error) if is_gone(&error) => {
                    return Err(Error::Gap(format!(
                        "{error}: changes behind {} are missing. Set snapshot.mode=when_needed to read the tables anew, and \
                         max_slot_wal_keep_size on the server so that it does not happen again",
                        Lsn(from)
                    )));
                }
                Err(error) => return Err(error),
            }
        }
        let feedback = Feedback::new(config, server_timeout, from, around.elapsed());
        Ok(Self { throttle: ReadThrottle::new(replication.is_loopback()), replication, feedback, around })
    }

    /// The next frame that was read already.
    pub fn next_frame(&mut self) -> Result<Option<Frame>> {
        let frame = self.replication.ready()?;
        match &frame {
            Some(Frame::Data { start, sent, .. }) => {
                self.throttle.sent(*sent);
                self.feedback.received(*start);
            }
            Some(Frame::Keepalive { end, .. }) => self.feedback.received(*end),
            None => {}
        }
        Ok(frame)
    }

    /// Reads from the socket, when the throttle allows it. Safe to drop.
    pub async fn read(&mut self) -> Result<()> {
        if self.throttle.is_on() {
            tokio::time::sleep_until(self.throttle.next()).await;
        }
        self.replication.fill().await?;
        self.feedback.heard(self.around.elapsed());
        if self.throttle.is_on()
            && let Some(bytes) = self.replication.drain().await?
        {
            self.throttle.read(bytes);
        }
        Ok(())
    }

    /// Reads what has arrived already, and says whether that was anything.
    pub async fn read_arrived(&mut self) -> Result<bool> {
        tokio::select! {
            biased;
            read = self.read() => read.map(|()| true),
            () = std::future::ready(()) => Ok(false),
        }
    }

    /// Waits for bytes, for the machine's `deadline`, or until the server has to hear of the reader.
    pub async fn wait(&mut self, deadline: Option<Duration>) -> Result<()> {
        let (around, status) = (self.around, self.feedback.deadline());
        tokio::select! {
            read = self.read() => read?,
            () = around.shared.stopped() => return Err(Error::Stopped),
            () = around.shared.stored_changed() => {}
            () = around.sleep_until(deadline.map_or(status, |deadline| deadline.min(status))) => {}
        }
        self.feedback.check_silence(around.elapsed())
    }

    /// Tells the server what is stored. With `ask`, the server answers how far it has sent.
    pub async fn acknowledge(&mut self, ask: bool) -> Result<()> {
        let status = self.feedback.acknowledge(self.around.shared.stored(), self.around.elapsed());
        self.replication.status(status.received, status.stored, status.ask || ask).await
    }

    /// Tells the server what is stored, if that is news or it is time.
    pub async fn acknowledge_if_due(&mut self) -> Result<()> {
        if self.feedback.is_due(self.around.shared.stored(), self.around.elapsed()) {
            self.acknowledge(false).await?;
        }
        Ok(())
    }

    /// Waits for `work`, however long it takes: a table may be locked, or the queue full. Nobody reads the stream meanwhile, but
    /// the server hears of the reader.
    pub async fn keep_alive_during<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let (mut work, around) = (pin!(work), self.around);
        let since = around.elapsed();
        let result = loop {
            tokio::select! {
                result = &mut work => break result,
                () = around.sleep_until(self.feedback.deadline()) => self.acknowledge(false).await?,
                () = around.shared.stopped() => return Err(Error::Stopped),
            }
        };
        self.feedback.was_busy(around.elapsed().saturating_sub(since));
        result
    }

    /// The reader has worked on something that the server sent earlier, and has not listened meanwhile.
    pub fn reset_silence(&mut self) {
        self.feedback.heard(self.around.elapsed());
    }

    /// Ends the stream in order, as far as the server answers.
    pub async fn finish(mut self) {
        let _ = self.acknowledge(false).await;
        self.replication.finish().await;
    }
}

/// The options of the decoding plug-in.
fn options(database: &Database<'_>) -> Vec<(String, String)> {
    let params = database.config.streaming.slot_stream_params.as_deref().unwrap_or_default();
    // A server that sends transactions in parts keeps no large ones on its own disk.
    let parts = database.version >= PARTS_VERSION && !whole_transactions(params);
    let mut options = server_options(params, database.version);
    options.push(("proto_version".to_owned(), if parts { "2" } else { "1" }.to_owned()));
    options.push(("publication_names".to_owned(), crate::net::identifier(database.publication.name())));
    if parts {
        options.push(("streaming".to_owned(), "on".to_owned()));
    }
    options
}

/// Whether the server says that the slot no longer has what is asked for.
fn is_gone(error: &Error) -> bool {
    let Error::Server { code, message, .. } = error else { return false };
    let lost = ["has already been removed", "can no longer get changes", "invalidated", "has been lost"];
    // undefined_object: the slot was dropped between the look and the start.
    code == "42704" || lost.iter().any(|text| message.contains(text))
}
