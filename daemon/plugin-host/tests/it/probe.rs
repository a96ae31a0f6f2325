//! A source and a sink that use every method of their contexts, and report what they see as warnings.

use levada_connector_api::{config::*, *};
use serde_json::json;
use std::{fmt::Debug, sync::Arc, thread::ThreadId, time::Duration};

pub(crate) fn object(name: &str, value: i64) -> OffsetMap {
    [(name.to_owned(), json!(value)), ("a".to_owned(), json!([0.5, u64::MAX, "ü"]))].into_iter().collect()
}

#[derive(Default)]
pub(crate) struct Probe(Config);

fn info(class: &str, kind: ConnectorKind) -> ConnectorInfo {
    let finding = |trigger: &'static str| {
        Rule::new(move |config| {
            assert_ne!(config.get("mode").map(String::as_str), Some("panic"), "a rule panics");
            let is_found = config.get("mode").is_some_and(|mode| mode == trigger);
            is_found.then(|| KeyError::invalid("mode", trigger, "found by a rule")).into_iter().collect()
        })
    };
    let keys = vec![Key::new("mode", Type::String, Importance::High, "What to do.")];
    ConnectorInfo::new(class, kind, "1", ConfigDef { keys, rules: vec![finding("bad")], advice: vec![finding("odd")] })
}

impl Probe {
    fn start(&mut self, context: &ConnectorContext, config: Config) {
        context.request_task_reconfiguration();
        let seen = (&context.name, context.can_request_task_reconfiguration(), context.offsets(&[object("p", 1)]));
        if config.contains_key("raise") {
            context.raise_error(ConnectorError::data(format!("{seen:?}")).with_stack_trace("at here"));
        }
        self.0 = config;
    }
}

impl SourceConnector for Probe {
    fn info(&self) -> ConnectorInfo {
        info("probe.Source", ConnectorKind::Source)
    }

    fn start(&mut self, context: ConnectorContext, config: Config) -> Result<()> {
        Self::start(self, &context, config);
        Ok(())
    }

    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        Ok(vec![self.0.clone(); max_tasks])
    }

    fn task(&self) -> Box<dyn SourceTask> {
        Box::new(Source::default())
    }

    fn exactly_once_support(&self, config: &Config) -> ExactlyOnceSupport {
        if config.is_empty() { ExactlyOnceSupport::Unsupported } else { ExactlyOnceSupport::Supported }
    }

    fn can_define_transaction_boundaries(&self, config: &Config) -> bool {
        config.is_empty()
    }

    fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
        if changes.is_empty() { Ok(true) } else { Err(ConnectorError::config(format!("{config:?} {changes:?}"))) }
    }

    fn preview(&self, config: &Config, limits: &PreviewLimits) -> Result<Option<Vec<SourceRecord>>> {
        Ok((!config.is_empty()).then(|| vec![SourceRecord::new("t", Value::string(format!("{config:?} {limits:?}")))]))
    }
}

#[derive(Default)]
struct Source {
    context: Option<Arc<dyn SourceTaskContext>>,
    mode: String,
    thread: Option<ThreadId>,
}

impl Source {
    fn saw(&self, what: &str, seen: impl Debug) {
        self.context.as_ref().unwrap().warn(&format!("{what}: {seen:?}"));
    }
}

