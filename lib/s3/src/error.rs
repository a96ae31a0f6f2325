//! Why a request failed, and whether it may succeed later.

use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use levada_connector_api::{ConnectorError, ErrorKind};
use std::{error::Error as StdError, iter};

/// Result of a request.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No complete response arrived.
    #[error("{endpoint} can't be reached: {cause}")]
    Unreachable {
        /// Scheme, host and port.
        endpoint: String,
        /// What went wrong.
        cause: String,
    },
    /// The store rejected the request.
    #[error("{operation} failed: {}", rejection(*status, code, message))]
    Rejected {
        /// What was requested, with the object's key.
        operation: String,
        /// HTTP status. It is 200 if the store failed after it had begun to respond.
        status: u16,
        /// S3's error code, such as `NoSuchBucket`; empty if there was none.
        code: String,
        /// S3's message.
        message: String,
    },
    /// The response is not one that S3 gives.
    #[error("{operation} failed: {reason}")]
    InvalidResponse {
        /// What was requested.
        operation: String,
        /// What is wrong with the response.
        reason: String,
    },
    /// The store has dropped a multipart upload, or will never complete it.
    #[error("{0}; the object must be uploaded again")]
    UploadLost(Box<Error>),
    /// An HTTP client or proxy would turn the key into that of another object.
    #[error("the object key {0:?} can't be addressed: it is empty, or has . or .. between its slashes")]
    InvalidKey(String),
    /// No credentials could be loaded.
    #[error("{message}")]
    Credentials {
        /// The cause and the fix.
        message: String,
        /// Whether the service that issues them is unavailable.
        transient: bool,
    },
    /// The configuration can't be used.
    #[error("{0}")]
    Config(String),
}

pub(crate) const NONE_FOUND: &str = "no credentials were found: set aws.access.key.id and aws.secret.access.key, or AWS_ACCESS_KEY_ID and \
    AWS_SECRET_ACCESS_KEY in the worker's environment, or a profile in ~/.aws; on an EC2 instance with a role, set \
    aws.instance.metadata=true for the worker";

/// Codes of transient errors that may come with a status other than 408, 429 and 5xx.
const TRANSIENT_CODES: [&str; 19] = [
    "BadDigest",
    "ConditionalRequestConflict",
    "IncompleteBody",
    "InternalError",
    "KMS.KMSInternalException",
    "KMS.ThrottlingException",
    "OperationAborted",
    "PriorRequestNotComplete",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestTimeTooSkewed",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
    "TemporaryRedirect",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
    "XAmzContentSHA256Mismatch",
];

fn rejection(status: u16, code: &str, message: &str) -> String {
    match (code, message) {
        ("", "") => format!("the store responded with status {status}"),
        ("", message) => format!("{message} (status {status})"),
        (code, "") => format!("{code} (status {status})"),
        _ => format!("{code}: {message} (status {status})"),
    }
}

impl Error {
    /// S3's error code; empty unless the store rejected the request with one.
    pub fn code(&self) -> &str {
        match self {
            Self::Rejected { code, .. } => code,
            _ => "",
        }
    }

