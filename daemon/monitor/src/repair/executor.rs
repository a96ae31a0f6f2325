//! Executes the reconciler's commands, and collects the responses of those that run in the background.

use super::{audit, comparison, delegation, host::RepairHost, model::Resync};
use crate::{
    first_rows,
    monitor::{Runs, demand_commit},
};
use levada_bus::BoxFuture;
use levada_connect::{herder::HerderError, store::TaskRequest};
use levada_connector_api::{Diagnostic, SourcePartition};
use levada_converters::BuiltinRegistry;
use levada_env::time::{self, Duration};
use levada_reconciler::{Command, Publication, Readers, ReceiptRead, Response, RunReport};
use levada_status::repairs::{CompareRequest, Receipt, StoppedCopies, Ticket};
use levada_verify::{Control, State};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::sync::Notify;

/// The timeout of a listing of consumer groups, of the lookup of a topic, and of the write of gaps.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Lists the consumers of the worker's cluster.
pub trait TopicReaders: Send + Sync {
    /// The consumer groups that have committed an offset, by topic. `None` unless all are known.
    fn list(&self) -> BoxFuture<'_, Option<Readers>>;
}

/// The responses that no step has taken yet, by source.
#[derive(Default)]
pub(super) struct Inbox {
    responses: Mutex<BTreeMap<String, Vec<Response>>>,
    /// Wakes the loop.
    pub wakeup: Notify,
}

impl Inbox {
    pub(super) fn take(&self, source: &str) -> Vec<Response> {
        self.responses.lock().remove(source).unwrap_or_default()
    }

    /// Drops the late responses for sources that have left.
    pub(super) fn retain(&self, is_own: impl Fn(&str) -> bool) {
        self.responses.lock().retain(|source, _| is_own(source));
    }
}

/// The effects of one worker.
pub(super) struct Executor {
    host: RepairHost,
    schemas: BuiltinRegistry,
    pub readers: Arc<dyn TopicReaders>,
    pub inbox: Arc<Inbox>,
    comparisons: Arc<Mutex<BTreeMap<Ticket, Arc<Control>>>>,
    /// The sources whose commands have added gaps that may not be in the status topic yet.
    with_unwritten_gaps: Mutex<BTreeSet<String>>,
    /// The recent resynchronizations of each source.
    runs: Mutex<Runs<Mutex<Resync>>>,
}

impl Executor {
    pub(super) fn new(host: RepairHost, schemas: BuiltinRegistry, readers: Arc<dyn TopicReaders>) -> Self {
        Self {
            host,
            schemas,
            readers,
            inbox: Arc::default(),
            comparisons: Arc::default(),
            with_unwritten_gaps: Mutex::default(),
            runs: Mutex::default(),
        }
    }

    /// A source's resynchronization with this id, or its latest one.
    pub(super) fn resync_of(&self, source: &str, id: Option<&str>) -> Option<Resync> {
        self.runs.lock().get(source, id).map(|run| run.lock().clone())
    }