impl SourceTask for Source {
    fn start(&mut self, context: Arc<dyn SourceTaskContext>, config: Config) -> Result<()> {
        self.mode = config.get("mode").cloned().unwrap_or_default();
        (self.context, self.thread) = (Some(Arc::clone(&context)), Some(std::thread::current().id()));
        if !self.mode.is_empty() {
            return Ok(());
        }
        self.saw("start", (context.connector(), context.task(), config, context.cancelled()));
        self.saw("offsets", context.offsets(&[object("p", 1), object("p", 2)]));
        self.saw("stored_offsets", context.stored_offsets());
        self.saw("store_offset", context.store_offset(&object("p", 1), Some(&object("o", 2))));
        self.saw("store_offset", context.store_offset(&object("p", 1), None));
        self.saw("wait", context.wait(Duration::from_millis(7)));
        self.saw(
            "grants",
            (context.request_acknowledged(), context.request_record_metadata(), context.define_transactions()),
        );
        self.saw("lookups", (context.max_record_bytes("t"), context.unresolved_value("k")));
        let topic = SignalTopic { topic: "signals".to_owned(), key: "k".to_owned(), from: vec![(1, 2)] };
        self.saw("accept_signals", (context.accept_signals(Some(&topic)), context.accept_signals(None)));
        context.check_signals(Arc::new(|signal| Err(ConnectorError::data(format!("{signal:?}")))));
        self.saw("take_signals", context.take_signals());
        context.set_progress(Progress { phase: "snapshot".to_owned(), lag_ms: Some(4), ..Progress::default() });
        context.set_problems(vec![Problem::stalled("stuck")]);
        context.raise_error(ConnectorError::retriable("raised"));
        let waker = context.waker().unwrap();
        std::thread::spawn(move || waker()).join().unwrap();
        Ok(())
    }

    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        assert_eq!(self.thread, Some(std::thread::current().id()), "the task has moved");
        let context = self.context.as_ref().unwrap();
        match self.mode.as_str() {
            "panic" => panic!("boom"),
            "until cancelled" => {
                context.warn("polling");
                while !context.cancelled() {
                    std::thread::sleep(Duration::from_millis(5));
                }
                return Err(ConnectorError::cancelled());
            }
            "log" => {
                tracing::warn!(table = "a\"b", "logged in the child");
                tracing::trace!("too verbose");
                eprintln!("printed in the child");
            }
            _ => {}
        }
        let bytes = self.mode.parse().unwrap_or(3);
        let records =
            vec![SourceRecord::new("t", Value::Bytes(vec![7; bytes].into())), SourceRecord::new("u", Value::Null)];
        let checkpoint = Checkpoint::new(2, Arc::new(object("p", 1)), object("o", max_wait.as_millis() as i64));
        Ok(SourceBatch { records, checkpoints: vec![checkpoint.of_its_partition()] })
    }

    fn take_transaction_ends(&mut self) -> Vec<TransactionEnd> {
        vec![TransactionEnd::abort(1), TransactionEnd::commit(2)]
    }

    fn acknowledged(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) {
        assert_ne!(self.mode, "late panic", "acknowledged panics");
        self.saw("acknowledged", offsets);
    }

    fn committed(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) -> Result<()> {
        Err(ConnectorError::retries_used_up(format!("{offsets:?}"), ConnectorError::retriable("cause")))
    }

    fn records_committed(&mut self, records: &[Option<RecordMetadata>]) {
        self.saw("records_committed", records);
    }

    fn offsets_flushed(&mut self) -> Result<()> {
        Err(ConnectorError::retriable("flushed"))
    }

    fn is_movable(&self) -> bool {
        self.mode.is_empty()
    }

    fn suspend(&mut self) -> Option<Duration> {
        Some(Duration::from_secs(9))
    }

    fn stop(&mut self) {
        self.saw("stop", self.context.as_ref().unwrap().cancelled());
    }

    fn version(&self) -> String {
        "2.1".to_owned()
    }
}

impl SinkConnector for Probe {
    fn info(&self) -> ConnectorInfo {
        info("probe.Sink", ConnectorKind::Sink)
    }

