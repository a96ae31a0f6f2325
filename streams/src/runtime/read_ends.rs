//! Finds out where a CDC source's read of a table ends, which no record shows (ADR 34).
//!
//! Once the rows stop, the task asks the worker through the application's metadata. Without a worker that knows the
//! source, a long enough pause at the end of the topic has to do.

use super::{StreamsError, metadata::Metadata};
use crate::task::{Input, Task};
use levada_client::{ClientError, Consumer};
use levada_env::{Env, Instant};
use levada_streams_protocol::{ReadEnd, ReadEndRequest};
use serde_json::json;
use std::{collections::BTreeMap, time::Duration};

/// The pause in the rows after which the worker is asked, and the interval at which its response is looked up.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The default of `table.read.idle.ms` without a worker.
const DEFAULT_IDLE: Duration = Duration::from_secs(15);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The time since a read's last record.
struct Pause {
    last_offset: i64,
    /// The number of successful polls. An outage of the brokers adds none, and so is not taken for the end.
    polls: u32,
    polled_at: Instant,
    request: u64,
    /// The end of the partition when the pause had become long enough.
    idle_end_offset: Option<i64>,
}

impl Pause {
    fn after(last_offset: i64) -> Self {
        let request = Env::real().rng.next_u64();
        Self { last_offset, polls: 0, polled_at: Instant::now(), request, idle_end_offset: None }
    }

    /// Sends the request once, and returns the worker's entry.
    async fn poll(&mut self, input: &Input, metadata: &Metadata) -> Result<Option<ReadEnd>, ClientError> {
        let key = ReadEndRequest::key(&input.topic, input.partition);
        let request = (self.polls == 0).then(|| (key, Some(json!(ReadEndRequest { id: self.request }))));

        self.polled_at = Instant::now();
        metadata.update(request.as_slice()).await?;
        self.polls += 1;
        Ok(metadata.get(&ReadEnd::key(&input.topic, input.partition)))
    }

    /// The offset before which all rows of the read lie, once that is known.
    fn end_offset(
        &mut self,
        response: Option<&ReadEnd>,
        idle: Option<Duration>,
        topic_end: Option<i64>,
    ) -> Option<i64> {
        if let (Some(response), None) = (response, idle) {
            return (response.request == Some(self.request)).then_some(response.end_offset);
        }

        if POLL_INTERVAL * self.polls >= idle.unwrap_or(DEFAULT_IDLE) {
            self.idle_end_offset = self.idle_end_offset.or(topic_end);
        }
        self.idle_end_offset
    }
}

/// The pauses of one task's reads, by input.
#[derive(Default)]
pub(super) struct ReadEnds(BTreeMap<usize, Pause>);

impl ReadEnds {
    /// Ends the reads whose rows the task has processed. `idle` is `table.read.idle.ms`.
    pub(super) async fn follow(
        &mut self,
        task: &mut Task,
        consumer: &Consumer,
        metadata: &Metadata,
        idle: Option<Duration>,
    ) -> Result<(), StreamsError> {
        for index in 0..task.inputs().len() {
            let input = &task.inputs()[index];
            let Some(last_offset) = input.read.last_offset else { continue };

            // A response covers only the read whose rows the task had seen before its request.
            let pause = self.0.entry(index).or_insert_with(|| Pause::after(last_offset));
            if pause.last_offset != last_offset {
                *pause = Pause::after(last_offset);
            }
            if pause.polled_at.elapsed() < POLL_INTERVAL {
                continue;
            }

            let response = match Box::pin(pause.poll(input, metadata)).await {
                Err(error) if error.is_retriable() => continue,
                polled => polled?,
            };
            let fetched = consumer.position(&input.topic, input.partition);
            let topic_end = fetched.zip(consumer.lag_of(&input.topic, input.partition)).map(|(at, lag)| at + lag);

            let end_offset = pause.end_offset(response.as_ref(), idle, topic_end);
            if end_offset.is_some() && input.position >= end_offset {
                tracing::info!(topic = %input.topic, "the source's read of the table has ended");
                self.0.remove(&index);
                task.end_read(index)?;
            } else if (POLL_INTERVAL * pause.polls).as_millis().is_multiple_of(WARNING_INTERVAL.as_millis()) {
                tracing::warn!(
                    topic = %input.topic,
                    "results wait until the source has read the table; see `levada why`, or set table.read.idle.ms if \
                     its worker is gone"
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_pause_ends_a_read_that_a_worker_follows() {
        let mut pause = Pause { polls: 1000, request: 2, ..Pause::after(5) };
        let response = |request| ReadEnd { request: Some(request), end_offset: 7, ..ReadEnd::default() };

        assert_eq!(pause.end_offset(Some(&response(1)), None, Some(9)), None);
        assert_eq!(pause.end_offset(Some(&response(2)), None, Some(9)), Some(7));
        assert_eq!(pause.end_offset(None, None, Some(9)), Some(9));
        assert_eq!(pause.end_offset(None, None, Some(99)), Some(9), "a busy topic does not move the end");
    }
}
