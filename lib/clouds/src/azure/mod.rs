//! The backend for Azure Blob Storage. It also serves Data Lake Storage, through the Blob API.

mod container;
mod credentials;
mod dialect;
mod listing;
mod store;
mod upload;

pub(crate) use credentials::{has_ambient_key, load_identity};
pub(crate) use store::AzureStore;
