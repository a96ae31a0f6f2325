//! The transactions of one producer. librdkafka's calls for them block, so they run on the runtime's blocking threads.

use super::{client::ProducerClient, error_map::Fault};
use crate::{BusError, OwnerToken, Result, native::CALL_DEADLINE};
use levada_env::Instant;
use rdkafka::{error::KafkaError, producer::Producer};
use std::{sync::Arc, time::Duration};
use tokio::task::JoinHandle;

/// How long one call blocks. The next call resumes the operation, so a dropped producer stops within this time.
const STEP: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    Init,
    Commit,
    Abort,
}

/// The transaction state of one producer.
pub(super) struct Transaction {
    client: Arc<ProducerClient>,
    runtime: tokio::runtime::Handle,
    owner: OwnerToken,
    is_open: bool,
    /// Why the open transaction can only be aborted.
    failure: Option<BusError>,
    /// The call in progress. It is kept because its caller may be cancelled and call again.
    running: Option<(Call, JoinHandle<Result<()>>)>,
}

impl Transaction {
    /// Takes over the transactional id, which fences its earlier producers and ends their transaction.
    pub(super) async fn init(
        client: Arc<ProducerClient>,
        runtime: tokio::runtime::Handle,
        owner: OwnerToken,
    ) -> Result<Self> {
        let mut transaction = Self { client, runtime, owner, is_open: false, failure: None, running: None };
        let done = transaction.run(Call::Init).await;
        // Logs why it failed.
        while transaction.client.next().is_some() {}
        done.map(|()| transaction)
    }

    /// Opens a transaction unless one is open.
    pub(super) fn begin(&mut self) -> Result<()> {
        if !self.is_open {
            self.client
                .begin_transaction()
                .map_err(|error| failed(&self.client, "the start of a transaction", error))?;
            (self.is_open, self.failure) = (true, None);
        }
        Ok(())
    }

    /// Rules out a commit (invariant 6), and returns the first cause.
    pub(super) fn fail(&mut self, error: BusError) -> BusError {
        self.failure.get_or_insert(error).clone()
    }

    /// Commits the transaction. Call it only after every record's delivery report has arrived.
    pub(super) async fn commit(&mut self) -> Result<()> {
        match &self.failure {
            _ if !self.is_open => Ok(()),
            Some(failure) => Err(failure.clone()),
            None => self.run(Call::Commit).await,
        }
    }

    pub(super) async fn abort(&mut self) -> Result<()> {
        if self.running.as_ref().is_some_and(|(call, _)| *call == Call::Commit) {
            // Finish the running commit first. If it fails, the transaction is still open and must be aborted.
            let _ = self.step(Call::Commit).await;
        }
        if self.is_open { self.run(Call::Abort).await } else { Ok(()) }
    }

    async fn run(&mut self, call: Call) -> Result<()> {
        let deadline = Instant::now() + CALL_DEADLINE;
        loop {
            let began = Instant::now();
            match self.step(call).await {
                // Retry here only if the call timed out. The caller retries other errors after a back-off.
                Err(error) if error.is_retriable() && began.elapsed() >= STEP / 2 && Instant::now() < deadline => {}
                done => return done,
            }
        }
    }

    async fn step(&mut self, call: Call) -> Result<()> {
        let (_, running) = self.running.get_or_insert_with(|| {
            let (client, owner) = (self.client.clone(), self.owner.clone());
            let run = move || match call {
                Call::Abort => client.abort_transaction(STEP).map_err(|error| failed(&client, "the abort", error)),
                // A revoked owner must not commit (invariant 8).
                _ if owner.is_revoked() => Err(BusError::Revoked),
                Call::Commit => client.commit_transaction(STEP).map_err(|error| failed(&client, "the commit", error)),
                Call::Init => {
                    client.init_transactions(STEP).map_err(|error| failed(&client, "start of the producer", error))
                }
            };
            (call, self.runtime.spawn_blocking(run))
        });
        let done = running.await.unwrap_or(Err(BusError::Closed));
        self.running = None;
        self.is_open &= done.is_err();
        done
    }
}

fn failed(client: &ProducerClient, action: &str, error: KafkaError) -> BusError {
    match (client.fatal(), error) {
        (Some(fatal), _) => fatal.of(action),
        (None, KafkaError::Transaction(error)) if error.is_retriable() => {
            BusError::Retriable { action: action.to_owned(), cause: error.string() }
        }
        (None, KafkaError::Transaction(error)) if error.txn_requires_abort() => {
            match Fault::from(KafkaError::Transaction(error)).in_transaction(action) {
                // Retrying the same commit can't succeed.
                error if error.is_retriable() => BusError::Fenced { cause: error.to_string() },
                error => error,
            }
        }
        (None, error) => Fault::from(error).of(action),
    }
}
