//! PostgreSQL as the source and as the target of `levada cutover`.

mod inventory;
mod source;
mod target;

pub(crate) use source::Source;
pub(crate) use target::Target;
