//! Operators that are a function of one record: map, filter, peek and the like.

use crate::{
    error::ProcessError,
    task::{Context, Operator, Row},
    topology::Make,
};
use std::sync::Arc;

struct Stateless<F>(Arc<F>);

impl<F> Operator for Stateless<F>
where
    F: Fn(Context<'_>, Row<'_>) -> Result<(), ProcessError> + Send + Sync,
{
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        (self.0)(ctx, row)
    }
}

/// An operator that calls `work` for each record.
pub(crate) fn stateless<F>(work: F) -> Make<dyn Operator>
where
    F: Fn(Context<'_>, Row<'_>) -> Result<(), ProcessError> + Send + Sync + 'static,
{
    let work = Arc::new(work);
    Arc::new(move || Box::new(Stateless(work.clone())))
}

/// An operator that forwards every record.
pub(crate) fn pass_through() -> Make<dyn Operator> {
    stateless(|ctx, row| ctx.forward(row))
}
