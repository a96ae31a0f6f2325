//! Reads the marks topic to its end before each decision, and writes to it before and after records are resent.

use super::marks::{Mark, Marks};
use crate::admin::{
    AdminError, ClusterAdmin, NewRecord, Result,
    internal_topics::MARKS_TOPIC as TOPIC,
    records::{Span, send},
};
use levada_client::admin::{EARLIEST, LATEST};
use std::sync::Arc;
use tokio::sync::{Mutex, MutexGuard};

/// The marks read so far, and the next offset to read.
#[derive(Default)]
pub(super) struct MarksLog {
    pub(super) marks: Marks,
    next: i64,
}

/// Reads and writes the marks topic, and caches its content.
pub(in crate::admin) struct MarksTopic {
    cluster: Arc<ClusterAdmin>,
    log: Mutex<MarksLog>,
}

impl MarksTopic {
    pub(in crate::admin) fn new(cluster: Arc<ClusterAdmin>) -> Self {
        Self { cluster, log: Mutex::default() }
    }

    /// Locks the cached marks without refreshing them.
    pub(super) async fn lock(&self) -> MutexGuard<'_, MarksLog> {
        self.log.lock().await
    }

    /// Locks the cached marks and reads the topic to its end.
    pub(super) async fn lock_current(&self) -> Result<MutexGuard<'_, MarksLog>> {
        let mut log = self.lock().await;
        self.refresh(&mut log).await?;
        Ok(log)
    }

    /// Reads the marks that were written since the last refresh.
    pub(super) async fn refresh(&self, log: &mut MarksLog) -> Result<()> {
        let place = [(TOPIC.to_owned(), 0, 0)];
        let key = (TOPIC.to_owned(), 0);
        let mut ends = self.cluster.offsets(&place, LATEST).await?;
        if ends.is_empty() {
            if self.cluster.client.topic(TOPIC).await?.is_none() {
                // The topic was never created or was deleted, so no record counts as sent.
                *log = MarksLog::default();
                return Ok(());
            }
            ends = self.cluster.all_offsets(&place, LATEST).await?;
        }
        let Some(end) = ends.get(&key).copied() else {
            return Err(AdminError::Log(format!("topic {TOPIC} is unavailable; try again later")));
        };
        if end < log.next {
            *log = MarksLog::default();
        }
        let start = self.cluster.offsets(&place, EARLIEST).await?.get(&key).copied().unwrap_or_default();
        let span = Span { partition: 0, from: log.next.max(start), to: end };
        let topic: Arc<str> = TOPIC.into();
        let MarksLog { marks, .. } = log;
        let read = self.cluster.read_span(&topic, span, None, |record| {
            let batch = record.key.as_ref().map(|key| String::from_utf8_lossy(key).into_owned());
            let mark = record.value.as_ref().map(|value| serde_json::from_slice::<Mark>(value));
            match (batch, mark.transpose()) {
                (Some(batch), Ok(mark)) => marks.apply(&batch, mark),
                (_, Err(error)) => {
                    tracing::warn!(offset = record.offset, %error, "skipped a malformed record of topic {TOPIC}");
                }
                (None, _) => {}
            }
            true
        });
        log.next = read.await?;
        Ok(())
    }

    /// Writes a mark and waits until it is acknowledged.
    pub(super) async fn write(&self, batch: &str, mark: Option<&Mark>) -> Result<()> {
        let value = mark.map(serde_json::to_vec).transpose();
        let value = value.map_err(|error| AdminError::Log(error.to_string()))?;
        let mut producer = self.cluster.producer(false).await?;
        if producer.load_topic(TOPIC, false).await?.is_none() {
            let configs = [("cleanup.policy".to_owned(), "compact".to_owned())];
            self.cluster.client.create_topic(TOPIC, Some(1), None, &configs).await?;
        }
        let record = NewRecord { key: Some(batch.as_bytes().to_vec()), value, ..NewRecord::default() };
        send(&mut producer, TOPIC, &record).await?;
        producer.finish().await?;
        Ok(())
    }
}
