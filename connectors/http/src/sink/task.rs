//! The sink task: a plan for each batch, worked off in rounds.
//!
//! `put` returns only when each of its records was taken by the server or is in the hands of the connector's error
//! handling, so all that was put may be committed (invariant 7). What waits for another try waits in the runtime: it puts
//! the same records again, and the plan knows which of them are left.

use super::{
    config::{Dialect, ErrorBehavior, Settings, without_effect},
    plan::Plan,
    reporter::Outcome,
    send::{End, PATIENCE, Sender},
};
use futures_util::future::join_all;
use levada_connector_api::{
    Committed, Config, ConnectorError, ErrorKind, Result, SinkRecord, SinkTask, SinkTaskContext, TopicPartition,
};
use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{runtime::Runtime, time::timeout};

/// Time between two looks whether the task shall stop.
const LOOK: Duration = Duration::from_millis(100);
/// Looks that requests under way are left to finish, once the task shall stop.
const GRACE: u32 = 30;

/// The task.
pub(super) struct HttpSinkTask {
    dialect: Dialect,
    running: Option<Running>,
}

struct Running {
    runtime: Runtime,
    context: Arc<dyn SinkTaskContext>,
    sender: Sender,
    plan: Option<Plan>,
}

impl HttpSinkTask {
    /// Not started yet.
    pub(super) fn new(dialect: Dialect) -> Self {
        Self { dialect, running: None }
    }
}

impl SinkTask for HttpSinkTask {
    fn start(&mut self, context: Arc<dyn SinkTaskContext>, config: Config) -> Result<()> {
        let settings = Settings::read(self.dialect, &config)?;
        for found in without_effect(self.dialect, &config) {
            context.warn(&found.message);
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime =
            runtime.map_err(|error| ConnectorError::retriable("cannot start the async runtime").caused_by(error))?;
        self.running = Some(Running { runtime, context, sender: Sender::new(settings)?, plan: None });
        Ok(())
    }

    fn open(&mut self, _added: &[Committed], _owned: &[TopicPartition]) -> Result<()> {
        Ok(())
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        self.running.as_mut().ok_or_else(|| ConnectorError::fatal("the task is not started"))?.put(records)
    }

    /// What was put is with the server already.
    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        Ok(consumed.iter().map(|(partition, offset)| (partition.clone(), *offset, String::new())).collect())
    }

    fn close(&mut self, _partitions: &[TopicPartition], _lost: bool) -> Result<()> {
        if let Some(running) = &mut self.running {
            running.plan = None;
        }
        Ok(())
    }

    fn stop(&mut self) {
        self.running = None;
    }

    fn version(&self) -> String {
        crate::VERSION.to_owned()
    }
}

impl Running {
    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let mut plan = match self.plan.take().filter(|plan| plan.is_of(records)) {
            Some(plan) => plan,
            None => Plan::new(&self.sender.settings, records)?,
        };
        let result = self.work(&mut plan, records);
        if result.as_ref().is_err_and(|error| error.kind == ErrorKind::Retriable) {
            self.plan = Some(plan);
        }
        result
    }

    fn work(&self, plan: &mut Plan, records: &[SinkRecord]) -> Result<()> {
        let until = Instant::now() + PATIENCE;
        self.publish(plan)?;
        loop {
            for (index, error) in std::mem::take(&mut plan.bad) {
                if let Some(record) = records.get(index) {
                    self.refuse(record, error)?;
                }
            }
            let (mut waits, mut failure): (Option<(Instant, String)>, _) = (None, None);
            let outcomes = RefCell::default();
            for end in self.round(plan, records, until, &outcomes)? {
                match end {
                    End::Done => {}
                    End::Bad(bad) => plan.bad.extend(bad),
                    End::Later(at, cause) => {
                        if waits.as_ref().is_none_or(|(first, _)| at < *first) {
                            waits = Some((at, cause));
                        }
                    }
                    End::Failed(error) => failure = failure.or(Some(error)),
                }
            }
            self.sender.settings.reporter.add(&mut plan.reports, records, &outcomes.into_inner(), &plan.bad);
            let published = self.publish(plan);
            failure.map_or(published, Err)?;
            if !plan.bad.is_empty() {
                continue;
            }
            let Some((at, cause)) = waits else {
                // A task that shall stop leaves requests unsent: their records must not count as put.
                let sent = plan.lanes.iter().all(VecDeque::is_empty);
                return if sent { Ok(()) } else { Err(ConnectorError::cancelled()) };
            };
            self.context.set_retry_backoff(at.saturating_duration_since(Instant::now()));
            return Err(ConnectorError::retriable(cause));
        }
    }

    /// Writes the reports. Until that succeeds, their records do not count as put.
    fn publish(&self, plan: &mut Plan) -> Result<()> {
        let (reporter, reports) = (&self.sender.settings.reporter, &mut plan.reports);
        for (topic, records) in [(&reporter.results, &mut reports.results), (&reporter.errors, &mut reports.errors)] {
            if let Some(topic) = topic.as_ref().filter(|_| !records.is_empty()) {
                self.context.publish(&topic.topic, records)?;
                records.clear();
            }
        }
        Ok(())
    }

    /// Lets each lane go as far as it can.
    fn round(
        &self,
        plan: &mut Plan,
        records: &[SinkRecord],
        until: Instant,
        outcomes: &RefCell<Vec<Outcome>>,
    ) -> Result<Vec<End>> {
        let failed = Cell::new(false);
        let lanes = plan.lanes.iter_mut().filter(|lane| !lane.is_empty());
        let sending = join_all(lanes.map(|lane| self.sender.lane(lane, records, &failed, outcomes, until)));
        self.runtime.block_on(async {
            let (mut sending, mut looks) = (pin!(sending), 0);
            loop {
                match timeout(LOOK, &mut sending).await {
                    Ok(ends) => return Ok(ends),
                    Err(_) if self.context.cancelled() => {
                        // No further requests are begun; those under way may still be answered.
                        failed.set(true);
                        looks += 1;
                        if looks >= GRACE {
                            return Err(ConnectorError::cancelled());
                        }
                    }
                    Err(_) => {}
                }
            }
        })
    }

    /// Does with a bad record what the configuration says.
    fn refuse(&self, record: &SinkRecord, error: ConnectorError) -> Result<()> {
        match self.sender.settings.on_error {
            ErrorBehavior::Fail => return self.context.report(record, error),
            ErrorBehavior::Log => tracing::warn!(
                connector = self.context.connector(), task = self.context.task(), topic = %record.original_topic(),
                partition = record.partition, offset = record.offset, %error, "skipping a rejected record"
            ),
            ErrorBehavior::Ignore => {}
        }
        Ok(())
    }
}
