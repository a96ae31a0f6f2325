//! The credentials with which the nodes of a cluster authenticate to each other.

use levada_client::scram::ScramCredential;

/// Provides the nodes' credentials. Must not block.
pub trait Credentials: Send + Sync {
    /// The SCRAM-SHA-256 credential of a node's user name ([`crate::NODE_USER`]).
    fn scram(&self, user: &str) -> Option<ScramCredential>;

    /// Another credential that is accepted for that user during a rotation. It has the same salt and iterations.
    fn secondary(&self) -> Option<ScramCredential> {
        None
    }
}
