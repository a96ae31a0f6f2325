//! The two families of servers.

/// The family of a server. The two differ in their GTIDs, some events and some types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flavor {
    MySql,
    MariaDb,
}
