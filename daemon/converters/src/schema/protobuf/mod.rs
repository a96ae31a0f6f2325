//! `io.confluent.connect.protobuf.ProtobufConverter`.
//!
//! [`generate`] makes the `.proto` text of a Connect schema. [`plan`] goes the other way, and [`read`] and [`mod@write`] follow
//! its result. `prost-reflect` encodes and decodes the bytes, except where the fast path in [`direct`] applies.

mod direct;
mod format;
mod generate;
mod indexes;
mod json;
mod logical;
mod mapping;
mod plan;
mod read;
mod write;

pub(crate) use format::ProtobufFormat;
