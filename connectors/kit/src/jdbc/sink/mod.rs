//! The sink, without a database: its keys in three dialects, and what a record means for a table.
//!
//! [`event`] says what a record asks for, [`naming`] which table it goes to, [`field_selection`] and [`columns`] which columns it
//! fills, and [`encode`] writes values as text. A [`SinkDriver`] adds types, SQL and errors.

pub mod claims;
pub mod columns;
mod config;
mod connector;
mod dialect;
pub mod encode;
pub mod event;
pub mod field_selection;
pub mod naming;
pub mod native;
pub mod preview;
pub mod typing;

pub use config::{FieldFilter, InsertMode, PkMode, Settings};
pub(super) use connector::JdbcSink;
pub use connector::SinkDriver;
pub use dialect::{Dialect, KeyNames};
