//! The two families of servers, and their versions.

/// The family of a server. The two differ in their GTIDs, some events and some types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flavor {
    MySql,
    MariaDb,
}

/// The server's product and version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerVersion {
    pub flavor: Flavor,
    pub number: (u32, u32, u32),
    pub text: String,
}

impl ServerVersion {
    pub(crate) fn parse(text: &str) -> Self {
        let mut parts = text.split(|c: char| !c.is_ascii_digit()).map(|part| part.parse().unwrap_or(0));
        let mut next = || parts.next().unwrap_or(0);
        let flavor = if text.to_ascii_lowercase().contains("mariadb") { Flavor::MariaDb } else { Flavor::MySql };
        Self { flavor, number: (next(), next(), next()), text: text.to_owned() }
    }
}
