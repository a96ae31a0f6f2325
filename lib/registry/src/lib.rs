//! A schema registry without I/O.
//!
//! - [`State`] is a replay of the records that Confluent's registry keeps in the topic `_schemas`.
//! - Decisions are pure: [`State`] and a request in; an answer and the records that make it true out, as a [`Change`]. Whoever
//!   owns the topic appends them and replays them with [`State::apply`].
//! - A [`Proposal`] orders the changes of several nodes.
//! - [`Parsed`] is a schema that was read; it knows its canonical text and whether it reads the data of another one.
//!
//! The daemon owns the topic, answers the REST interface and gives its converters the same state.

pub mod avro;
mod compatible;
mod content;
mod error;
mod hash;
mod json;
mod parsed;
mod proposal;
mod protobuf;
mod record;
mod register;
mod remove;
mod settings;
mod state;
mod subject;
#[cfg(test)]
mod tests;

pub(crate) use compatible::{Level, Problem};
pub use content::{Content, Reference, SchemaType};
pub use error::{RegistryError, SchemaError};
pub use json::{JsonNode, JsonSchema, JsonValidator, Violation};
pub(crate) use parsed::Parsed;
pub use proposal::Proposal;
pub use protobuf::{ProtobufSchema, declared_fields, declared_oneof};
pub use record::Record;
pub use register::Registration;
pub(crate) use settings::{Mode, Settings};
pub use state::{Change, SchemaVersion, State, Which};
pub use subject::Subject;

/// Result of this crate.
pub type Result<T, E = RegistryError> = std::result::Result<T, E>;