    /// The HTTP status of a rejection.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Rejected { status, .. } => Some(*status),
            _ => None,
        }
    }

    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::InvalidResponse { .. } => true,
            Self::Rejected { status, code, .. } => {
                matches!(status, 408 | 429 | 500 | 502..=504 | 506..) || TRANSIENT_CODES.contains(&code.as_str())
            }
            Self::Credentials { transient, .. } => *transient,
            Self::UploadLost(_) | Self::InvalidKey(_) | Self::Config(_) => false,
        }
    }

    /// Whether a conditional write was rejected because the object exists.
    pub fn is_existing(&self) -> bool {
        self.status() == Some(412) || self.code() == "PreconditionFailed"
    }

    /// Whether the store lacks a feature that the request uses.
    pub fn is_not_implemented(&self) -> bool {
        self.status() == Some(501) || self.code() == "NotImplemented"
    }

    /// Whether the object is in an archive storage class, and must be restored before it can be read.
    pub fn is_archived(&self) -> bool {
        self.code() == "InvalidObjectState"
    }

    /// Whether no source has credentials. The message names the keys of the S3 connectors.
    pub fn is_missing_credentials(&self) -> bool {
        matches!(self, Self::Credentials { message, .. } if message == NONE_FOUND)
    }

    /// Whether new credentials, or the clock offset that the SDK has just measured, may help.
    pub(crate) fn needs_new_signature(&self) -> bool {
        matches!(
            self.code(),
            "ExpiredToken" | "ExpiredTokenException" | "InvalidToken" | "RequestTimeTooSkewed" | "TokenRefreshRequired"
        )
    }

    /// Whether the bucket accepts only writes with a digest, as one with Object Lock does.
    pub(crate) fn needs_digest(&self) -> bool {
        matches!(self, Self::Rejected { status: 400 | 411, code, message, .. }
            if code == "MissingContentMD5" || message.to_ascii_lowercase().contains("content-md5"))
    }

    pub(crate) fn invalid_response(operation: &str, reason: impl Into<String>) -> Self {
        Self::InvalidResponse { operation: operation.to_owned(), reason: reason.into() }
    }

    pub(crate) fn from_sdk<E: StdError + ProvideErrorMetadata + 'static>(operation: &str, error: &SdkError<E>) -> Self {
        let Some(response) = error.raw_response() else {
            return match causes(error).find_map(|cause| cause.downcast_ref::<TransportError>()) {
                Some(TransportError::Unreachable { endpoint, cause }) => {
                    Self::Unreachable { endpoint: endpoint.clone(), cause: cause.clone() }
                }
                Some(TransportError::InvalidResponse(reason)) => Self::invalid_response(operation, reason.as_str()),
                // The request was never sent: the SDK found no endpoint for the settings, or a value is invalid in a header.
                _ => Self::Config(format!("{operation} failed: {}", describe(error))),
            };
        };
        let (status, code) = (response.status().as_u16(), error.code().unwrap_or_default().trim().to_owned());
        if response.status().is_success() && code.is_empty() {
            return Self::invalid_response(operation, format!("the response is invalid: {}", root_cause(error)));
        }
        let mut message = error.message().unwrap_or_default().trim().to_owned();
        if let Some(region) = response.headers().get("x-amz-bucket-region")
            && matches!(status, 301 | 307 | 400)
        {
            let separator = if message.is_empty() { "" } else { "; " };
            message = format!("{message}{separator}the bucket is in region {region}");
        }
        Self::Rejected { operation: operation.to_owned(), status, code, message }
    }
}

impl From<Error> for ConnectorError {
    fn from(error: Error) -> Self {
        let kind = match &error {
            // Only a restarted task can deliver the records again, so the restart policy must see a transient cause.
            Error::UploadLost(cause) => {
                return Self::retries_used_up(error.to_string(), Self::retriable(cause.to_string()));
            }
            Error::Config(_) => ErrorKind::Config,
            Error::InvalidKey(_) => ErrorKind::Data,
            _ if error.is_transient() => ErrorKind::Retriable,
            _ => ErrorKind::Fatal,
        };
        Self::new(kind, error.to_string())
    }
}

/// What the transport returns to the SDK, which passes it on as a source.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransportError {
    #[error("{endpoint} can't be reached: {cause}")]
    Unreachable { endpoint: String, cause: String },
    #[error("{0}")]
    InvalidResponse(String),
    #[error("the request's URL can't be sent unchanged")]
    InvalidUrl,
}

fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}

/// The innermost cause. The outer ones are generic, or repeat the URL.
pub(crate) fn root_cause(error: &(dyn StdError + 'static)) -> String {
    causes(error).last().map(ToString::to_string).unwrap_or_default()
}

/// All causes in one line. The SDK's own formatter appends the raw response, which may hold secrets.
pub(crate) fn describe(error: &(dyn StdError + 'static)) -> String {
    let mut causes: Vec<_> = causes(error).map(ToString::to_string).collect();
    causes.dedup();
    causes.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_that_a_retry_may_clear_are_transient() {
        let transient = |(status, code): (u16, &str)| {
            Error::Rejected { operation: String::new(), status, code: code.to_owned(), message: String::new() }
                .is_transient()
        };
        let passing = [(200, "InternalError"), (400, "KMS.ThrottlingException"), (507, "XMinioStorageFull"), (524, "")];
        assert_eq!(passing.map(transient), [true; 4]);
        let lasting = [(200, "InvalidPart"), (302, ""), (403, "AccessDenied"), (501, "NotImplemented")];
        assert_eq!(lasting.map(transient), [false; 4]);
    }
}
