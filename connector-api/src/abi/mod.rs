//! The plugin interface: how a connector in a library of its own, in Rust or in C, is called.
//!
//! - [`layout`]: the structs of the boundary, from which `connector.h` is printed ([`header`]).
//! - [`batch`]: records as bytes; [`json`]: everything else that has structure.
//! - [`stage`]: transforms, predicates and converters outside of the daemon.
//! - [`serve`]: the receiving end of [extension calls](crate::extension), in the C interface and the process protocol.
//! - [`plugin`]: the library's side, which [`crate::export_connectors!`] uses.
//! - [`host`]: the daemon's side. It implements this crate's traits for libraries, so the runtime need not know where a
//!   connector lives.
//!
//! Invariants: nothing unwinds across the boundary; memory is freed by its allocator, through `release`; all input is
//! bounds-checked before use (invariant 9); libraries are never unloaded. No check can detect invalid pointers, so
//! libraries run in the daemon only if the operator trusts them.

#![deny(clippy::unwrap_used, clippy::indexing_slicing)]

pub mod batch;
pub mod describe;
mod diagnostics;
mod extension_call;
pub mod forward;
mod guard;
pub mod header;
pub mod host;
pub mod json;
pub mod layout;
mod log;
mod memory;
pub mod plugin;
pub mod serve;
mod sized;
pub mod stage;
mod status;

pub use memory::OwnedBuffer;
