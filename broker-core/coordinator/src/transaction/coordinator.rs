//! [`TransactionCoordinator`]: the handle that request handlers call.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use levada_env::Env;

use super::inner::Inner;
use super::machine::{Partitions, Producer, Step, Transaction};
use super::markers::MarkerWriter;
use super::{TransactionError, TransactionOptions, expiry};
use crate::runtime::{self, CoordinatorLog, check};
use levada_broker_quorum::ProducerIdAllocator;

/// Longest string the record formats can hold.
const MAX_ID: usize = i16::MAX as usize;

/// The transaction coordinator of this broker. Cheap to clone.
///
/// Requests may be dropped at any time: what they started goes on.
#[derive(Clone)]
pub struct TransactionCoordinator {
    inner: Arc<Inner>,
}

/// A handle for those that the coordinator itself holds on to.
pub struct WeakTransactionCoordinator(Weak<Inner>);

impl WeakTransactionCoordinator {
    /// The coordinator, while there is one.
    pub fn upgrade(&self) -> Option<TransactionCoordinator> {
        self.0.upgrade().map(|inner| TransactionCoordinator { inner })
    }
}

/// All transactional ids that this broker can tell of.
pub struct Listed {
    /// Ids with their states.
    pub transactions: Vec<(String, Transaction)>,
    /// Some are still being read.
    pub is_loading: bool,
}

impl TransactionCoordinator {
    /// A coordinator that does nothing yet.
    pub fn new(
        env: Env,
        options: TransactionOptions,
        log: Arc<dyn CoordinatorLog>,
        producer_ids: Arc<ProducerIdAllocator>,
        markers: Arc<dyn MarkerWriter>,
    ) -> Self {
        Self { inner: Arc::new(Inner::new(env, options, log, producer_ids, markers)) }
    }

    /// A handle that does not keep the coordinator.
    pub fn downgrade(&self) -> WeakTransactionCoordinator {
        WeakTransactionCoordinator(Arc::downgrade(&self.inner))
    }

    /// Starts to load transactional ids in the background, to abort overdue transactions and to forget ids. Returns at once. Needs a tokio
    /// runtime.
    pub fn start(&self) {
        tokio::spawn(runtime::keep_time(Arc::clone(&self.inner)));
        tokio::spawn(expiry::run(Arc::clone(&self.inner)));
        tokio::spawn(runtime::keep_loading(Arc::clone(&self.inner)));
    }

    /// Stops: new requests are refused. Writes already decided go on to their end; markers that are missing are written after the next start.
    pub fn stop(&self) {
        self.inner.runtime.stop();
    }

    /// The metadata names another leader for a partition of `__transaction_state` than before, or has the topic only now.
    pub fn leadership_changed(&self, partition: i32) {
        runtime::leadership_changed(&self.inner, partition);
    }

    /// This broker leads a partition of the same `__transaction_state` in a later epoch than before: its transactional ids are read again.
    pub fn leadership_renewed(&self, partition: i32) {
        runtime::leadership_renewed(&self.inner, partition);
    }

    /// Gives a transactional id to a producer and fences those before it (InitProducerId). A producer that has the id already says so as
    /// `expected`. An open transaction is aborted first.
    pub async fn init(
        &self,
        id: &str,
        timeout_ms: i32,
        expected: Option<Producer>,
    ) -> Result<Producer, TransactionError> {
        check_id(id)?;
        if timeout_ms <= 0 || timeout_ms > self.inner.options.max_timeout_ms {
            return Err(TransactionError::InvalidTimeout);
        }
        let mut fresh = None;
        loop {
            let now_ms = self.inner.wall_ms();
            let missing = || {
                let id = fresh.ok_or(TransactionError::NeedsProducerId)?;
                Ok(Transaction::new(id, timeout_ms, now_ms))
            };
            let given = self
                .inner
                .change(id, missing, |transaction, now_ms| transaction.init(expected, timeout_ms, fresh, now_ms))
                .await;
            match given {
                Ok(Some(producer)) => return Ok(producer),
                // The transaction before is being aborted.
                Ok(None) => {}
                Err(TransactionError::NeedsProducerId) if fresh.is_none() => fresh = Some(self.fresh_id().await?),
                Err(error) => return Err(error),
            }
        }
    }

