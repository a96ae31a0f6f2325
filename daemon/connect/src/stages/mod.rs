//! Transforms, predicates and converters of libraries and jars, in the runtime.
//!
//! Validation, previews and task launches find their classes through one lookup, in which built-in classes win. A task that has
//! such a stage moves each batch through one stage at a time, so that a stage costs one round trip for the batch. Other tasks keep
//! their per-record path.

mod batch;
mod lookup;

pub(crate) use batch::{Fate, Halt, RecordFailure, StagedBatch};
pub(crate) use lookup::{PluginStages, converter_kind, with_password_keys};
pub use lookup::{is_built_in, password_keys};
