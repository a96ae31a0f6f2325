//! Finds the session that streams from a replication slot. A slot has at most one.

use super::optional;
use crate::{
    error::Result,
    net::{LEVADA, Sql, application, literal},
};
use std::fmt;

/// The session that reads a slot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Holder {
    /// Its backend's process id.
    pub pid: String,
    /// Its `application_name`, which may be empty.
    pub application: String,
    /// Its role, if this user may see it.
    pub role: String,
    /// Its client address, if this user may see it.
    pub address: String,
    /// Whether the slot belongs to this database. All databases of a server share the names of slots.
    pub is_in_this_database: bool,
}

impl Holder {
    /// The session that currently reads `slot`.
    pub(crate) async fn of(sql: &Sql, slot: &str) -> Result<Option<Self>> {
        let query = format!(
            "SELECT s.active_pid, a.application_name, a.usename, host(a.client_addr), s.database = current_database() \
             FROM pg_replication_slots s \
             LEFT JOIN pg_stat_activity a ON a.pid = s.active_pid WHERE s.active AND s.slot_name = {}",
            literal(slot)
        );
        let row = sql.row("the slot's reader can't be looked up", &query).await?;
        Ok(row.map(|row| {
            let field = |index| optional(&row, index).unwrap_or_default().to_owned();
            Self {
                pid: field(0),
                application: field(1),
                role: field(2),
                address: field(3),
                is_in_this_database: field(4) == "t",
            }
        }))
    }

    /// Whether it may be an earlier session of this connector, whose end the server has not noticed yet. Older versions
    /// of Levada did not put the connector's name into their sessions.
    pub(crate) fn may_be(&self, connector: &str) -> bool {
        self.application == application(connector) || self.application == LEVADA
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.application.strip_prefix("levada: ") {
            Some(connector) => write!(f, "connector {connector}")?,
            None if self.application.is_empty() => f.write_str("another program")?,
            None => write!(f, "application \"{}\"", self.application)?,
        }
        write!(f, " (process {}", self.pid)?;
        for (word, text) in [("role", &self.role), ("from", &self.address)] {
            if !text.is_empty() {
                write!(f, ", {word} {text}")?;
            }
        }
        f.write_str(")")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_the_holder_by_its_name() {
        let of = |application: &str| Holder {
            pid: "5".to_owned(),
            application: application.to_owned(),
            role: "u".to_owned(),
            ..Holder::default()
        };
        let own = of(&application("orders é"));
        assert!(own.may_be("orders é") && !own.may_be("other") && of(LEVADA).may_be("other"));
        assert_eq!(own.to_string(), "connector orders ?? (process 5, role u)");
        assert_eq!(of("Debezium Streaming").to_string(), "application \"Debezium Streaming\" (process 5, role u)");
        assert!(!of("Debezium Streaming").may_be("orders"));
        assert_eq!(application(&"x".repeat(100)).len(), 63);
    }
}
