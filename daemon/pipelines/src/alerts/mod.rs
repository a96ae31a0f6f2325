//! Sends each problem that `levada why` lists to a webhook, once, and once more when it has ended.
//!
//! A source's password is rejected:
//!
//! 1. The worker that owns the source shares its health, and `group` chooses the one worker that sends.
//! 2. That worker explains all healths as `levada why` does, and `sightings` turns each problem into a *sighting*: what
//!    it concerns, how urgent it is, and a *notice* with the words that may leave the node.
//! 3. The `ledger` watches the sighting for the delay, and then opens an *alert*, which is stored in the status topic.
//! 4. `formats` renders the alert's *message*, and `receiver` posts it until it is accepted.
//! 5. Once no sighting has concerned the alert for a while, the ledger resolves it.
//!
//! `service` runs these steps, in a task of its own that no record waits for. The others but `receiver` are pure.

mod formats;
mod group;
mod ledger;
mod notice;
mod receiver;
mod service;
mod settings;
mod sightings;
#[cfg(test)]
mod tests;

pub use service::{Alerts, Node};
pub use settings::{AlertSettings, Format, UrlError};
pub use sightings::{ClusterProblem, ClusterRole};
