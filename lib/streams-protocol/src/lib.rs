//! What a stream application and the worker write to each other (ADR 34).
//!
//! Both use JSON entries in the application's compacted metadata topic. These are stored formats.

mod entries;

pub use entries::*;
