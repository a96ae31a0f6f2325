//! Divides the verification of a pipeline among its sinks. Pure.

use levada_rest::v1::{Pipeline, PipelineConnector, TableStatus};
use levada_verify::Request;

/// Why a sink is left out.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Skip {
    #[error("its connector cannot read its target")]
    NotVerifiable,
    #[error("it reads none of these tables")]
    OtherTables,
}

/// The part of `request` for one sink.
pub(super) fn request_for(
    pipeline: &Pipeline,
    sink: &PipelineConnector,
    mut request: Request,
) -> Result<Request, Skip> {
    if !sink.can_verify {
        return Err(Skip::NotVerifiable);
    }

    if !request.tables.is_empty() {
        request.tables.retain(|table| !is_unread(pipeline, sink, table));
        if request.tables.is_empty() {
            return Err(Skip::OtherTables);
        }
    }

    // Another pipeline's tables must not be read, let alone repaired.
    if request.source.is_none() && !sink.shared_with.is_empty() {
        request.source = pipeline.source.as_ref().map(|source| source.name.clone());
    }
    Ok(request)
}

/// Whether a table is known to be in another topic. An unknown name is left to the sink, which may have such a table.
fn is_unread(pipeline: &Pipeline, sink: &PipelineConnector, name: &str) -> bool {
    let is_named =
        |table: &&TableStatus| table.table == name || table.table.split_once('.').is_some_and(|(_, bare)| bare == name);
    let mut own = pipeline.tables.iter().filter(is_named).filter_map(|table| table.topic.as_ref()).peekable();
    own.peek().is_some() && own.all(|topic| sink.unread_topics.contains(topic))
}
