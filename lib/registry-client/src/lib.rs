//! The client of a schema registry with Confluent's REST API, shared by the converters and `levada-streams`.
//!
//! It builds each [`Request`], decodes each [`Response`], and follows schema references with [`resolve_references`]. The caller
//! sends the bytes and decides when to retry: a converter has key stores and several servers, and its task retries, while a stream
//! thread blocks. This crate therefore has no HTTP stack, whose features would reach the programs that use `levada-streams`.

mod references;
mod request;
mod response;

pub use references::{MAX_REFERENCES, ResolveError, resolve_references};
pub use request::{MEDIA_TYPE, Request, Route};
pub use response::{MAX_RESPONSE_BYTES, Response};
