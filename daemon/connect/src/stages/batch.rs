//! Runs a batch through converters and transforms, one stage at a time.
//!
//! Each stage sees the surviving records once and in order. Failures are retried here, but only collected: the runner applies
//! `errors.tolerance` to them in record order, as it does without plugins.

use crate::task::{ErrorPolicy, SharedTaskState, Stage, TaskFailure, Tolerance, Tried, with_retries};
use levada_connector_api::{ConnectorError, Result, abi::stage::Outcome};
use levada_transforms::{BatchLink, Chained, Transform};
use std::{slice, sync::Arc};

/// Why a whole batch has no result.
pub(crate) enum Halt {
    /// The task was asked to stop. No record of the batch may count as handled.
    Stopping,
    /// A plugin crashed, hung or broke the protocol. That is never a tolerated error.
    Broken(TaskFailure),
}

/// A record that a stage rejected permanently.
pub(crate) struct RecordFailure {
    pub(crate) stage: Stage,
    pub(crate) class: String,
    pub(crate) error: ConnectorError,
    /// The record's topic and partition at that stage.
    pub(crate) position: (Arc<str>, Option<i32>),
}

/// The outcome of a record.
pub(crate) enum Fate<R> {
    Passed(R),
    /// A transform dropped the record. Also used for the records after a failure that is not tolerated; that failure
    /// ends the task before they are reached.
    Dropped,
    Failed(Box<RecordFailure>),
}

/// The records that are still being processed, and the outcomes of the others.
pub(crate) struct StagedBatch<'a, R> {
    shared: &'a SharedTaskState,
    errors: ErrorPolicy,
    records: Vec<R>,
    /// The original index of each of `records`.
    indexes: Vec<usize>,
    /// By original index.
    fates: Vec<Fate<R>>,
}

impl<'a, R: Chained> StagedBatch<'a, R> {
    pub(crate) fn new(shared: &'a SharedTaskState, errors: ErrorPolicy, records: Vec<R>) -> Self {
        let fates = records.iter().map(|_| Fate::Dropped).collect();
        Self { shared, errors, indexes: (0..records.len()).collect(), records, fates }
    }

    /// One outcome for each original record, in order.
    pub(crate) fn finish(mut self) -> Vec<Fate<R>> {
        for (record, index) in self.records.into_iter().zip(self.indexes) {
            self.fates[index] = Fate::Passed(record);
        }
        self.fates
    }

    /// Settles the records for which `fate` returns one, before any stage sees them.
    pub(crate) fn settle_early(&mut self, fate: impl Fn(&R) -> Option<Fate<R>>) {
        for (record, index) in std::mem::take(&mut self.records).into_iter().zip(std::mem::take(&mut self.indexes)) {
            if let Some(fate) = fate(&record) {
                self.fates[index] = fate;
            } else {
                self.records.push(record);
                self.indexes.push(index);
            }
        }
    }

    /// Runs the chain.
    pub(crate) fn transform(&mut self, chain: &mut [Box<dyn Transform<R>>]) -> Result<(), Halt> {
        for transform in chain {
            if let Some(link) = transform.as_batch_link() {
                self.link(link)?;
                continue;
            }
            let (shared, errors, class) = (self.shared, self.errors, transform.class().to_owned());
            self.each(Stage::Transformation, &class, |record| {
                let _call = shared.calling("transform");
                if !errors.retries() {
                    return Ok(transform.apply(record));
                }
                match with_retries(shared, &errors, || transform.apply(record.clone())) {
                    Tried::Done(result) => Ok(result),
                    Tried::Stopping => Err(Halt::Stopping),
                }
            })?;
        }
        Ok(())
    }

