//! The writer of a [`super::WriteLease`]. It batches pending writes into one transaction of the worker's transactional
//! id.
//!
//! A transaction has three steps: append, confirm the worker's membership with the group coordinator, and commit. The
//! group reassigns a worker's tasks only after removing the worker. So every committed write precedes all writes of a
//! later owner, and that owner waits for the transaction when it reads the topic to its end (invariant 8). This holds
//! even if the process freezes at any step.
//!
//! If the cluster lacks transactions or denies them to the worker, the writer logs a warning, and confirms the membership
//! before each plain write. A process that freezes between the confirmation and the write can then write late.
//! A coordinator that is slow or fails only delays the writes.

use super::membership::Membership;
use levada_bus::{Bus, BusError, BusProducer, OwnerToken, ProducerOptions, ProducerRecord, WriteRecord};
use levada_env::time::{self, Duration, Instant};
use std::{fmt::Display, sync::Arc};
use tokio::{
    sync::{mpsc, oneshot},
    task::{JoinHandle, JoinSet},
};

/// The maximum number of requests in one transaction.
const ROUND: usize = 256;
/// Bytes of a batch. The records are small and spread over many partitions.
const BATCH_BYTES: usize = 16 * 1024;
/// Readers of the worker's topics wait this long for a transaction whose worker has died, unless another worker fences it.
pub(super) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a transaction's first attempt. A partition leader would wait longer for a frozen coordinator, whereas
/// a new producer finds the new coordinator.
const FIRST_TRY: Duration = Duration::from_secs(3);
/// How long writes wait for the first producer before the writer asks whether the cluster has a transaction log.
const FIRST_PRODUCER: Duration = Duration::from_secs(5);
/// How long a write is retried, and the delay between attempts.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_millis(200);
/// The timeout of an abort. If it expires, the next producer aborts the transaction.
const ABORT: Duration = Duration::from_secs(1);

/// Records for one topic, and the channel for the result.
pub(super) struct Request {
    pub topic: Arc<str>,
    pub records: Vec<WriteRecord>,
    /// The task that writes.
    pub owner: Option<OwnerToken>,
    pub done: oneshot::Sender<levada_bus::Result<()>>,
}

impl Request {
    fn is_revoked(&self) -> bool {
        self.owner.as_ref().is_some_and(OwnerToken::is_revoked)
    }
}

/// Whether the cluster allows the worker transactions.
enum Mode {
    /// Nothing was written yet.
    Unknown,
    /// The first producer is being opened.
    Opening {
        producer: JoinHandle<levada_bus::Result<Box<dyn BusProducer>>>,
        /// Whether the cluster had no `__transaction_state` at the last check. One that cannot create that topic returns
        /// retriable errors indefinitely.
        lacks_log: bool,
    },
    Transactional,
    Plain,
}

/// Performs the writes of one lease.
pub(super) struct FencedWriter {
    bus: Arc<dyn Bus>,
    options: ProducerOptions,
    membership: Membership,
    mode: Mode,
    /// `None` after a transaction has failed.
    producer: Option<Box<dyn BusProducer>>,
}

impl FencedWriter {
    pub(super) fn new(bus: Arc<dyn Bus>, transactional_id: String, membership: Membership) -> Self {
        let options = ProducerOptions {
            client_id: "connect-worker".to_owned(),
            batch_bytes: BATCH_BYTES,
            transactional_id: Some(transactional_id),
            transaction_timeout: TRANSACTION_TIMEOUT,
            ..ProducerOptions::default()
        };
        Self { bus, options, membership, mode: Mode::Unknown, producer: None }
    }

    /// Serves requests until the last sender is dropped.
    pub(super) async fn run(mut self, mut requests: mpsc::Receiver<Request>) {
        let mut round = Vec::new();
        while requests.recv_many(&mut round, ROUND).await > 0 {
            let mut rounds = vec![std::mem::take(&mut round)];
            while let Some(next) = rounds.pop() {
                let together = self.write(next).await;
                rounds.extend(together.into_iter().rev().map(|request| vec![request]));
            }
        }
        self.membership.token.revoke();
    }

