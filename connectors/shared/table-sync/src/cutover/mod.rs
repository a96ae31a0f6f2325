//! What `levada cutover` needs from a source and a target, and its decisions.
//!
//! Each database lists its objects in an [`Inventory`]. [`compare`] finds how the target differs and which sequences to set. The
//! target then stores a [`Retirement`], after which the sink never writes there again.

mod comparison;
mod database;
mod findings;
mod graph;
mod inventory;
mod matching;
mod qualifiers;
mod retirement;
mod script;
mod sequences;
mod sides;
#[cfg(test)]
mod tests;

pub use comparison::compare;
pub use database::{CutoverSource, CutoverTarget};
pub use findings::{Comparison, Finding, SequenceValue};
pub use inventory::{Activity, Inventory, Name, Object, ObjectKind, Position, Sequence, foreign_key_signature};
pub use retirement::Retirement;
