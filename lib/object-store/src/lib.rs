//! The interface through which the broker reaches an object store, so that tests can simulate one.
//!
//! [`DirectoryStore`] keeps objects in a directory, and [`SimStore`] in memory, with seeded faults. The binary adapts
//! a cloud store (`levada-store`) with a [`BlockingPool`].

mod directory;
mod pool;
mod sim;
mod store;
#[cfg(test)]
mod tests;

pub use directory::{DirectoryStore, directory_identity};
pub use pool::BlockingPool;
pub use sim::{SimStore, StoreFaults};
pub use store::{Listing, ObjectStore, StoreError, StoreFuture};