    async fn fresh_id(&self) -> Result<i64, TransactionError> {
        self.inner.producer_ids.next_id().await.map_err(|error| {
            tracing::warn!(%error, "no producer id is available");
            TransactionError::Unavailable
        })
    }

    /// Makes partitions part of the producer's transaction, beginning one if none is open. `version` is the `transaction.version` that the
    /// producer speaks.
    pub async fn add(
        &self,
        id: &str,
        producer: Producer,
        partitions: &Partitions,
        version: i16,
    ) -> Result<(), TransactionError> {
        check_id(id)?;
        let add = |transaction: &Transaction, now_ms| transaction.add(producer, partitions, version, now_ms);
        self.inner.change(id, || Err(TransactionError::UnknownProducer), add).await
    }

    /// Says of each partition whether it is part of the producer's open transaction.
    pub async fn verify(
        &self,
        id: &str,
        producer: Producer,
        partitions: &Partitions,
    ) -> Result<BTreeMap<(String, i32), Result<(), TransactionError>>, TransactionError> {
        check_id(id)?;
        let verify = |transaction: &Transaction, _now_ms| {
            let mut verdicts = BTreeMap::new();
            for (topic, index) in
                partitions.iter().flat_map(|(topic, all)| all.iter().map(move |index| (topic, *index)))
            {
                match transaction.verify(producer, topic, index) {
                    Ok(()) => _ = verdicts.insert((topic.clone(), index), Ok(())),
                    Err(TransactionError::NotInTransaction) => {
                        verdicts.insert((topic.clone(), index), Err(TransactionError::NotInTransaction));
                    }
                    Err(error) => return Err(error),
                }
            }
            Ok(Step::Answer(verdicts))
        };
        self.inner.change(id, || Err(TransactionError::UnknownProducer), verify).await
    }

    /// Commits or aborts the producer's transaction. The answer, once the outcome is durable, is the producer to go on as.
    pub async fn end(
        &self,
        id: &str,
        producer: Producer,
        commits: bool,
        version: i16,
    ) -> Result<Producer, TransactionError> {
        check_id(id)?;
        let mut fresh = None;
        loop {
            let end = |transaction: &Transaction, now_ms| transaction.end(producer, commits, version, fresh, now_ms);
            match self.inner.change(id, || Err(TransactionError::UnknownProducer), end).await {
                Err(TransactionError::NeedsProducerId) if fresh.is_none() => fresh = Some(self.fresh_id().await?),
                ended => return ended,
            }
        }
    }

    /// What is known of a transactional id.
    pub async fn describe(&self, id: &str) -> Result<Transaction, TransactionError> {
        check_id(id)?;
        self.inner.ready(id).await?;
        let found = self.inner.look(id, |entry| entry.current().clone());
        self.inner.exists(id)?;
        found.ok_or(TransactionError::NotFound)
    }

    /// All transactional ids that this broker coordinates.
    pub fn list(&self) -> Listed {
        let mut listed = Listed { transactions: Vec::new(), is_loading: false };
        for shard in self.inner.runtime.shards().iter() {
            match check(&self.inner, shard) {
                Ok(()) => {}
                Err(TransactionError::NotCoordinator) => continue,
                Err(_) => listed.is_loading = true,
            }
            for entry in shard.state.entries() {
                let entry = entry.lock();
                listed.transactions.push((entry.id.clone(), entry.current().clone()));
            }
        }
        listed
    }
}

fn check_id(id: &str) -> Result<(), TransactionError> {
    if id.is_empty() || id.len() > MAX_ID { Err(TransactionError::InvalidId) } else { Ok(()) }
}
