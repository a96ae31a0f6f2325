//! The identity of a request's sender.

use std::net::IpAddr;
use std::sync::Arc;

/// The name of callers inside this process.
const PROCESS_USER: &str = "levada";

/// The name of callers on listeners without authentication.
const ANONYMOUS: &str = "ANONYMOUS";

/// The user name with which the nodes of a cluster authenticate to each other.
pub const NODE_USER: &str = "levada-node";

/// Type and name of the caller, printed as `User:alice`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Principal {
    /// `User` for everything so far.
    pub kind: Arc<str>,
    /// The name.
    pub name: Arc<str>,
    /// The caller's address, for ACLs with a host. `None` for in-process callers.
    pub host: Option<IpAddr>,
}

impl Principal {
    /// A user.
    pub fn user(name: &str) -> Self {
        Self { kind: "User".into(), name: name.into(), host: None }
    }

    /// Callers on listeners without authentication.
    pub fn anonymous() -> Self {
        Self::user(ANONYMOUS)
    }

    /// Whether the caller is unauthenticated.
    #[inline]
    pub fn is_anonymous(&self) -> bool {
        *self.kind == *"User" && *self.name == *ANONYMOUS
    }

    /// Callers inside this process.
    pub fn levada() -> Self {
        Self::user(PROCESS_USER)
    }

    /// Other nodes of the cluster.
    pub fn node() -> Self {
        Self::user(NODE_USER)
    }

    /// Sets the caller's address.
    #[must_use]
    pub fn at_host(self, host: IpAddr) -> Self {
        Self { host: Some(host), ..self }
    }

    /// Whether a string such as `User:alice` names this caller.
    pub(crate) fn is_named(&self, text: &str) -> bool {
        let name = text.strip_prefix(&*self.kind).and_then(|rest| rest.strip_prefix(':'));
        name == Some(&*self.name)
    }

    /// Whether this is a node of the cluster or an in-process caller. No user can authenticate with such a name
    /// ([`is_reserved`]).
    #[inline]
    pub fn is_node(&self) -> bool {
        *self.kind == *"User" && is_reserved(&self.name)
    }
}

/// Whether a name is reserved for Levada. No user may be created with it or authenticate with it.
pub fn is_reserved(name: &str) -> bool {
    name == PROCESS_USER || name == NODE_USER
}

impl std::fmt::Display for Principal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}
