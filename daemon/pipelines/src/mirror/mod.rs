//! Mirrors: pipelines of a CDC source and a sink with `preset=mirror`, which are created together (ADR 17).
//!
//! A mirror is the connectors `NAME-source` and `NAME-sink`. `definition` turns a request into their configurations, without I/O.
//! `checks` examines the databases, and `creation` creates the connectors. Everything else is shared with other pipelines.

mod checks;
mod creation;
mod cutover;
mod definition;
mod operations;
#[cfg(test)]
mod tests;

pub use definition::Definition;
pub use operations::{
    create, cut_over, edit, get, list, migrations, pause, plan_cutover, remove, resume, settings, source,
};