    /// Executes commands in their order. Returns whether the next step is due at once.
    pub(super) async fn execute(&self, source: &str, commands: Vec<Command>) -> bool {
        let host = &self.host;
        let mut steps_again = false;
        let mut has_timed_out = false;

        for command in commands {
            // Gaps are written in the background, and a review may end the report that a gap replaces (invariant 17).
            // Without its review a change stays open, as after a crash, so a later step repeats the work.
            if matches!(command, Command::StoreReviews { .. }) {
                has_timed_out = has_timed_out || !self.flush_gaps(source).await;
                if has_timed_out {
                    continue;
                }
            }

            match command {
                Command::Publish(publication) => self.publish(source, publication).await,
                Command::StopCopies(stopped) => self.stop_copies(source, stopped).await,
                Command::ReportStarvation(reports) => self.report_starvation(source, reports).await,
                Command::ShowRun(report) => self.show_run(source, report),
                Command::Announce { connector, kind, text } => {
                    tracing::info!(connector, "{text}");
                    host.view().events().add(&connector, kind, None, text);
                }
                Command::StoreReviews { connector, reviews } => host.store_reviews(&connector, source, reviews).await,
                Command::StoreRepairs(repairs) => host.store_log_repairs(source, repairs).await,
                Command::StoreAudits(audits) => host.store_audits(source, audits).await,
                Command::MarkUnreadable { sink, table, target } => {
                    audit::mark_unreadable(host, &sink, table, target).await;
                }
                Command::AddGap { sink, gap } => {
                    host.view().reports.put(&sink, &gap);
                    self.with_unwritten_gaps.lock().insert(source.to_owned());
                }
                Command::AddLostHistory { sink, topic, occurrence } => {
                    host.add_lost_history(source, &sink, topic.as_deref(), occurrence);
                    self.with_unwritten_gaps.lock().insert(source.to_owned());
                }
                Command::ForgetVerdicts { sink, tables } => host.forget_verdicts(&sink, &tables).await,
                Command::CloseGaps { sink, ids } => host.close_gaps(&sink, &ids).await,
                Command::Signal { id, text } => self.deliver(source, Some((id, text))),
                Command::DemandCommit => self.deliver(source, None),
                Command::DemandSinkCommit(sink) => self.demand_sink_commit(sink),
                Command::ReadReceipt { ticket, server } => self.read_receipt(source, ticket, server),
                Command::ListReaders => self.list_readers(source),
                Command::FindTopic(topic) => self.find_topic(source, topic),
                Command::FindFirstRows { ticket, sink, starts } => self.find_first_rows(source, ticket, sink, starts),
                Command::Compare(request) => self.compare(source, request),
                Command::CancelComparison(ticket) => self.cancel_comparison(ticket),
                Command::StepAgain => steps_again = true,
            }
        }

        // The next step would find the same work, and keep the other sources waiting.
        steps_again && !has_timed_out
    }

    /// Waits until the gaps that a source's commands have added are stored. Returns whether they are.
    async fn flush_gaps(&self, source: &str) -> bool {
        if !self.with_unwritten_gaps.lock().contains(source) {
            return true;
        }

        if time::timeout(TIMEOUT, self.host.view().flush_reports()).await.is_err() {
            tracing::warn!(connector = source, "the gaps of its sinks are not stored yet, so its reports stay open");
            return false;
        }
        self.with_unwritten_gaps.lock().remove(source);
        true
    }

    /// Shows the changed tables on this worker, and what they mean for the sinks on all workers (invariant 11).
    async fn publish(&self, source: &str, Publication { tables, needs_user, outdated, logs }: Publication) {
        let status_records = &self.host.view().status_records;

        if let Some(logs) = logs {
            status_records.share(&status_records.log_reports, source, (!logs.is_empty()).then_some(logs)).await;
        }

        self.host.show_tables(source, tables, needs_user);
        if let Some(outdated) = outdated {
            status_records.share(&status_records.outdated, source, (!outdated.is_empty()).then_some(outdated)).await;
        }
    }

    async fn stop_copies(&self, source: &str, stopped: StoppedCopies) {
        let status_records = &self.host.view().status_records;
        status_records.share(&status_records.stopped_copies, source, (!stopped.is_empty()).then_some(stopped)).await;
    }

    async fn report_starvation(&self, source: &str, reports: Vec<Diagnostic>) {
        let status_records = &self.host.view().status_records;
        status_records.share(&status_records.starved_consumers, source, (!reports.is_empty()).then_some(reports)).await;
    }

    fn show_run(&self, source: &str, report: RunReport) {
        let is_automatic = report.is_automatic;
        let shown = Resync::new(source, report);

        // An automatic run begins only once the requested one has ended.
        let requested = &self.host.monitor.copies.requested_runs;
        if !is_automatic && shown.state == State::Running {
            requested.lock().insert(source.to_owned());
        } else {
            requested.lock().remove(source);
        }

        let mut runs = self.runs.lock();
        if let Some(known) = runs.get(source, Some(&shown.id)) {
            *known.lock() = shown;
            return;
        }

        runs.retain(|name, latest| self.host.view().contains(name) || latest.lock().state == State::Running);
        runs.push(source, shown.id.clone(), is_automatic, Arc::new(Mutex::new(shown)));
    }

    fn deliver(&self, source: &str, signal: Option<(String, String)>) {
        self.host.deliver(&TaskRequest { connector: source.to_owned(), signal });
    }

    /// The sink may run on another worker, and the request to that one must not delay the step.
    fn demand_sink_commit(&self, sink: String) {
        let host = self.host.clone();
        tokio::spawn(async move { demand_commit(&host.monitor, &sink).await });
    }

