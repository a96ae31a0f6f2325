//! The roles of REST users, and the access levels of routes.

use std::fmt;

/// Each role includes the permissions of the preceding ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Role {
    /// Read everything except secrets, users and ACLs.
    Read,
    /// Pause, resume, stop and restart connectors, tasks and snapshots; register schemas.
    Operate,
    /// Everything.
    Admin,
}

impl Role {
    /// The name used in files and responses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Operate => "operate",
            Self::Admin => "admin",
        }
    }

    /// Parses the name of a role.
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Read, Self::Operate, Self::Admin].into_iter().find(|role| role.name() == name)
    }
}

/// Who may call a route, from the least to the most restricted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    /// No credentials are required.
    Public,
    Read,
    Operate,
    Admin,
}

impl Access {
    /// The lowest role that has this access; `None` if no authentication is required.
    pub(super) fn role(self) -> Option<Role> {
        match self {
            Self::Public => None,
            Self::Read => Some(Role::Read),
            Self::Operate => Some(Role::Operate),
            Self::Admin => Some(Role::Admin),
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_are_ordered_and_parsed_by_name() {
        assert!(Role::Read < Role::Operate && Role::parse("admin") == Some(Role::Admin));
    }
}