    /// Finds out whether the next write uses a transaction. Fails if that is still unknown, and nothing may be written.
    async fn find_mode(&mut self) -> levada_bus::Result<()> {
        if matches!(self.mode, Mode::Unknown) {
            let opening = first_producer(Arc::clone(&self.bus), self.options.clone(), self.membership.token.clone());
            self.mode = Mode::Opening { producer: tokio::spawn(opening), lacks_log: false };
        }
        let Mode::Opening { producer, lacks_log } = &mut self.mode else { return Ok(()) };
        let lacked_log = *lacks_log;

        let wait = if lacked_log { Duration::ZERO } else { FIRST_PRODUCER };
        let Ok(opened) = time::timeout(wait, producer).await else {
            let id = self.options.transactional_id.as_deref().unwrap_or_default();
            *lacks_log = time::timeout(FIRST_PRODUCER, self.bus.lacks_transaction_log(id)).await.unwrap_or(false);
            if !*lacks_log {
                tracing::warn!(
                    transactional_id = id,
                    "the worker's writes wait for the transaction coordinator; if this lasts, check that the cluster \
                     has as many brokers as transaction.state.log.replication.factor"
                );
                let action = "the request to the transaction coordinator".to_owned();
                return Err(BusError::Timeout { action, after: FIRST_PRODUCER });
            }

            if !lacked_log {
                self.warn(
                    &"the cluster has not created __transaction_state; check transaction.state.log.replication.factor",
                );
            }
            return Ok(());
        };

        self.mode = Mode::Transactional;
        self.adopt(opened.unwrap_or(Err(BusError::Closed)))?;
        if lacked_log {
            tracing::info!("the worker has transactions now, and its writes are fenced");
        }
        Ok(())
    }

    /// Keeps a new producer, or gives up transactions if the cluster rules them out.
    fn adopt(&mut self, opened: levada_bus::Result<Box<dyn BusProducer>>) -> levada_bus::Result<()> {
        match opened {
            Err(error) if error.rules_out_transactions() => {
                self.mode = Mode::Plain;
                self.warn(&error);
                Err(error)
            }
            // An internal error of the coordinator says nothing about the records or the next attempt.
            Err(BusError::Rejected { action, code, detail }) => {
                Err(BusError::Retriable { action, cause: format!("{code}{detail}") })
            }
            opened => opened.map(|producer| self.producer = Some(producer)),
        }
    }

    fn warn(&self, error: &dyn Display) {
        tracing::warn!(
            transactional_id = self.options.transactional_id.as_deref(), %error,
            "the worker continues without transactions, so it may write stale offsets, statuses and task \
             configurations after a freeze. Its user needs the permission Write on the transactional id, and the \
             cluster needs a transaction coordinator"
        );
    }

    /// Writes the requests and completes them. If the log rejects one permanently, returns all requests, and the caller
    /// must write each separately.
    async fn write(&mut self, mut round: Vec<Request>) -> Vec<Request> {
        let (give_up, token) = (Instant::now() + DELIVERY_TIMEOUT, self.membership.token.clone());
        let mut timeout = FIRST_TRY;
        loop {
            let found = self.find_mode().await;

            let revoked = round.extract_if(.., |request| token.is_revoked() || request.is_revoked()).collect();
            complete(revoked, &Err(BusError::Revoked));
            if round.is_empty() {
                return round;
            }

            let attempted = match found {
                Ok(()) if matches!(self.mode, Mode::Transactional) => self.attempt(&round, timeout).await,
                Ok(()) => {
                    self.write_plainly(round).await;
                    return Vec::new();
                }
                unknown => unknown,
            };
            let result = match attempted {
                Err(error) if error == BusError::Revoked || matches!(self.mode, Mode::Plain) => continue,
                Err(error) if error.is_retriable() && Instant::now() < give_up => {
                    tracing::debug!(%error, "retrying a transaction of the worker");
                    if matches!(error, BusError::Timeout { .. }) {
                        timeout = TRANSACTION_TIMEOUT;
                    }
                    time::sleep(RETRY).await;
                    continue;
                }
                Err(error) if !error.is_retriable() && round.len() > 1 => return round,
                result => result,
            };
            complete(round, &result);
            return Vec::new();
        }
    }

