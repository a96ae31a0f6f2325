//! The backend for Google Cloud Storage, over its JSON API.

mod bucket;
mod credentials;
mod dialect;
mod listing;
mod store;
mod upload;

pub(crate) use credentials::load_scoped;
pub(crate) use store::GcsStore;
