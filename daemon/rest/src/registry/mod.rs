//! The schema registry's REST API, with Confluent's paths, bodies and error codes. It is served under `/registry`, and
//! at the root of its own listener if `schema.registry.listen` is set.

mod query;
mod response;
pub(crate) mod schemas;
pub(crate) mod settings;
pub(crate) mod subjects;

use axum::{
    http::StatusCode,
    response::{IntoResponse, Response},
};

/// The response to an unknown path on the registry's own listener.
pub(crate) fn not_found() -> Response {
    response::Failure::http(StatusCode::NOT_FOUND).into_response()
}
