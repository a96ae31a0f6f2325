//! Stages: transforms, predicates, converters and header converters that live in a library or a jar.
//!
//! Every stage has the same call: a record batch goes in, and an [`Outcome`] for each record comes back. A [`RawStage`] makes
//! that call on bytes, in this process or in a child. A [`Stage`] adds the encoding, and is what the runtime uses.

mod class;
mod instance;
mod outcome;

pub use class::{OpenStage, RawStage, StageClass, StageInfo, StageKind, StageRequest};
pub use instance::Stage;
pub use outcome::{BatchRecord, Outcome, read_outcomes, write_outcomes};
