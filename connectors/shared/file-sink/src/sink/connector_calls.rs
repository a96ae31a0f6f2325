//! The extension calls that every connector of files serves without a task.

use levada_connector_api::extension::{Extension, Response, respond};
use levada_table_format::calls::FollowsRenames;

/// Serves `SinkConnector::extension`.
pub fn connector_extension(name: &str, request: &[u8]) -> Response {
    match name {
        FollowsRenames::NAME => respond(request, |FollowsRenames {}| Ok(true)),
        _ => Ok(None),
    }
}