    fn start(&mut self, context: ConnectorContext, config: Config) -> Result<()> {
        Self::start(self, &context, config);
        Ok(())
    }

    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
        Ok(vec![self.0.clone(); max_tasks])
    }

    fn task(&self) -> Box<dyn SinkTask> {
        Box::new(Sink::default())
    }

    fn alter_offsets(&self, _: &Config, changes: &[OffsetChange]) -> Result<bool> {
        Ok(!changes.is_empty())
    }

    fn preview(&self, _: &Config, records: &[SinkRecord], limits: &PreviewLimits) -> Result<Option<Vec<PlannedWrite>>> {
        let writes = || {
            vec![
                PlannedWrite::new(vec![0], "table", format!("{records:?} {limits:?}")),
                PlannedWrite::rejected(0, "no"),
            ]
        };
        Ok((!records.is_empty()).then(writes))
    }
}

#[derive(Default)]
struct Sink {
    context: Option<Arc<dyn SinkTaskContext>>,
    /// Reports only offsets, and fails at offset 3.
    is_brief: bool,
}

impl Sink {
    fn saw(&self, what: &str, seen: impl Debug) {
        self.context.as_ref().unwrap().warn(&format!("{what}: {seen:?}"));
    }
}

impl SinkTask for Sink {
    fn start(&mut self, context: Arc<dyn SinkTaskContext>, config: Config) -> Result<()> {
        (self.context, self.is_brief) = (Some(Arc::clone(&context)), config.contains_key("mode"));
        if !self.is_brief {
            self.saw("start", (context.connector(), context.task(), config, context.has_error_reporter()));
        }
        Ok(())
    }

    fn open(&mut self, added: &[Committed], owned: &[TopicPartition]) -> Result<()> {
        let context = self.context.as_ref().unwrap();
        self.saw("open", (added, owned, context.topic_id("t")));
        self.saw("positions", (context.seek(&owned[0], 5), context.pause(owned), context.resume(&owned[..1])));
        Ok(())
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        if self.is_brief {
            self.saw("put", records.iter().map(|record| record.offset).collect::<Vec<_>>());
            return if records.iter().any(|record| record.offset == 3) {
                Err(ConnectorError::retriable("later"))
            } else {
                Ok(())
            };
        }
        self.saw("put", records);
        let (Some(record), Some(context)) = (records.first(), &self.context) else { return Ok(()) };
        self.saw("report", (context.report(record, ConnectorError::data("bad row")), context.flush_reports()));
        let topic = OutputTopic { name: "out".to_owned(), partitions: 3, replication_factor: Some(2) };
        let header = |key, value| RawHeader { key: Str::from_static(key), value };
        let headers = vec![header("h", Some(Bytes::new())), header("n", None)];
        let output =
            [OutputRecord { key: None, value: Some(Bytes::from_static(b"\xff")), headers }, OutputRecord::default()];
        self.saw("publish", context.publish(&topic, &output));
        context.set_progress(Progress { phase: "writing".to_owned(), ..Progress::default() });
        context.set_problems(vec![Problem::note("slow")]);
        context.raise_error(ConnectorError::fatal("raised"));
        context.request_commit();
        context.set_retry_backoff(Duration::from_millis(250));
        Err(ConnectorError::retriable("later"))
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        Ok(consumed.iter().map(|(partition, offset)| (partition.clone(), offset - 1, "metadata".to_owned())).collect())
    }

    fn committed(&mut self) -> Result<()> {
        Err(ConnectorError::config("committed"))
    }

    fn close(&mut self, partitions: &[TopicPartition], lost: bool) -> Result<()> {
        self.saw("close", (partitions, lost));
        Ok(())
    }

    fn commit_interval(&self) -> Option<Duration> {
        Some(Duration::from_secs(3))
    }

    fn idle_put_interval(&self) -> Option<Duration> {
        Some(Duration::from_secs(4))
    }

    fn is_movable(&self) -> bool {
        true
    }

    fn suspend(&mut self) {
        self.saw("suspend", ());
    }

    fn stop(&mut self) {
        self.saw("stop", self.context.as_ref().unwrap().cancelled());
    }

    fn version(&self) -> String {
        "3.1".to_owned()
    }
}
