//! The formats that connectors write. They are converted to and from plain JSON where a topology reads and writes topics, so operators and stores
//! only see [`crate::Json`].

#[cfg(feature = "registry")]
mod avro;
mod change_event;
mod connect_json;
mod decimal;
#[cfg(feature = "registry")]
mod float;
#[cfg(feature = "registry")]
mod protobuf;
#[cfg(feature = "registry")]
mod registry;
#[cfg(feature = "registry")]
mod registry_client;
mod topic_format;

pub use change_event::{ChangeEvent, Operation};
#[cfg(feature = "registry")]
pub use registry::{RegistrySchema, SchemaRegistry};
pub use topic_format::Format;
pub(crate) use topic_format::{FormatError, Formats};
