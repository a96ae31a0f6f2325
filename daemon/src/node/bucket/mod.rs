//! The bucket of tiered storage and checkpoints, on any cloud.

mod adapter;
mod azure;
mod gcs;
mod listing;
mod open;
mod s3;
mod values;

pub(super) use open::open;