    async fn write_plainly(&mut self, round: Vec<Request>) {
        // Only an explicit revocation stops the write: without transactions, an unreachable coordinator proves nothing.
        if self.membership.confirm().await == Err(BusError::Revoked) {
            return complete(round, &Err(BusError::Revoked));
        }
        let mut writes = JoinSet::new();
        for Request { topic, records, owner, done } in round {
            let (bus, owner) = (Arc::clone(&self.bus), owner.unwrap_or_else(|| self.membership.token.clone()));
            writes.spawn(async move { drop(done.send(bus.write_as(&topic, records, Some(&owner)).await)) });
        }
        while writes.join_next().await.is_some() {}
    }

    /// One transaction. A failure leaves no producer.
    async fn attempt(&mut self, round: &[Request], timeout: Duration) -> levada_bus::Result<()> {
        let token = self.membership.token.clone();
        let late = || Err(BusError::Timeout { action: "the transaction".to_owned(), after: timeout });
        let result = tokio::select! {
            biased;
            result = time::timeout(timeout, self.transact(round)) => result.unwrap_or_else(|_| late()),
            () = token.revoked() => Err(BusError::Revoked),
        };
        if let Some(mut producer) = self.producer.take_if(|_| result.is_err()) {
            let _ = time::timeout(ABORT, producer.abort_transaction()).await;
        }
        match result {
            // The transaction timed out, or another worker belatedly fenced an earlier lease of this worker. The error
            // is retriable: a worker that is still a member reacquires its transactional id.
            Err(BusError::Fenced { cause }) => Err(BusError::Retriable { action: "the transaction".to_owned(), cause }),
            result => result,
        }
    }

    async fn transact(&mut self, round: &[Request]) -> levada_bus::Result<()> {
        if self.producer.is_none() {
            self.membership.confirm().await?;
            let opened = self.bus.producer(self.options.clone(), self.membership.token.clone()).await;
            self.adopt(opened)?;
        }
        let producer = self.producer.as_deref_mut().ok_or(BusError::Closed)?;
        append(producer, round, &self.membership.token).await?;
        self.membership.confirm().await?;
        // Check the tokens again, because the worker revokes a task's token before it gives up the task.
        if round.iter().any(Request::is_revoked) {
            return Err(BusError::Revoked);
        }
        producer.commit_transaction().await?;
        producer.release_idle_memory();
        Ok(())
    }
}

fn complete(round: Vec<Request>, result: &levada_bus::Result<()>) {
    for request in round {
        let _ = request.done.send(result.clone());
    }
}

async fn first_producer(
    bus: Arc<dyn Bus>,
    options: ProducerOptions,
    token: OwnerToken,
) -> levada_bus::Result<Box<dyn BusProducer>> {
    while !token.is_revoked() {
        let opened = tokio::select! {
            opened = bus.producer(options.clone(), token.clone()) => opened,
            () = token.revoked() => break,
        };
        if !opened.as_ref().is_err_and(|error| error.is_retriable() || matches!(error, BusError::Fenced { .. })) {
            return opened;
        }
        time::sleep(RETRY).await;
    }
    Err(BusError::Revoked)
}

/// Appends all records and waits until the log has acknowledged them.
async fn append(producer: &mut dyn BusProducer, round: &[Request], token: &OwnerToken) -> levada_bus::Result<()> {
    let mut waiting = 0u64;
    for Request { topic, records, .. } in round {
        producer.load_topic(topic, false).await?;
        for record in records {
            let (partition, key, value) = (record.partition, Some(&*record.key), record.value.as_deref());
            producer.append(ProducerRecord { topic, partition, key, value, timestamp: None, headers: &[] })?;
            waiting += 1;
        }
    }
    producer.flush()?;
    while !token.is_revoked() {
        let mut report = producer.acks();
        if let Some(failure) = report.failures.drain(..).next() {
            return Err(failure.error);
        }
        waiting = waiting.saturating_sub(report.written);
        if waiting == 0 {
            return Ok(());
        }
        producer.progress().await;
    }
    Err(BusError::Revoked)
}
