//! The store backends for Google Cloud Storage and Azure Blob Storage.
