//! A sink task in a child, and the context that it calls.

use super::object::TaskObject;
use crate::{
    java::StageFailure,
    protocol::{MAX_DATA_BYTES, Message, Reply, error_from_json, extension, payload, unknown_method},
    supervisor::Listener,
};
use levada_connector_api::{
    Committed, Config, ConnectorError, Diagnostic, ErrorKind, OutputTopic, Progress, Result, SinkRecord, SinkTask,
    SinkTaskContext, TopicPartition,
    abi::{batch, json, serve},
    block::{RecordRef, SinkBlock},
    extension::Response,
};
use serde_json::{Value as Json, json};
use std::{sync::Arc, time::Duration};

pub(super) struct SinkProxy {
    task: TaskObject,
    /// The result of `start`.
    started: Json,
    /// Whether the task has accepted only some parts of a split batch. Its buffered records then match no consumed
    /// offset.
    has_partial_batch: bool,
}

impl SinkProxy {
    pub(super) fn new(task: TaskObject) -> Self {
        Self { task, started: Json::Null, has_partial_batch: false }
    }

    fn put_records(&mut self, records: &[RecordRef<'_>]) -> Result<()> {
        let (object, mut accepted_parts) = (self.task.get()?, 0);
        let outcome = in_parts(records, MAX_DATA_BYTES, &mut |part| {
            object.call("put", Json::Null, part)?;
            accepted_parts += 1;
            Ok(())
        });
        self.has_partial_batch |= outcome.is_err() && accepted_parts > 0;
        match outcome {
            // A retry would repeat the accepted parts; a restart continues from the committed offsets.
            Err(error) if accepted_parts > 0 && error.kind == ErrorKind::Retriable => {
                Err(ConnectorError::retries_used_up("put failed within a batch that was split for its size", error))
            }
            outcome => outcome,
        }
    }

    fn interval(&self, name: &str) -> Option<Duration> {
        self.started[name].as_u64().map(Duration::from_millis)
    }
}

impl SinkTask for SinkProxy {
    fn start(&mut self, context: Arc<dyn SinkTaskContext>, config: Config) -> Result<()> {
        let params = json!({
            "connector": context.connector(),
            "task": context.task(),
            "config": config,
            "has_error_reporter": context.has_error_reporter(),
        });
        let listener = Arc::new(Context(Arc::clone(&context)));
        let object = self.task.get()?;
        let cancellation = object.cancelled_when(move || context.cancelled());
        self.started = object.start(listener, Some(cancellation), params)?;
        Ok(())
    }

    fn open(&mut self, added: &[Committed], owned: &[TopicPartition]) -> Result<()> {
        self.task.get()?.request("open", json::of_open(added, owned)).map(drop)
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        self.put_records(&records.iter().map(RecordRef::from).collect::<Vec<_>>())
    }

    fn put_block(&mut self, block: &SinkBlock) -> Result<()> {
        self.put_records(&block.to_refs())
    }

    /// Both forms have the same encoding, so this does not depend on the plugin.
    fn reads_blocks(&self) -> bool {
        true
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        if self.has_partial_batch {
            return Ok(Vec::new());
        }
        let consumed = json::of_positions(consumed.iter().map(|(partition, offset)| (partition, *offset, "")));
        let positions = self.task.get()?.request("pre_commit", json!({ "consumed": consumed }))?;
        if positions.is_null() { Ok(Vec::new()) } else { json::to_positions(&positions) }
    }

    fn committed(&mut self) -> Result<()> {
        if self.has_partial_batch {
            return Ok(());
        }
        self.task.get()?.request("committed", Json::Null).map(drop)
    }

    fn close(&mut self, partitions: &[TopicPartition], lost: bool) -> Result<()> {
        let params = json!({ "partitions": json::of_topic_partitions(partitions), "lost": lost });
        self.task.get()?.request("close", params).map(drop)
    }

    fn commit_interval(&self) -> Option<Duration> {
        self.interval("commit_interval_ms")
    }

    fn idle_put_interval(&self) -> Option<Duration> {
        self.interval("idle_put_interval_ms")
    }

    /// The child keeps each task on one thread.
    fn is_movable(&self) -> bool {
        true
    }

    fn suspend(&mut self) {
        self.task.notify("suspend", Json::Null, &[]);
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        self.task.extension(name, request)
    }

    fn stop(&mut self) {
        self.task.stop();
    }

