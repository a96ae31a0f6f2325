//! Authentication and authorization of the REST API: users with passwords or tokens, and their roles.
//!
//! Without `rest.users.file` or Connect's basic authentication extension, all requests are allowed, as in Connect. The
//! route table declares the role that each route needs. A connector's events record who changed it.

pub(crate) mod audit;
mod redaction;
mod role;
pub(crate) mod salts;
mod users;

pub use redaction::holds_password;
pub(crate) use redaction::{
    checked, redact_findings, redact_urls, reveal, secret_keys, shown, shown_task, without_secrets,
};
pub(crate) use role::Access;
pub use role::Role;
pub(crate) use users::Caller;
pub use users::{RestUsers, Secret, UsersFile, UsersFileError, check_users_file, is_name, line_of, with_line};

use super::{RestState, error::RestError};
use axum::{
    extract::Request,
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};

/// The message of Connect's basic authentication extension.
const UNAUTHORIZED: &str = "User cannot access the resource.";

/// A request extension with the client's address.
#[derive(Clone, Copy, Debug)]
pub(super) struct Peer(pub std::net::SocketAddr);

/// A request extension with the result of checking its credentials. The server checks them before it reads the body.
#[derive(Clone, Debug)]
pub(crate) struct Authentication(Option<Caller>);

impl Authentication {
    pub(crate) async fn of(users: &RestUsers, headers: &HeaderMap) -> Self {
        match headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()) {
            Some(credentials) => Self(users.find(credentials).await),
            None => Self(None),
        }
    }

    pub(crate) fn succeeded(&self) -> bool {
        self.0.is_some()
    }
}

/// The request's user if it has the role `needed`, or else the response that rejects the request.
pub(crate) async fn authorize(users: &RestUsers, needed: Role, request: &mut Request) -> Result<Caller, Response> {
    let checked = request.extensions_mut().remove::<Authentication>();
    let credentials = request.headers().get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let user = match checked {
        Some(Authentication(user)) => user,
        None => users.find(credentials.unwrap_or_default()).await,
    };
    let Some(user) = user else {
        if let Some(credentials) = credentials {
            let (user, peer) = (users::name_in(credentials), request.extensions().get::<Peer>().map(|peer| peer.0));
            tracing::warn!(user, peer = ?peer, "REST authentication failed: unknown user, or wrong password or token");
        }
        let mut response = RestError::new(StatusCode::UNAUTHORIZED, UNAUTHORIZED).into_response();
        response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"levada\""));
        return Err(response);
    };
    if user.role < needed {
        let text = format!("User {} has the role {}; this needs {needed}.", user.name, user.role);
        return Err(RestError::forbidden(text).into_response());
    }
    Ok(user)
}

/// Calls `respond` if the request's user has `access`, and records a successful change in the log and in the events of
/// `connector`.
pub(crate) async fn guard<F: Future<Output = Response>>(
    rest: &RestState,
    access: Access,
    is_change: bool,
    connector: Option<&str>,
    mut request: Request,
    respond: impl FnOnce(Request) -> F,
) -> Response {
    let (Some(users), Some(needed)) = (&rest.users, access.role()) else { return respond(request).await };
    let user = match authorize(users, needed, &mut request).await {
        Ok(user) => user,
        Err(rejection) => return rejection,
    };
    let change = is_change.then(|| audit::Change::new(&request, &user));
    request.extensions_mut().insert(user.role);
    request.extensions_mut().insert(user);

    let response = respond(request).await;
    if let Some(change) = change {
        change.record(rest, connector, &response);
    }
    response
}