    /// Runs a stage that takes one record at a time, and returns `None` to drop it.
    pub(crate) fn each(
        &mut self,
        stage: Stage,
        class: &str,
        mut apply: impl FnMut(R) -> Result<Result<Option<R>>, Halt>,
    ) -> Result<(), Halt> {
        let (records, indexes) = (std::mem::take(&mut self.records), std::mem::take(&mut self.indexes));
        self.records.reserve(records.len());
        self.indexes.reserve(records.len());
        for (record, index) in records.into_iter().zip(indexes) {
            let position = (Arc::clone(record.topic()), record.partition());
            match apply(record)? {
                Ok(Some(record)) => {
                    self.records.push(record);
                    self.indexes.push(index);
                }
                Ok(None) => {}
                Err(error) => {
                    let failure = RecordFailure { stage, class: class.to_owned(), error, position };
                    self.fates[index] = Fate::Failed(Box::new(failure));
                    if self.errors.tolerance == Tolerance::None {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Runs a stage that takes a batch, and returns the outcomes of its first records.
    pub(crate) fn at_once(
        &mut self,
        stage: Stage,
        class: &str,
        apply: impl FnMut(&[R]) -> Result<Vec<Outcome<R>>>,
    ) -> Result<(), Halt> {
        let outcomes = self.outcomes(stage, class, &self.records, apply)?;
        self.settle(stage, class, outcomes)
    }

    fn link(&mut self, link: &mut BatchLink<R>) -> Result<(), Halt> {
        let (stage, BatchLink { class, selector, transform }) = (Stage::Transformation, link);
        let Some(selector) = selector else { return self.at_once(stage, class, |records| transform.apply(records)) };
        let selection = self.outcomes(stage, class, &self.records, |records| selector.apply(records))?;
        let selected = self.records.iter().zip(&selection).filter(|(_, outcome)| matches!(outcome, Outcome::Unchanged));
        let selected: Vec<R> = selected.map(|(record, _)| record.clone()).collect();
        let mut transformed = self.outcomes(stage, class, &selected, |records| transform.apply(records))?.into_iter();
        let outcomes = selection.into_iter().map_while(|outcome| match outcome {
            Outcome::Unchanged => transformed.next(),
            Outcome::Failed(error) => Some(Outcome::Failed(error)),
            Outcome::Dropped | Outcome::Changed(_) => Some(Outcome::Unchanged),
        });
        self.settle(stage, class, outcomes)
    }

    fn settle(
        &mut self,
        stage: Stage,
        class: &str,
        outcomes: impl IntoIterator<Item = Outcome<R>>,
    ) -> Result<(), Halt> {
        let mut outcomes = outcomes.into_iter();
        self.each(stage, class, |record| match outcomes.next() {
            Some(Outcome::Changed(changed)) => Ok(Ok(Some(changed))),
            Some(Outcome::Unchanged) => Ok(Ok(Some(record))),
            Some(Outcome::Dropped) => Ok(Ok(None)),
            Some(Outcome::Failed(error)) => Ok(Err(error)),
            None => Err(broken(stage, class, no_outcome())),
        })
    }

    /// The final outcome of each record, up to the first failure that is not tolerated.
    fn outcomes(
        &self,
        stage: Stage,
        class: &str,
        records: &[R],
        mut apply: impl FnMut(&[R]) -> Result<Vec<Outcome<R>>>,
    ) -> Result<Vec<Outcome<R>>, Halt> {
        let mut call = |records: &[R]| {
            let _call = self.shared.calling(call_name(stage));
            match apply(records) {
                Ok(outcomes) if (1..=records.len()).contains(&outcomes.len()) => Ok(outcomes),
                Ok(_) => Err(broken(stage, class, no_outcome())),
                Err(error) => Err(broken(stage, class, error)),
            }
        };
        let mut outcomes = Vec::with_capacity(records.len());
        while outcomes.len() < records.len() {
            let rest = &records[outcomes.len()..];
            for (outcome, record) in call(rest)?.into_iter().zip(rest) {
                let outcome = match outcome {
                    Outcome::Failed(error) => self.retried(error, || Ok(call(slice::from_ref(record))?.remove(0)))?,
                    outcome => outcome,
                };
                let is_last = matches!(outcome, Outcome::Failed(_)) && self.errors.tolerance == Tolerance::None;
                outcomes.push(outcome);
                if is_last {
                    return Ok(outcomes);
                }
            }
        }
        Ok(outcomes)
    }

    /// The outcome of a record whose first attempt failed with `error`, after the retries that `errors.retry.*` allows.
    fn retried(
        &self,
        error: ConnectorError,
        mut again: impl FnMut() -> Result<Outcome<R>, Halt>,
    ) -> Result<Outcome<R>, Halt> {
        let mut first = Some(error);
        let attempt = || match first.take().map_or_else(&mut again, |error| Ok(Outcome::Failed(error))) {
            Ok(Outcome::Failed(error)) => Err(error),
            other => Ok(other),
        };
        match with_retries(self.shared, &self.errors, attempt) {
            Tried::Done(result) => result.unwrap_or_else(|error| Ok(Outcome::Failed(error))),
            Tried::Stopping => Err(Halt::Stopping),
        }
    }
}

fn call_name(stage: Stage) -> &'static str {
    if stage == Stage::Transformation { "transform" } else { "converter" }
}

fn no_outcome() -> ConnectorError {
    ConnectorError::fatal("it did not return an outcome for each record")
}

fn broken(stage: Stage, class: &str, mut error: ConnectorError) -> Halt {
    let call = call_name(stage);
    error.message = format!("the {call} {class} failed: {}", error.message);
    Halt::Broken(TaskFailure { cancelled: false, ..TaskFailure::call(call, &error) })
}