    fn version(&self) -> String {
        self.started["version"].as_str().unwrap_or_default().to_owned()
    }
}

/// Encodes `records` and passes them to `put` in order, halving them until each part has at most `limit` bytes.
fn in_parts(records: &[RecordRef<'_>], limit: usize, put: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
    let encoded = if records.is_empty() { Vec::new() } else { batch::write_sink_records(records)? };
    if encoded.len() <= limit {
        return put(&encoded);
    }
    if let [record] = records {
        return Err(ConnectorError::data(format!(
            "the record at offset {} of {}-{} has {} bytes, and a plugin process accepts at most {limit}; use another \
             plugin.placement, or move the connector's offset past the record",
            record.offset(),
            record.original_topic(),
            record.partition(),
            encoded.len()
        )));
    }
    drop(encoded);
    let (first, second) = records.split_at(records.len() / 2);
    in_parts(first, limit, put)?;
    in_parts(second, limit, put)
}

struct Context(Arc<dyn SinkTaskContext>);

impl Listener for Context {
    fn task(&self) -> Option<usize> {
        Some(self.0.task())
    }

    fn raise_error(&self, error: ConnectorError) {
        self.0.raise_error(error);
    }

    fn notified(&self, message: &mut Message) -> Result<()> {
        match message.method.as_str() {
            "warn" => self.0.warn(&message.take::<String>("message")?),
            "progress" => self.0.set_progress(Progress::from_json(&message.take("progress")?)),
            "problems" => self.0.set_diagnostics(Diagnostic::from_problems_json(&message.params["problems"])),
            "request_commit" => self.0.request_commit(),
            "set_retry_backoff" => self.0.set_retry_backoff(message.take_millis("backoff_ms")?),
            _ => {}
        }
        Ok(())
    }

    fn requested(&self, message: &mut Message) -> Result<Reply> {
        let runtime = &self.0;
        let done = match message.method.as_str() {
            "seek" => runtime.seek(&take_partition(message)?, message.take("offset")?),
            "stop_table" => {
                let error = error_from_json(&message.params["error"]);
                runtime.stop_table(&take_partition(message)?, message.take("offset")?, error)
            }
            extension::METHOD => {
                return extension::receive(message, |name, request| serve::sink_context(&**runtime, name, request));
            }
            "take_commit_demand" => return Ok(Reply::of(runtime.take_commit_demand())),
            "pause" => runtime.pause(&json::to_topic_partitions(&message.params["partitions"])?),
            "resume" => runtime.resume(&json::to_topic_partitions(&message.params["partitions"])?),
            "report" => match &batch::read_sink(message.data.clone())?[..] {
                [record] => match StageFailure::from_json(&message.params) {
                    Some(failure) => runtime.report(record, failure.into_report()),
                    None => runtime.report(record, error_from_json(&message.params["error"])),
                },
                _ => Err(ConnectorError::fatal("a report must have exactly one record")),
            },
            "flush_reports" => runtime.flush_reports(),
            "topic_id" => return Ok(Reply::of(runtime.topic_id(&message.take::<String>("topic")?))),
            "publish" => {
                let topic = OutputTopic {
                    name: message.take("topic")?,
                    partitions: message.take("partitions")?,
                    replication_factor: message.take("replication_factor")?,
                };
                runtime.publish(&topic, &payload::to_output_records(message.data.clone())?)
            }
            _ => Err(unknown_method(message)),
        };
        done.map(Reply::of)
    }
}

fn take_partition(message: &mut Message) -> Result<TopicPartition> {
    Ok(TopicPartition { topic: message.take::<String>("topic")?.into(), partition: message.take("partition")? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Value, testkit::record};

    #[test]
    fn a_large_batch_is_split_in_order_and_a_record_above_the_limit_is_named() {
        let sized = |offset, bytes| record("t", 2, offset, Value::string("x".repeat(bytes)));
        let mut records: Vec<_> = (0..37).map(|offset| sized(offset, offset as usize * 20)).collect();
        records.push(sized(37, 1000));
        let records: Vec<_> = records.iter().map(RecordRef::from).collect();
        let mut offsets = Vec::new();
        let outcome = in_parts(&records, 1000, &mut |part| {
            assert!(part.len() <= 1000);
            offsets.extend(batch::read_sink(part.to_vec().into())?.iter().map(|record| record.offset));
            Ok(())
        });
        assert_eq!(offsets, (0..37).collect::<Vec<_>>());
        assert!(outcome.unwrap_err().message.starts_with("the record at offset 37 of t-2 has 10"));
    }
}
