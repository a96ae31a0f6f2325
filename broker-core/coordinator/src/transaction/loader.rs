//! Loads and unloads transactional ids as this broker gains and loses partitions of `__transaction_state`.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_env::Instant;
use levada_kafka_wire::records::Batch;

use super::TransactionError;
use super::inner::{Ids, Inner, Shard};
use super::machine::Transaction;
use super::records::decode;
use crate::runtime::{ReplayError, Runtime, Service};

/// Maximum size of a decompressed batch. It bounds the memory for a corrupt batch; the coordinator's own are far
/// smaller (invariant 9).
const MAX_BATCH_BYTES: usize = 64 << 20;

impl Service for Inner {
    type State = Ids;
    type Replayed = BTreeMap<String, Transaction>;
    type Error = TransactionError;

    fn runtime(&self) -> &Runtime<Self> {
        &self.runtime
    }

    fn replay(partition: i32, batch: &Batch, replayed: &mut Self::Replayed) {
        let offset = batch.header.base_offset;
        if batch.header.is_control() {
            return;
        }
        let records = match batch.records(MAX_BATCH_BYTES) {
            Ok(records) => records,
            Err(error) => {
                tracing::error!(partition, offset, %error, "unreadable batch of transactions skipped");
                return;
            }
        };
        for record in records {
            let decoded = record.map_err(ReplayError::from).and_then(|record| {
                let Some(key) = record.key else { return Ok(None) };
                Ok(decode(key, record.value)?)
            });
            match decoded {
                Ok(Some((id, Some(transaction)))) => _ = replayed.insert(id, transaction),
                Ok(Some((id, None))) => _ = replayed.remove(&id),
                Ok(None) => {}
                Err(error) => tracing::error!(
                    partition,
                    offset,
                    error = error.to_string(),
                    "unreadable record of a transaction skipped"
                ),
            }
        }
    }

    fn install(self: &Arc<Self>, shard: &Shard, replayed: Self::Replayed) {
        for (id, transaction) in replayed {
            self.insert_loaded(shard, &id, transaction);
        }
    }

    fn unload(self: &Arc<Self>, shard: &Shard) {
        for entry in shard.state.entries() {
            self.remove(&mut entry.lock());
        }
    }

    fn tick(self: &Arc<Self>, id: &str, deadline: Instant) {
        self.with_entry(id, |entry| {
            if entry.armed != Some(deadline) {
                return;
            }
            entry.armed = None;
            if entry.is_writing || entry.deadline != Some(deadline) {
                // The write in flight determines whether the timeout still applies.
                return;
            }
            if let Some(next) = entry.current().timed_out(self.wall_ms()) {
                tracing::info!(
                    transactional_id = id,
                    timeout_ms = next.timeout_ms,
                    "transaction aborted: it timed out"
                );
                if let Err(error) = self.write(entry, Some(next), None) {
                    tracing::error!(transactional_id = id, %error, "a timed-out transaction remains open");
                }
            }
        });
    }
}
