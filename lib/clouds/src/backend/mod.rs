//! What the backends for GCS and Azure share.
//!
//! OpenDAL builds the requests and parses the responses. It is used below its `Operator`, which would normalize keys, and
//! with signing turned off, so that it never looks for credentials. Each request passes through a [`Channel`], which
//! authorizes it, reports its progress, and turns a rejection into a typed error. Listings are written by hand, because
//! OpenDAL does not reveal continuation tokens.

mod channel;
mod client;
mod credential;
mod dialect;
mod objects;
mod paging;
mod token_client;
mod wire;

pub(crate) use channel::{Call, Channel};
pub(crate) use client::{Client, base_url, build_service, direct_token_client};
pub(crate) use credential::{Credential, CredentialCache, read_secret_file, variable};
pub(crate) use dialect::{Dialect, Rejection, classify_status};
pub(crate) use objects::check_untagged;
#[cfg(feature = "azure")]
pub(crate) use objects::invalid_key;
pub(crate) use paging::Position;
pub(crate) use token_client::TokenClient;
#[cfg(feature = "gcs")]
pub(crate) use token_client::TokenHttp;
pub(crate) use wire::query;
