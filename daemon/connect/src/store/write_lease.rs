//! A worker's lease to write source offsets, statuses and task configurations as the owner of tasks (invariant 8).
//!
//! A member of the group holds one [`WriteLease`] from its join until the coordinator drops it. The group member begins and
//! ends the lease, and the herder passes it to the stores as a [`WriteMode`].

use super::{
    fenced_writer::{FencedWriter, Request, TRANSACTION_TIMEOUT},
    membership::{Membership, OwnerCheck},
};
use levada_bus::{Bus, BusError, OwnerToken, ProducerOptions, WriteRecord};
use std::{fmt, sync::Arc};
use tokio::sync::{mpsc, oneshot};

/// The capacity of the writer's queue.
const QUEUE: usize = 1024;

/// How a worker writes the records that only a task's owner may write.
#[derive(Clone, Debug, Default)]
pub enum WriteMode {
    /// Without transactions: there is no other worker.
    #[default]
    Plain,
    /// No writes: the worker is not a member of its group.
    Missing,
    /// In transactions that commit only while the lease is valid.
    Fenced(WriteLease),
}

impl WriteMode {
    /// Whether every write is rejected.
    pub(crate) fn has_ended(&self) -> bool {
        match self {
            Self::Plain => false,
            Self::Missing => true,
            Self::Fenced(lease) => lease.membership.token.is_revoked(),
        }
    }
}

/// One membership of a worker in its group. Clones share it.
#[derive(Clone)]
pub struct WriteLease {
    membership: Membership,
    queue: mpsc::Sender<Request>,
}

impl WriteLease {
    /// Begins a lease. Its writer runs on the current runtime until the last clone is dropped.
    pub fn begin(bus: Arc<dyn Bus>, transactional_id: String, check: OwnerCheck) -> Self {
        let membership = Membership { token: OwnerToken::new(), check };
        let (queue, requests) = mpsc::channel(QUEUE);
        tokio::spawn(FencedWriter::new(bus, transactional_id, membership.clone()).run(requests));
        Self { membership, queue }
    }

    /// Rejects all further writes, including queued ones.
    pub fn end(&self) {
        self.membership.token.revoke();
    }

    /// Waits until the lease ends. A write may be the first to detect that the coordinator has removed the worker.
    pub async fn ended(&self) {
        self.membership.token.revoked().await;
    }

    /// Asks the coordinator whether the lease is still valid. Fails with [`BusError::Revoked`] if it is not.
    pub(crate) async fn confirm(&self) -> levada_bus::Result<()> {
        self.membership.confirm().await
    }

    /// Appends the records; done when they are committed.
    pub(super) async fn write(
        &self,
        topic: &str,
        records: Vec<WriteRecord>,
        owner: Option<OwnerToken>,
    ) -> levada_bus::Result<()> {
        let (done, response) = oneshot::channel();
        self.queue.send(Request { topic: topic.into(), records, owner, done }).await.map_err(|_| BusError::Closed)?;
        response.await.unwrap_or(Err(BusError::Closed))
    }
}

impl fmt::Debug for WriteLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tenure").field("has_ended", &self.membership.token.is_revoked()).finish_non_exhaustive()
    }
}

/// Fences the producer with `transactional_id`: the log aborts its open transaction and rejects further ones.
pub(crate) async fn fence_producer(bus: &dyn Bus, transactional_id: String) -> levada_bus::Result<()> {
    let (client_id, transactional_id) = ("connect-worker-fencing".to_owned(), Some(transactional_id));
    // A broker with a low `transaction.max.timeout.ms` would reject the default.
    let options = ProducerOptions {
        client_id,
        transactional_id,
        transaction_timeout: TRANSACTION_TIMEOUT,
        ..ProducerOptions::default()
    };
    bus.producer(options, OwnerToken::new()).await.map(drop)
}
