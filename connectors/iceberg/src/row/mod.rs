//! From a record's values to a table's rows. Everything here is pure.
//!
//! Values are read in place, from a tree or from the cells of a block, and are converted straight into an encoded [`Row`].
//! It has the order of the table's columns, and the forms that `levada_iceberg` writes. A value is converted exactly, or
//! its record is rejected.

pub(crate) mod codec;
mod columns;
mod encoded;
mod filler;
pub(crate) mod following;
pub(crate) mod hazards;
mod key;
mod mapper;
mod project;
pub(crate) mod redefinition;
pub(crate) mod renaming;
pub(crate) mod replacement;
pub(crate) mod replayed;
mod scalar;
pub(crate) mod schema;

pub(crate) use columns::UnknownFields;
pub(crate) use encoded::Row;
pub(crate) use key::{Key, KeyHasher, KeyMap, MoveId};
pub(crate) use mapper::{Effect, Identity, Mapper};
pub(crate) use project::project;
