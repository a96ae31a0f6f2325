//! Who makes a request.

use std::net::IpAddr;
use std::sync::Arc;

/// The name of callers inside this process.
const PROCESS_USER: &str = "levada";

/// The name of callers on listeners without authentication.
const ANONYMOUS: &str = "ANONYMOUS";

/// The user name with which the nodes of a cluster log in to each other.
pub const NODE_USER: &str = "levada-node";

/// Type and name of the caller, printed as `User:alice`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Principal {
    /// `User` for everything so far.
    pub kind: Arc<str>,
    /// The name.
    pub name: Arc<str>,
    /// Where the caller is, for permissions that depend on it; `None` inside this process.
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

    /// Whether nobody has logged in.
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

    /// The same caller, seen to come from an address.
    #[must_use]
    pub fn at_host(self, host: IpAddr) -> Self {
        Self { host: Some(host), ..self }
    }

    /// Whether a text such as `User:alice` names this caller.
    pub fn is_named(&self, text: &str) -> bool {
        let name = text.strip_prefix(&*self.kind).and_then(|rest| rest.strip_prefix(':'));
        name == Some(&*self.name)
    }

    /// Whether this is a node of the cluster, or a caller inside this process. No login of a user can get such a name
    /// ([`is_reserved`]).
    pub fn is_node(&self) -> bool {
        *self.kind == *"User" && is_reserved(&self.name)
    }
}

/// Whether a name is Levada's own: no user may log in with it or be made with it.
pub fn is_reserved(name: &str) -> bool {
    name == PROCESS_USER || name == NODE_USER
}

impl std::fmt::Display for Principal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}
