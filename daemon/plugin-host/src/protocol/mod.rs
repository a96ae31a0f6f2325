//! What both ends share: frames, requests in both directions, and the encodings of errors and other payloads.

mod error;
pub(crate) mod extension;
mod frame;
mod message;
pub(crate) mod payload;
mod peer;

pub use error::is_host_failure;
pub(crate) use error::{error_from_json, error_to_json, host_failure, panic_error};
pub use frame::MAX_DATA_BYTES;
pub(crate) use frame::{FrameError, MAX_HEAD_BYTES};
pub(crate) use message::{Message, Reply, decode, millis, unknown_method};
pub(crate) use peer::Peer;

/// The protocol's version. It changes only for incompatible changes.
pub(crate) const VERSION: u32 = 1;
/// The object that stands for the host itself.
pub(crate) const HOST: u32 = 0;
