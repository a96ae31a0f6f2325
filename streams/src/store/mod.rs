//! State stores: ordered bytes behind a trait, and the kinds of store that are built on them.
//!
//! - [`ByteStore`] holds the bytes: [`MemoryStore`] or [`DiskStore`].
//! - `Rows` adds the changelog, `StoreClock` the time by which rows expire, and `Segments` the expiry of windows and sessions.
//! - Each kind of store (key-value, versioned, window, session, unmatched join records, buffer) is a component that owns its rows.
//! - [`StateStore`] holds one such component, and restores, flushes and commits it.

mod buffer;
mod bytes_store;
mod clock;
mod disk;
mod key_value;
mod memory;
pub(crate) mod read_notes;
mod rows;
mod segments;
mod session;
mod spec;
mod state;
mod unmatched;
mod versioned;
mod window;

pub use bytes_store::{ByteStore, Order, StoreError, Value};
pub(crate) use disk::SyncPoint;
pub use disk::{DiskStore, DiskStores};
pub use memory::MemoryStore;

pub(crate) use buffer::{Held, Prior, Update};
pub(crate) use rows::prefix_end;
pub(crate) use spec::{StoreKind, StoreSpec};
pub(crate) use state::StateStore;
pub(crate) use unmatched::{JoinSide, Unmatched};
pub(crate) use versioned::Written;
