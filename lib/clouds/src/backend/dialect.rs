//! What differs between the clouds in every request: credentials, and the form of responses.

use super::{Credential, TokenClient};
use http::{HeaderMap, Method, Response, request::Parts};
use levada_store::{CredentialFault, Error, ErrorKind, Outage, Permission, Result, Watch};
use std::fmt::{self, Debug};

/// One cloud's conventions.
pub(crate) trait Dialect: Debug + Send + Sync {
    /// Obtains the newest credential. It may block.
    fn load_credential(&self, tokens: &TokenClient, watch: &Watch<'_>) -> Result<Credential>;

    /// Adds `credential` to a request that is otherwise complete.
    fn authorize(&self, request: &mut Parts, credential: &Credential) -> Result<()>;

    /// Whether a successful response can be the store's. Any web server may respond with status 200.
    fn is_genuine(&self, headers: &HeaderMap, document: &[u8]) -> bool;

    /// Interprets the rejection of a request that needs `permission`, and was sent with `credential`.
    fn explain(
        &self,
        method: &Method,
        permission: Permission,
        credential: &Credential,
        response: &Response<Vec<u8>>,
    ) -> Rejection;
}

/// The store's response to a request that it rejected.
#[derive(Debug)]
pub(crate) struct Rejection {
    pub kind: ErrorKind,
    pub status: u16,
    /// Such as `ContainerNotFound`; empty if there was none.
    pub code: String,
    pub message: String,
    /// What the user can do, if the message does not say.
    pub remedy: Option<String>,
}

#[derive(Debug, thiserror::Error)]
#[error("{operation} failed: {rejection}")]
struct Rejected {
    operation: String,
    rejection: Rejection,
}

impl Rejection {
    pub(super) fn into_error(self, operation: &str) -> Error {
        let kind = self.kind;
        let error = Error::new(kind, Rejected { operation: operation.to_owned(), rejection: self });
        if kind == ErrorKind::UploadLost { error.into_upload_lost() } else { error }
    }

    /// The HTTP status, if `error` is a rejection.
    pub(crate) fn status_of(error: &Error) -> Option<u16> {
        error.cause_as::<Rejected>().map(|rejected| rejected.rejection.status)
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let status = self.status;
        match (self.code.as_str(), self.message.as_str()) {
            ("", "") => write!(f, "the store responded with status {status}")?,
            (text, "") | ("", text) => write!(f, "{text} (status {status})")?,
            (code, message) => write!(f, "{code}: {message} (status {status})")?,
        }
        self.remedy.as_ref().map_or(Ok(()), |remedy| write!(f, "; {remedy}"))
    }
}

/// What a status means if the cloud's code adds nothing. `is_explained` says that the response has the store's form.
pub(crate) fn classify_status(status: u16, permission: Permission, is_explained: bool) -> ErrorKind {
    match status {
        408 | 429 | 500 | 502..=504 | 506.. => ErrorKind::Transient(Outage::Store),
        401 => ErrorKind::Unauthenticated(CredentialFault::Unstated),
        404 => ErrorKind::NoResource,
        412 if permission == Permission::Read => ErrorKind::Changed,
        412 => ErrorKind::Exists,
        _ if !is_explained => ErrorKind::Unexplained,
        403 => ErrorKind::Forbidden,
        501 => ErrorKind::Unsupported,
        _ => ErrorKind::Rejected,
    }
}
