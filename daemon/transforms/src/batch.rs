//! Chain links whose transform or predicate comes from a plugin. They process a batch at a time, since each call may be
//! a round trip to another process.

use crate::{Chained, Outcome as StepOutcome, Transform, predicate::Predicate};
use levada_connector_api::{
    ConnectorError, ErrorKind, Result,
    abi::stage::{Outcome, Stage},
};

/// One operation on a batch.
pub trait BatchStep<R>: Send {
    /// Returns the outcomes of a non-empty prefix of the records; the step has not seen the remaining records. The step
    /// stops after a retriable failure. An error means that the step itself is broken, and is never tolerated.
    fn apply(&mut self, records: &[R]) -> Result<Vec<Outcome<R>>>;
}

/// A link that runs batch-wise.
pub struct BatchLink<R> {
    /// The class of the transform.
    pub class: String,
    /// The predicate. `Unchanged` selects a record for the transform, and `Dropped` lets it bypass the transform.
    pub selector: Option<Box<dyn BatchStep<R>>>,
    /// The transform.
    pub transform: Box<dyn BatchStep<R>>,
}

impl<R: Chained> Transform<R> for BatchLink<R> {
    fn apply(&mut self, record: R) -> Result<Option<R>> {
        Ok(match self.step(record)? {
            StepOutcome::Applied(record) | StepOutcome::Skipped(record) => Some(record),
            StepOutcome::Dropped => None,
        })
    }

    fn step(&mut self, record: R) -> Result<StepOutcome<R>> {
        let alone = |step: &mut dyn BatchStep<R>| match step.apply(std::slice::from_ref(&record))?.pop() {
            Some(Outcome::Failed(error)) => Err(error),
            Some(outcome) => Ok(outcome),
            None => Err(ConnectorError::fatal("the plugin returned no outcome")),
        };
        if let Some(selector) = &mut self.selector
            && matches!(alone(&mut **selector)?, Outcome::Dropped)
        {
            return Ok(StepOutcome::Skipped(record));
        }
        Ok(match alone(&mut *self.transform)? {
            Outcome::Changed(changed) => StepOutcome::Applied(changed),
            Outcome::Dropped => StepOutcome::Dropped,
            Outcome::Unchanged | Outcome::Failed(_) => StepOutcome::Applied(record),
        })
    }

    fn class(&self) -> &str {
        &self.class
    }

    fn as_batch_link(&mut self) -> Option<&mut BatchLink<R>> {
        Some(self)
    }
}

/// A plugin's transform.
pub(crate) struct PluginTransform(pub(crate) Stage);

impl<R: Chained> BatchStep<R> for PluginTransform {
    fn apply(&mut self, records: &[R]) -> Result<Vec<Outcome<R>>> {
        let mut outcomes = self.0.apply(records)?;
        for (outcome, before) in outcomes.iter_mut().zip(records) {
            if let Outcome::Changed(after) = outcome {
                after.keep_position_of(before);
            }
        }
        Ok(outcomes)
    }
}

/// A plugin's predicate.
pub(crate) struct PluginSelector {
    pub(crate) stage: Stage,
    pub(crate) negate: bool,
}

impl<R: Chained> BatchStep<R> for PluginSelector {
    fn apply(&mut self, records: &[R]) -> Result<Vec<Outcome<R>>> {
        let outcomes = self.stage.apply(records).map_err(|mut error| {
            error.message = format!("its predicate {}: {}", self.stage.class(), error.message);
            error
        })?;
        let selection = |outcome: Outcome<R>| match outcome {
            Outcome::Unchanged => Ok(selected(!self.negate)),
            Outcome::Dropped => Ok(selected(self.negate)),
            Outcome::Failed(error) => Ok(Outcome::Failed(error)),
            Outcome::Changed(_) => {
                Err(ConnectorError::fatal(format!("its predicate {} returned a record", self.stage.class())))
            }
        };
        outcomes.into_iter().map(selection).collect()
    }
}

/// A built-in transform whose predicate is a plugin's.
pub(crate) struct BuiltInTransform<R>(pub(crate) Box<dyn Transform<R>>);

impl<R: Chained> BatchStep<R> for BuiltInTransform<R> {
    fn apply(&mut self, records: &[R]) -> Result<Vec<Outcome<R>>> {
        Ok(each(records, |record| Ok(self.0.apply(record.clone())?.map_or(Outcome::Dropped, Outcome::Changed))))
    }
}

/// A built-in predicate of a plugin's transform.
pub(crate) struct BuiltInSelector {
    pub(crate) predicate: Predicate,
    pub(crate) negate: bool,
}

impl<R: Chained> BatchStep<R> for BuiltInSelector {
    fn apply(&mut self, records: &[R]) -> Result<Vec<Outcome<R>>> {
        Ok(each(records, |record| self.predicate.selects(record, self.negate).map(selected)))
    }
}

fn selected<R>(is_selected: bool) -> Outcome<R> {
    if is_selected { Outcome::Unchanged } else { Outcome::Dropped }
}

/// The outcomes up to the first retriable failure.
fn each<R>(records: &[R], mut apply: impl FnMut(&R) -> Result<Outcome<R>>) -> Vec<Outcome<R>> {
    let mut outcomes = Vec::with_capacity(records.len());
    for record in records {
        let result = apply(record);
        let is_last = result.as_ref().is_err_and(|error| error.kind == ErrorKind::Retriable);
        outcomes.push(result.unwrap_or_else(Outcome::Failed));
        if is_last {
            break;
        }
    }
    outcomes
}

#[cfg(test)]
mod tests;
