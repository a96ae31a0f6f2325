//! Errors as JSON, and the errors that the process boundary itself causes.

use levada_connector_api::{ConnectorError, ErrorKind, Rejection, StackTrace};
use serde_json::{Value as Json, json};
use std::{any::Any, error::Error};

const KINDS: [(&str, ErrorKind); 5] = [
    ("config", ErrorKind::Config),
    ("retriable", ErrorKind::Retriable),
    ("data", ErrorKind::Data),
    ("fatal", ErrorKind::Fatal),
    ("cancelled", ErrorKind::Cancelled),
];
/// Errors end up in the status topic, so all of their parts are bounded.
const MAX_CAUSES: usize = 16;
const MAX_MESSAGE_BYTES: usize = 16 << 10;
const MAX_TRACE_BYTES: usize = 64 << 10;
/// The cause of every [`host_failure`].
const HOST_ENDED: &str = "a restart starts a new plugin process";

type Source = Box<dyn Error + Send + Sync>;

/// A cause whose original type exists only in the other process.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Cause {
    message: String,
    source: Option<Source>,
}

/// The error that every call to a terminated child returns. The error itself is fatal, since repeating the call cannot
/// succeed. Its cause is retriable, so that the restart policy restarts the connector.
pub(crate) fn host_failure(message: &str) -> ConnectorError {
    ConnectorError::retries_used_up(message, ConnectorError::retriable(HOST_ENDED))
}

/// Whether a call failed because its child crashed or was killed, and not because the plugin returned an error.
pub fn is_host_failure(error: &ConnectorError) -> bool {
    let cause = error.source.as_ref().and_then(|cause| cause.downcast_ref::<ConnectorError>());
    cause.is_some_and(|cause| cause.message == HOST_ENDED)
}

pub(crate) fn panic_error(method: &str, payload: &(dyn Any + Send)) -> ConnectorError {
    let text = payload.downcast_ref::<&str>().copied().or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    ConnectorError::fatal(format!("{method} panicked: {}", text.unwrap_or("no message")))
}

pub(crate) fn error_to_json(error: &ConnectorError) -> Json {
    let name = |kind| KINDS.iter().find(|(_, known)| *known == kind).map(|(name, _)| *name);
    let (mut causes, mut trace) = (Vec::new(), None);
    for cause in std::iter::successors(Error::source(error), |cause| (*cause).source()).take(MAX_CAUSES) {
        if cause.is::<StackTrace>() {
            trace = Some(bounded(&cause.to_string(), MAX_TRACE_BYTES));
        } else {
            let kind = cause.downcast_ref::<ConnectorError>().and_then(|cause| name(cause.kind));
            causes.push(json!({ "kind": kind, "message": bounded(&cause.to_string(), MAX_MESSAGE_BYTES) }));
        }
    }
    let message = bounded(&error.message, MAX_MESSAGE_BYTES);
    json!({ "kind": name(error.kind), "message": message, "causes": causes, "trace": trace })
}

/// Decodes an error from any JSON value. An unknown kind counts as fatal.
pub(crate) fn error_from_json(error: &Json) -> ConnectorError {
    let kind = |error: &Json| KINDS.iter().find(|(name, _)| error["kind"] == *name).map(|(_, kind)| *kind);
    let message = |error: &Json| bounded(error["message"].as_str().unwrap_or("no message"), MAX_MESSAGE_BYTES);
    let trace = error["trace"].as_str().filter(|trace| !trace.is_empty());
    let trace =
        trace.and_then(|trace| ConnectorError::fatal("").with_stack_trace(bounded(trace, MAX_TRACE_BYTES)).source);
    let causes = error["causes"].as_array().map_or(&[][..], Vec::as_slice);
    let source = causes.iter().take(MAX_CAUSES).rev().fold(trace, |source, cause| -> Option<Source> {
        let message = message(cause);
        match kind(cause) {
            Some(kind) => Some(Box::new(ConnectorError { kind, message, source })),
            None => match Rejection::of_cause(&message) {
                Some(rejection) => Some(rejection.into_cause(source)),
                None => Some(Box::new(Cause { message, source })),
            },
        }
    });
    ConnectorError { kind: kind(error).unwrap_or(ErrorKind::Fatal), message: message(error), source }
}

fn bounded(text: &str, bytes: usize) -> String {
    text[..text.floor_char_boundary(bytes)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_its_kinds_causes_and_trace() {
        let last = ConnectorError::retriable("db:1 is silent").caused_by(std::io::Error::other("timeout"));
        let sent = error_to_json(&ConnectorError::retries_used_up("failed 5 times", last));
        let causes =
            json!([{ "kind": "retriable", "message": "db:1 is silent" }, { "kind": null, "message": "timeout" }]);
        assert_eq!(sent, json!({ "kind": "fatal", "message": "failed 5 times", "causes": causes, "trace": null }));
        assert_eq!(error_to_json(&error_from_json(&sent)), sent);

        let java = error_from_json(&json!({ "kind": "data", "message": "bad row", "trace": "X\n\tat y" }));
        assert_eq!((java.kind, java.stack_trace()), (ErrorKind::Data, Some("X\n\tat y")));
        assert_eq!(error_to_json(&java)["trace"], "X\n\tat y");
    }

    #[test]
    fn an_error_keeps_its_rejection() {
        let sent = error_to_json(&ConnectorError::config("no").with_rejection(Rejection::Password));

        assert_eq!(error_from_json(&sent).rejection(), Some(Rejection::Password));
    }

    #[test]
    fn any_json_is_a_bounded_error() {
        for odd in [json!(null), json!(7), json!({ "kind": "new", "causes": 3 })] {
            let error = error_from_json(&odd);
            assert_eq!((error.kind, error.message.as_str()), (ErrorKind::Fatal, "no message"));
        }
        let long = error_from_json(&json!({ "message": "€".repeat(100_000), "causes": vec![json!({}); 1000] }));
        assert_eq!(long.message.len(), MAX_MESSAGE_BYTES - 1);
        assert_eq!(std::iter::successors(long.source(), |cause| (*cause).source()).count(), MAX_CAUSES);
    }
}
