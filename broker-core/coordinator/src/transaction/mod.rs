//! The transaction coordinator. It tracks the producer of each transactional id, and the partitions in its transaction.
//!
//! [`TransactionCoordinator`] handles the producers' requests. A transactional id is a pure state machine
//! ([`machine`]). Its changes are written to `__transaction_state` and then applied, as for groups
//! ([`super::runtime`]). Once the outcome of a transaction is durable, a [`Marker`] is written to every partition of
//! the transaction, also after a crash. Its records and offsets therefore become visible together or not at all
//! (invariant 6).

mod coordinator;
mod error;
mod expiry;
mod inner;
mod loader;
pub mod machine;
mod markers;
mod options;
mod outcomes;
mod records;
#[cfg(test)]
mod tests;

pub use coordinator::{TransactionCoordinator, WeakTransactionCoordinator};
pub use error::TransactionError;
pub use machine::Producer;
pub use machine::{Partitions, Transaction, TransactionState};
pub use markers::{Marker, MarkerWriter, Unmarked};
pub use options::TransactionOptions;
pub use outcomes::{Outcome, Outcomes};

/// The topic that holds the state of all transactional ids. Compacted.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
