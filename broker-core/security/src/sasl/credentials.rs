//! What the nodes of a cluster log in to each other with.

use levada_client::scram::ScramCredential;

/// Knows the nodes' credentials; must not block.
pub trait Credentials: Send + Sync {
    /// The SCRAM-SHA-256 credential of a node's user name ([`crate::NODE_USER`]).
    fn scram(&self, user: &str) -> Option<ScramCredential>;

    /// Another credential that is accepted for that user during a rotation. It has the same salt and iterations.
    fn secondary(&self) -> Option<ScramCredential> {
        None
    }
}
