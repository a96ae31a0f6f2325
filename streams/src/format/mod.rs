//! The formats that connectors write. They are converted to and from plain JSON where a topology reads and writes topics, so operators and stores
//! only see [`crate::Json`].

#[cfg(feature = "registry")]
mod avro;
mod change_event;
mod change_writer;
mod columns;
mod connect_json;
mod decimal;
mod fixed_decimal;
#[cfg(feature = "registry")]
mod float;
#[cfg(feature = "registry")]
mod protobuf;
mod refill;
#[cfg(feature = "registry")]
mod registry;
#[cfg(feature = "registry")]
mod registry_client;
mod schema;
mod timestamp;
mod topic_format;
mod trace;
mod unavailable;

pub(crate) use change_event::Content;
pub use change_event::{ChangeEvent, Operation};
pub(crate) use change_writer::{ChangeTable, ChangeWriter};
pub(crate) use columns::{Columns, Outline};
pub use fixed_decimal::Decimal;
pub(crate) use refill::{RefillMark, is_marker};
#[cfg(feature = "registry")]
pub use registry::{RegistrySchema, SchemaRegistry};
pub use timestamp::Timestamp;
pub use topic_format::Format;
pub(crate) use topic_format::{FormatError, Formats};
pub(crate) use trace::SchemaError;
pub(crate) use unavailable::check_available;
