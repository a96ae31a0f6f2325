//! The request `extension`, which carries the optional calls outside the record path in both directions.
//!
//! Its data is the message of the C interface, so a host passes it to its library unread.

use super::message::{Message, Reply};
use levada_connector_api::{
    Result,
    extension::{MAX_MESSAGE_BYTES, Response},
};
use serde_json::{Value as Json, json};

pub(crate) const METHOD: &str = "extension";

const _: () = assert!(MAX_MESSAGE_BYTES <= super::MAX_DATA_BYTES, "every message must fit in a frame");

/// Makes the call `name`. `request` sends these parameters with the call's message.
pub(crate) fn send(name: &str, request: impl FnOnce(Json) -> Result<Reply>) -> Response {
    let Reply { result, data } = request(json!({ "name": name }))?;
    Ok((result == true).then_some(data))
}

/// Serves a call with `serve`.
pub(crate) fn receive(message: &mut Message, serve: impl FnOnce(&str, &[u8]) -> Response) -> Result<Reply> {
    let name: String = message.take("name")?;
    let response = serve(&name, &message.data)?;
    Ok(Reply { result: response.is_some().into(), data: response.unwrap_or_default() })
}
