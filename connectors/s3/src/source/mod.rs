//! The source: objects into topics.
//!
//! A task lists the bucket, keeps the oldest objects that are not done ([`discovery`]), and reads them one after the other
//! ([`reading`]). Objects belong to lanes ([`lane`]): a topic partition when a sink's objects are restored, else one of a fixed
//! number. A lane is a source partition; its offset says which objects are done and how far the current one is read, and
//! stays small whatever the bucket holds.

mod bucket;
mod connector;
mod discovery;
mod health;
mod lane;
mod reading;
mod selection;
mod task;

pub(crate) use connector::S3Source;
pub(crate) use selection::Selection;
