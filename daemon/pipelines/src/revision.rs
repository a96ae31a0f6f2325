//! A pipeline's revision, which consists of those of its connectors.

use crate::{
    error::{ErrorKind, PipelineError, Result},
    members::Members,
};
use levada_connect::herder::Precondition;

/// Something that was read from a pipeline.
pub struct Versioned<T> {
    /// The pipeline's revision at that time, which a later change can require.
    pub revision: String,
    /// What was read.
    pub value: T,
}

/// A missing source has an empty revision.
pub(crate) fn of(members: &Members) -> String {
    let source = members.source.as_ref().map_or("", |source| &source.revision);
    [source].into_iter().chain(members.sinks.iter().map(|sink| &*sink.revision)).collect::<Vec<_>>().join(".")
}

pub(crate) fn versioned<T>(members: &Members, value: T) -> Versioned<T> {
    Versioned { revision: of(members), value }
}

pub(crate) fn check(members: &Members, expected: &Precondition) -> Result<()> {
    if expected.holds_for(Some(&of(members))) {
        return Ok(());
    }

    let text = format!("{members} was changed or removed since it was read; review it, and try again");
    Err(PipelineError::new(ErrorKind::Changed, text))
}
