//! Why a request failed, in terms that hold for every backend.

use levada_connector_api::{ConnectorError, ErrorKind as ConnectorErrorKind, Rejection};
use std::{error::Error as StdError, fmt};

/// Result of a request.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// What a caller can conclude from an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// A conditional write found an object. An earlier attempt of the same request may have written it.
    Exists,
    /// The store says that the object does not exist.
    NotFound,
    /// The bucket does not exist.
    NoBucket,
    /// Something does not exist, but the response does not say that it is the object. It may come from a proxy.
    NoResource,
    /// The object is no longer the version that is being read.
    Changed,
    /// The credentials lack a permission.
    Denied(Permission),
    /// The store does not accept the credentials.
    Unauthenticated(CredentialFault),
    /// The store forbids access for another reason, such as a suspended account.
    Forbidden,
    /// A retention policy or a hold forbids replacing or deleting the object.
    Immutable,
    /// The object is in an archive storage class, and must be restored before it can be read.
    Archived,
    /// The store lacks a feature that the request uses.
    Unsupported,
    /// The bucket is in another region than the configured one.
    WrongRegion,
    /// The store rejects the request for a reason that only the message gives.
    Rejected,
    /// The request is rejected without a reason, as by a proxy.
    Unexplained,
    /// The store has dropped an upload, or will never complete it.
    UploadLost,
    /// The same request may succeed later.
    Transient(Outage),
    /// The key would address another object.
    InvalidKey,
    /// No source has credentials. The message names the keys of the backend's connectors.
    MissingCredentials,
    /// A source of credentials has failed.
    CredentialProvider,
    /// The configuration can't be used.
    Config,
}

/// The permission that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// To read an object or its metadata.
    Read,
    /// To write an object, whole or in parts.
    Write,
    /// To list objects.
    List,
    /// To delete an object.
    Delete,
    /// To replace an object's tags.
    Tag,
    /// To list open uploads.
    ListUploads,
    /// To abort an upload.
    AbortUpload,
}

/// What is wrong with the credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialFault {
    /// The store does not know the key.
    UnknownKey,
    /// The secret does not belong to the key.
    WrongSecret,
    /// Temporary credentials have expired.
    Expired,
    /// The store does not say.
    Unstated,
}

/// The cause of a transient error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// No complete response arrived.
    Unreachable,
    /// The response is not one that an object store gives.
    InvalidResponse,
    /// The store is overloaded, or has failed.
    Store,
    /// This machine's clock differs too much from the store's.
    ClockSkew,
    /// The service that issues credentials is unavailable.
    CredentialProvider,
}

/// Why a request failed. Its message is that of its cause, and has no secret (invariant 12).
#[derive(Debug)]
pub struct Error {
    kind: ErrorKind,
    cause: Box<dyn StdError + Send + Sync>,
    suspects_credentials: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("{0}; the object must be uploaded again")]
struct UploadLost(#[source] Error);

impl Error {
    /// An error with a message, or with a backend's own error as its cause.
    pub fn new(kind: ErrorKind, cause: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        let suspects_credentials =
            matches!(kind, ErrorKind::Unauthenticated(_) | ErrorKind::Transient(Outage::ClockSkew));
        Self { kind, cause: cause.into(), suspects_credentials }
    }

    /// The configuration can't be used. `message` names the key and the fix.
    pub fn config(message: String) -> Self {
        Self::new(ErrorKind::Config, message)
    }

    /// No complete response arrived from `peer`.
    pub fn unreachable(peer: &str, cause: &str) -> Self {
        Self::new(ErrorKind::Transient(Outage::Unreachable), format!("{peer} can't be reached: {cause}"))
    }

    /// The response to `operation` is not one that an object store gives.
    pub fn invalid_response(operation: &str, reason: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Transient(Outage::InvalidResponse), format!("{operation} failed: {reason}"))
    }

    /// A source of credentials has failed.
    pub fn credential_provider(message: String, is_transient: bool) -> Self {
        let kind =
            if is_transient { ErrorKind::Transient(Outage::CredentialProvider) } else { ErrorKind::CredentialProvider };
        Self::new(kind, message)
    }

    /// This error has ended an upload, although a new upload may succeed.
    pub fn into_upload_lost(self) -> Self {
        Self::new(ErrorKind::UploadLost, UploadLost(self))
    }

    /// This error as that of a write. A store may check its retention policy before the condition `only_new`.
    pub fn of_write(self, only_new: bool) -> Self {
        if only_new && self.kind == ErrorKind::Immutable { Self { kind: ErrorKind::Exists, ..self } } else { self }
    }

    /// Marks an error that outdated credentials may have caused, although the response does not say so.
    pub fn suspecting_credentials(self) -> Self {
        Self { suspects_credentials: true, ..self }
    }

    /// What the caller can conclude.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The cause, if it has this type. A backend keeps the details of a response in a private type.
    pub fn cause_as<T: StdError + 'static>(&self) -> Option<&T> {
        self.cause.downcast_ref()
    }

    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        matches!(self.kind, ErrorKind::Transient(_))
    }

    /// Whether nothing was found under the key. Only [`ErrorKind::NotFound`] proves that the object is missing.
    pub fn found_nothing(&self) -> bool {
        matches!(self.kind, ErrorKind::NotFound | ErrorKind::NoBucket | ErrorKind::NoResource)
    }

    /// Whether the store has received the request, and will reject it again.
    pub fn is_rejection(&self) -> bool {
        !matches!(
            self.kind,
            ErrorKind::UploadLost
                | ErrorKind::Transient(_)
                | ErrorKind::InvalidKey
                | ErrorKind::MissingCredentials
                | ErrorKind::CredentialProvider
                | ErrorKind::Config
        )
    }

    /// Whether a new signature with reloaded credentials may help.
    pub(crate) fn suspects_credentials(&self) -> bool {
        self.suspects_credentials
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.cause, f)
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.cause.source()
    }
}

impl From<Error> for ConnectorError {
    fn from(error: Error) -> Self {
        // Only a restarted task can deliver the records again, so the restart policy must see a transient cause.
        if let Some(UploadLost(cause)) = error.cause_as::<UploadLost>() {
            return Self::retries_used_up(error.to_string(), Self::retriable(cause.to_string()));
        }

        let kind = match error.kind {
            ErrorKind::Config => ConnectorErrorKind::Config,
            ErrorKind::InvalidKey => ConnectorErrorKind::Data,
            ErrorKind::Transient(_) => ConnectorErrorKind::Retriable,
            _ => ConnectorErrorKind::Fatal,
        };

        // A store locks no account, so its credentials can be tried again too.
        let is_rejected = matches!(
            error.kind,
            ErrorKind::Denied(_) | ErrorKind::Forbidden | ErrorKind::Immutable | ErrorKind::Unauthenticated(_)
        );
        Self::new(kind, error.to_string()).with_rejection(is_rejected.then_some(Rejection::Access))
    }
}