    fn in_background(&self, source: &str, work: impl Future<Output = Option<Response>> + Send + 'static) {
        let inbox = Arc::clone(&self.inbox);
        let source = source.to_owned();

        tokio::spawn(async move {
            if let Some(response) = work.await {
                inbox.responses.lock().entry(source).or_default().push(response);
                inbox.wakeup.notify_one();
            }
        });
    }

    fn read_receipt(&self, source: &str, ticket: Ticket, server: String) {
        let host = self.host.clone();
        let name = source.to_owned();

        self.in_background(source, async move {
            let partition = SourcePartition::from_iter([("server".to_owned(), server.into())]);
            let read = match host.offsets().get(&name, &[partition]).await {
                Ok(stored) => {
                    let position = stored.into_iter().flatten().next();
                    let receipt = position.and_then(|position| Receipt::of(&position));
                    ReceiptRead::Found(receipt.unwrap_or_default())
                }
                Err(error) if error.is_retriable() => ReceiptRead::Unavailable,
                Err(error) => ReceiptRead::Failed(HerderError::from(error).to_string()),
            };
            Some(Response::Receipt(ticket, read))
        });
    }

    fn list_readers(&self, source: &str) {
        let readers = Arc::clone(&self.readers);

        self.in_background(source, async move {
            Some(Response::Readers(time::timeout(TIMEOUT, readers.list()).await.ok().flatten()))
        });
    }

    fn find_topic(&self, source: &str, topic: String) {
        let host = self.host.clone();

        self.in_background(source, async move {
            let is_missing = time::timeout(TIMEOUT, host.is_topic_missing(&topic)).await.ok()?;
            is_missing.then_some(Response::MissingTopic(topic))
        });
    }

    fn find_first_rows(&self, source: &str, ticket: Ticket, sink: String, starts: BTreeMap<String, i64>) {
        let host = self.host.clone();

        self.in_background(source, async move {
            let found =
                first_rows::find(&host.monitor, &sink, |position| starts.get(&*position.partition.topic).copied());
            Some(Response::FirstRows(ticket, found.await))
        });
    }

    fn compare(&self, source: &str, request: CompareRequest) {
        let control = comparison::control(&self.host, source, &request);
        self.comparisons.lock().insert(request.ticket, Arc::clone(&control));

        let host = self.host.clone();
        let name = source.to_owned();
        let schemas = self.schemas.clone();
        let comparisons = Arc::clone(&self.comparisons);
        self.in_background(source, async move {
            let compared = delegation::compare(&host, &name, &request, control, schemas).await;
            comparisons.lock().remove(&request.ticket);
            Some(Response::Compared(request.ticket, compared))
        });
    }

    fn cancel_comparison(&self, ticket: Ticket) {
        if let Some(control) = self.comparisons.lock().get(&ticket) {
            control.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{testing::herder_with, tests::NoReaders};
    use levada_connect::{
        schemas::{SchemaRegistry, for_converters},
        testing::{MemoryBus, options},
    };
    use levada_table_sync::Review;

    #[tokio::test(start_paused = true)]
    async fn no_review_is_stored_before_the_gaps_of_an_earlier_step() {
        let bus = MemoryBus::new();
        let (herder, _) = herder_with(&bus, options()).await;
        let registry = Arc::new(SchemaRegistry::new(Arc::<MemoryBus>::clone(&bus), 1));
        let schemas = for_converters(registry, tokio::runtime::Handle::current());
        let executor = Executor::new(RepairHost::new(herder.monitor.clone()), schemas, Arc::new(NoReaders));

        let loss = Command::AddLostHistory { sink: "lake".to_owned(), topic: None, occurrence: "1".to_owned() };
        let reviews = vec![("t".to_owned(), Review::settled(1))];
        let review = Command::StoreReviews { connector: "shop".to_owned(), reviews };
        let is_reviewed = || !executor.host.view().status_records.reviews.of("shop", "shop").is_empty();

        bus.reject_writes(true);
        executor.execute("shop", vec![loss]).await;
        executor.execute("shop", vec![review.clone()]).await;
        assert!(!is_reviewed());

        bus.reject_writes(false);
        executor.execute("shop", vec![review]).await;
        assert!(is_reviewed());
    }
}
