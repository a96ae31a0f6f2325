//! The webhook's task: hands records to the runtime, and releases their responses once they are in the log.

use super::{
    config::WebhookConfig,
    inbox::{Held, Inbox, Receipt},
    listener::{Listener, Rules},
    record::RecordBuilder,
    rejections::RejectedSignatures,
    signature::Signature,
};
use crate::{kinds::PAYLOAD_REJECTED, source::ValueForm};
use levada_connector_api::{
    Checkpoint, Config, ConnectorConfig as _, ConnectorError, Diagnostic, Result, SourceBatch, SourceOffset,
    SourcePartition, SourceTask, SourceTaskContext,
};
use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::oneshot;

/// The poll timeout while a request waits for its response. The runtime checks for acknowledgements this often.
const ACK_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The poll timeout in a runtime that cannot be woken.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The offset's key: the number of the last request since the task's start. Nothing is read from it.
const NUMBER: &str = "request";

/// The task.
#[derive(Default)]
pub(super) struct WebhookTask {
    running: Option<Running>,
}

/// The waiting requests and the memory reservations of one batch.
struct Waiting {
    number: u64,
    /// One for each record; `None` once the record is rejected.
    responders: Vec<Option<(oneshot::Sender<Receipt>, Held)>>,
}

struct Running {
    context: Arc<dyn SourceTaskContext>,
    inbox: Arc<Inbox>,
    wakes: bool,
    partition: Arc<SourcePartition>,
    number: u64,
    waiting: VecDeque<Waiting>,
    form: ValueForm,
    rounding: Option<Diagnostic>,
    rejection: Option<Diagnostic>,
    signatures: Arc<Mutex<RejectedSignatures>>,
    reported_signatures: RejectedSignatures,
    /// Stops when it is dropped.
    _listener: Listener,
}

impl SourceTask for WebhookTask {
    fn start(&mut self, context: Arc<dyn SourceTaskContext>, config: Config) -> Result<()> {
        let keys = WebhookConfig::parse(&config)?;
        let (waker, reports_acknowledgements) = (context.waker(), context.request_acknowledged());
        if !reports_acknowledgements {
            context.warn(
                "responses are sent at the next offset commit: this runtime does not acknowledge records earlier",
            );
        }
        let wakes = waker.is_some();
        let inbox = Arc::new(Inbox::new(usize::try_from(keys.queue_bytes).unwrap_or(usize::MAX), waker));
        let signatures = Arc::<Mutex<RejectedSignatures>>::default();
        let rules = Rules {
            rejected: Arc::clone(&signatures),
            path: keys.path.clone(),
            signature: Signature::new(keys.signature, keys.secret.clone().unwrap_or_default())
                .map_err(|error| ConnectorError::config(format!("webhook.secret: {error}")))?,
            builder: RecordBuilder::new(&keys, &config).map_err(ConnectorError::config)?,
            max_bytes: usize::try_from(keys.max_bytes).unwrap_or(usize::MAX),
            timeout: keys.timeout,
        };
        let form = rules.builder.form().clone();
        let listener = Listener::start(&keys, rules, Arc::clone(&inbox))?;
        let partition = [("webhook".to_owned(), format!("{}{}", keys.listen, keys.path).into())].into_iter().collect();
        let (partition, waiting) = (Arc::new(partition), VecDeque::new());
        self.running = Some(Running {
            context,
            inbox,
            wakes,
            partition,
            number: 0,
            waiting,
            form,
            rounding: None,
            rejection: None,
            signatures,
            reported_signatures: RejectedSignatures::default(),
            _listener: listener,
        });
        Ok(())
    }

    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        let running = self.running.as_mut().ok_or_else(|| ConnectorError::fatal("the task is not started"))?;
        Ok(running.poll(max_wait))
    }

    fn acknowledged(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) {
        if let Some(running) = &mut self.running {
            running.responder(offsets);
        }
    }

    fn reject_record(&mut self, index: usize, reason: &str) -> bool {
        let Some(running) = &mut self.running else { return false };
        let request = running.waiting.back_mut().and_then(|last| last.responders.get_mut(index)?.take());
        let Some((responder, _held)) = request else { return false };

        let message = format!("a request got status 422, because its payload could not be stored: {reason}");
        let occurrence = jiff::Timestamp::now().to_string();
        running.rejection = Some(Diagnostic::note(message).with_kind(PAYLOAD_REJECTED).with_occurrence(occurrence));
        running.report();

        // This fails harmlessly if the client has disconnected.
        let _ = responder.send(Receipt::Rejected);
        true
    }

    fn committed(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) -> Result<()> {
        self.acknowledged(offsets);
        Ok(())
    }

    fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            // The requests that still wait get a response that makes their senders retry.
            running.inbox.close();
            let Running { waiting, _listener: listener, .. } = running;
            drop(waiting);
            drop(listener);
        }
    }

    fn version(&self) -> String {
        crate::VERSION.to_owned()
    }
}

impl Running {
    fn report(&self) {
        let reports = self.rounding.iter().chain(&self.rejection).cloned().chain(self.reported_signatures.report());
        self.context.set_diagnostics(reports.collect());
    }

    fn report_signatures(&mut self) {
        let signatures = *self.signatures.lock();
        if signatures != self.reported_signatures {
            self.reported_signatures = signatures;
            self.context.set_progress(signatures.progress());
            self.report();
        }
    }

    fn poll(&mut self, max_wait: Duration) -> SourceBatch {
        let until = Instant::now() + max_wait;
        loop {
            self.report_signatures();

            let deliveries = self.inbox.take();
            if !deliveries.is_empty() {
                let rounding = self.form.report();
                if rounding != self.rounding {
                    self.rounding = rounding;
                    self.report();
                }

                self.number += 1;
                let (records, responders): (Vec<_>, _) = deliveries
                    .into_iter()
                    .map(|delivery| (delivery.record, Some((delivery.responder, delivery.held))))
                    .unzip();
                self.waiting.push_back(Waiting { number: self.number, responders });
                let offset = [(NUMBER.to_owned(), self.number.into())].into_iter().collect();
                let checkpoint = Checkpoint::new(records.len(), Arc::clone(&self.partition), offset);
                return SourceBatch { records, checkpoints: vec![checkpoint] };
            }
            let left = until.saturating_duration_since(Instant::now());
            let wait = match (self.waiting.is_empty(), self.wakes) {
                (false, _) => ACK_POLL_INTERVAL,
                (true, true) => left,
                (true, false) => IDLE_POLL_INTERVAL,
            };
            let stopping = self.context.wait(wait.min(left));
            if stopping || left.is_zero() || !self.waiting.is_empty() {
                // Requests that arrived meanwhile go to the next poll.
                return SourceBatch::default();
            }
        }
    }

    fn responder(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) {
        let number = |(_, offset): &(_, SourceOffset)| offset.get(NUMBER)?.as_u64();
        let Some(done) = offsets.iter().filter(|(partition, _)| *partition == self.partition).filter_map(number).max()
        else {
            return;
        };
        while self.waiting.front().is_some_and(|waiting| waiting.number <= done) {
            for (responder, held) in
                self.waiting.pop_front().into_iter().flat_map(|waiting| waiting.responders).flatten()
            {
                // This fails harmlessly if the client has disconnected.
                let _ = responder.send(Receipt::Accepted);
                drop(held);
            }
        }
    }
}
