//! Optional calls outside the record path, which cross the plugin interfaces as named messages.
//!
//! The C interface and the process protocol have one call for these in each direction, and pass its bytes on unread. So
//! a further optional call changes neither: declare it with [`declare_extensions!`](crate::declare_extensions), and
//! serve it in the `extension` method of a connector, task or context.
//!
//! Connectors in Rust need nothing from this module for the calls in [`calls`]. They implement the trait methods, to
//! which [`crate::abi::serve`] dispatches. The defaults of those methods make the call, so that a proxy has to forward
//! only `extension`.

pub mod calls;
mod message;
mod remote_check;
pub(crate) mod rows;
pub mod verify;

pub use message::{Extension, MAX_MESSAGE_BYTES, Response, check_size, respond, respond_with_data};
pub use remote_check::{open_source_check, open_target_check};
