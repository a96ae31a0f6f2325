//! The errors that prevent a preview.

use levada_bus::BusError;
use levada_connector_api::{ConnectorError, ErrorKind};
use std::error::Error;

/// The maximum number of causes in a message. A connector may build an endless chain.
const MAX_CAUSES: usize = 8;

/// A failure of a whole preview. Errors of single records are part of the [`super::Preview`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PreviewError {
    /// The configuration or the request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// All slots are taken.
    #[error("too many previews are running; try again when one has finished")]
    Busy,
    /// Reading failed, or the connector or a transform hung or panicked.
    #[error("{0}")]
    Failed(String),
}

impl From<ConnectorError> for PreviewError {
    fn from(error: ConnectorError) -> Self {
        let message = with_causes(&error);
        if error.kind == ErrorKind::Config { Self::Invalid(message) } else { Self::Failed(message) }
    }
}

impl From<BusError> for PreviewError {
    fn from(error: BusError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// The message of an error, followed by those of its causes that it does not repeat.
pub(super) fn with_causes(error: &dyn Error) -> String {
    let mut message = error.to_string();
    for cause in std::iter::successors(error.source(), |&cause| cause.source()).take(MAX_CAUSES) {
        let cause = cause.to_string();
        if !message.contains(&cause) {
            message.extend([": ", &cause]);
        }
    }
    message
}
