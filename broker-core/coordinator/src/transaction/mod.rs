//! The coordinator of transactions: which producer has which transactional id, and what its transaction has written to.
//!
//! [`TransactionCoordinator`] answers the requests of producers. A transactional id is a pure state machine ([`machine`]); what it decides is
//! written to `__transaction_state` and applied then, as for groups ([`super::runtime`]). Once the outcome of a transaction is durable, a
//! marker with it goes to every partition that the transaction wrote to ([`markers`]), also after a crash: so its records and offsets become
//! visible together or not at all (invariant 6).

mod coordinator;
mod error;
mod expiry;
#[cfg(test)]
mod handover_tests;
mod inner;
mod loader;
pub mod machine;
mod markers;
mod options;
mod records;
mod transition;

pub use coordinator::{TransactionCoordinator, WeakTransactionCoordinator};
pub use error::TransactionError;
pub use machine::Producer;
pub use machine::{Partitions, Transaction, TransactionState};
pub use markers::{Marker, MarkerWriter};
pub use options::TransactionOptions;

/// The topic that holds the state of all transactional ids. Compacted.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
