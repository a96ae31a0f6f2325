//! Decides whether a server can be captured, and whether it still has a stored position.

use crate::{
    binlog::GtidSet,
    config::SourceConfig,
    error::{Error, Result},
    flavor::Flavor,
    net::DumpStart,
    position::{LogPosition, Position},
    table::Scope,
};
use levada_connector_api::{Diagnostic, DiagnosticKind, Remedy, Str};
use std::collections::BTreeMap;

/// The settings that the stream needs, and their values.
const REQUIRED: [(&str, &str); 3] =
    [("binlog_format", "ROW"), ("binlog_row_image", "FULL"), ("binlog_row_metadata", "FULL")];

/// What a server says about itself.
#[derive(Clone, Debug)]
pub(crate) struct ServerFacts {
    pub flavor: Flavor,
    /// MySQL's `server_uuid`, or MariaDB's `server_id`.
    pub identity: Str,
    /// Global variables, by name.
    pub variables: BTreeMap<String, String>,
    /// The end of each binlog file, oldest first.
    pub files: Vec<LogPosition>,
    /// The transactions that it has logged. `None` if it gives them no GTIDs.
    pub executed: Option<GtidSet>,
    /// Those of them that MySQL's binlog no longer has.
    pub purged: Option<GtidSet>,
    /// The databases in `binlog_do_db` and in `binlog_ignore_db`.
    pub logged_databases: Vec<String>,
    pub ignored_databases: Vec<String>,
    pub databases: Vec<String>,
    /// Whether it replicates from another server.
    pub is_replica: bool,
    /// How far its clock is ahead of the worker's, or 0.
    pub ahead_micros: i64,
}

/// How the stream continues from a stored position.
#[derive(Debug)]
pub(crate) enum Resume {
    At(DumpStart),
    /// Changes are missing, for this reason.
    Gap(String),
}

impl ServerFacts {
    pub(crate) fn variable(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }

    /// Why the binlog would lack changes or what is needed to decode them, each with its fix.
    pub(crate) fn faults(&self, scope: &Scope) -> Vec<Diagnostic> {
        let fault = |text: &str| Diagnostic::stalled(text).with_kind(DiagnosticKind::SERVER_SETUP);
        if self.variable("log_bin") != "ON" {
            return vec![fault(
                "the server writes no binlog; as administrator, set log_bin in its configuration, and restart it",
            )];
        }
        let (instruction, verb) = match self.flavor {
            Flavor::MySql => ("run as administrator", "SET PERSIST"),
            Flavor::MariaDb => ("add it to the server's configuration, and run as administrator", "SET GLOBAL"),
        };
        let mut faults = Vec::new();
        for (name, value) in REQUIRED.into_iter().filter(|(name, value)| self.variable(name) != *value) {
            let text = format!("the server has {name}={}, but the connector needs {value}", self.variable(name));
            faults.push(fault(&text).with_remedy(Remedy::sql(instruction, format!("{verb} {name} = '{value}'"))));
        }
        if self.is_replica
            && [self.variable("log_slave_updates"), self.variable("log_replica_updates")].contains(&"OFF")
        {
            faults.push(fault("the server is a replica whose binlog omits the replicated changes; as administrator, enable log_slave_updates"));
        }
        let is_logged = |database: &String| match self.logged_databases.as_slice() {
            [] => !self.ignored_databases.contains(database),
            logged => logged.contains(database),
        };
        for database in self.databases.iter().filter(|database| scope.has_database(database) && !is_logged(database)) {
            faults.push(fault(&format!( "binlog_do_db or binlog_ignore_db keeps database {database} out of the binlog; change that as administrator, \
                 or leave it out of database.include.list")));
        }
        faults
    }

    /// Whether it accepts writes and replicates from no other server, so that missing transactions will not arrive.
    fn is_primary(&self) -> bool {
        !self.is_replica && self.variable("read_only") == "OFF"
    }

    /// Whether this server has written a position, and has since purged its file.
    pub(super) fn has_purged(&self, position: &Position) -> bool {
        let is_later = |first: &LogPosition| first.file != position.log.file && *first > position.log;

        // A server that was reset or restored can have later file names too.
        let gtids = position.gtids.as_ref().zip(self.executed.as_ref());
        let went_back = gtids.is_some_and(|(read, executed)| !executed.contains_all(read));

        position.server.as_ref() == Some(&self.identity) && self.files.first().is_some_and(is_later) && !went_back
    }

    /// Whether a position is resumed on another server or behind a later file. Each start of a server begins a file.
    pub(super) fn resumes_after_interruption(&self, position: &Position, config: &SourceConfig) -> bool {
        let is_current = position.server.as_ref() == Some(&self.identity)
            && self.files.last().is_some_and(|end| end.file == position.log.file);
        !is_current && matches!(self.resume(position, config), Ok(Resume::At(_)))
    }

    /// The same server resumes by file and position. Another one, or a purged file, needs GTIDs.
    pub(crate) fn resume(&self, position: &Position, config: &SourceConfig) -> Result<Resume> {
        let log = &position.log;
        let is_same = position.server.as_ref() == Some(&self.identity);
        let file_end = self.files.iter().find(|end| end.file == log.file);
        let gtids = position.gtids.as_ref().zip(self.executed.as_ref()).filter(|_| !config.binlog.ignores_gtids);
        let may_use_file = is_same || (position.server.is_none() && gtids.is_none());
        let went_back = || {
            Resume::Gap(format!("the server's binlog ends before {log}: it was reset or restored, or a crash cut it"))
        };
        match (file_end, gtids) {
            (Some(end), _) if may_use_file && end < log => Ok(went_back()),
            (Some(_), _) if may_use_file => Ok(Resume::At(start_at(log))),
            // A restored server gives the GTIDs of its lost transactions to new ones, so these prove nothing.
            (None, _) if is_same && self.files.last().is_some_and(|end| end.precedes_file_of(log)) => Ok(went_back()),
            (_, Some((gtids, executed))) => {
                let (sources, mut start) = (config.binlog.sources(), gtids.clone());
                start.retain_sources(|source| sources.chooses(source));
                match (executed.contains_all(&start), is_same) {
                    (true, _) => Ok(self.resume_by_gtids(start, gtids, config)),
                    (false, true) => Ok(went_back()),
                    (false, false) if self.is_primary() && !gtids.contains_all(executed) => Ok(Resume::Gap(format!(
                        "a failover has lost transactions that were already read ({gtids}; the new primary has {executed})"
                    ))),
                    (false, false) => Err(Error::Transient(format!(
                        "the server has not logged all transactions that were already read ({gtids}; it has {executed}). The \
                         connector waits, in case it is a replica that lags. If it is the new primary, \
                         clear its replication settings and read_only; the loss is then reported at its first write"
                    ))),
                }
            }
            _ if !may_use_file => Ok(Resume::Gap(format!(
                "the offset {log} belongs to server {}, but this is server {}, and only GTIDs can carry a position over",
                position.server.as_deref().unwrap_or_default(),
                self.identity
            ))),
            _ if self.files.last().is_some_and(|end| end < log) => Ok(went_back()),
            _ => Ok(Resume::Gap(format!("the server has purged the binlog file {}", log.file))),
        }
    }

    /// `start` has the `stored` transactions of the followed sources.
    fn resume_by_gtids(&self, mut start: GtidSet, stored: &GtidSet, config: &SourceConfig) -> Resume {
        let sources = config.binlog.sources();
        // Of the other sources, nothing is requested that the server might no longer have.
        if let Some(mut others) = self.purged.clone().or_else(|| self.executed.clone()) {
            others.retain_sources(|source| !sources.chooses(source));
            start.merge(&others);
        }
        match &self.purged {
            Some(purged) if !start.contains_all(purged) => {
                Resume::Gap(format!("the server has purged the transactions {purged}, and only {stored} were read"))
            }
            _ => Resume::At(DumpStart::Gtids(start)),
        }
    }
}

/// The request for a stream that starts at `log`.
pub(super) fn start_at(log: &LogPosition) -> DumpStart {
    DumpStart::Position { file: log.file.to_string(), position: log.offset }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Config, ConnectorConfig};

    const A: &str = "aaaaaaaa-0000-0000-0000-000000000000";
    const B: &str = "bbbbbbbb-0000-0000-0000-000000000000";

    /// What a server `A` with the files 2 and 3 decides. It has executed 1-20 of `A` and of `B`, and purged 1-10 of each.
    fn decide(server: Option<&str>, file: &str, offset: u64, gtids: Option<String>, keys: &[(&str, &str)]) -> String {
        let set = |text: String| GtidSet::parse(Flavor::MySql, &text).unwrap();
        let facts = ServerFacts {
            flavor: Flavor::MySql,
            identity: A.into(),
            variables: BTreeMap::new(),
            files: ["b.2", "b.3"].map(|file| LogPosition { file: file.into(), offset: 100 }).into(),
            executed: Some(set(format!("{A}:1-20,{B}:1-20"))),
            purged: Some(set(format!("{A}:1-10,{B}:1-10"))),
            logged_databases: Vec::new(),
            ignored_databases: Vec::new(),
            databases: Vec::new(),
            is_replica: false,
            ahead_micros: 0,
        };
        let given =
            [("topic.prefix", "p"), ("database.hostname", "h"), ("database.user", "u"), ("database.server.id", "5")];
        let config: Config =
            given.iter().chain(keys).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let log = LogPosition { file: file.into(), offset };
        let position = Position { log, gtids: gtids.map(set), server: server.map(Str::from), file_created: None };
        match facts.resume(&position, &SourceConfig::parse(&config).unwrap()) {
            Ok(Resume::At(DumpStart::Position { .. })) => "by file".to_owned(),
            Ok(Resume::At(DumpStart::Gtids(_))) => "by GTIDs".to_owned(),
            Ok(Resume::Gap(reason)) => reason,
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn a_position_is_resumed_only_where_nothing_is_missing() {
        let upto = |last: u32| Some(format!("{A}:1-{last},{B}:1-{last}"));
        for (server, file, offset, gtids, expected) in [
            (Some(A), "b.2", 50, upto(15), "by file"),
            (None, "b.2", 50, None, "by file"),
            (None, "b.2", 50, upto(15), "by GTIDs"),
            (Some(B), "b.2", 50, upto(15), "by GTIDs"),
            (Some(A), "b.1", 50, upto(10), "by GTIDs"),
            (Some(A), "b.1", 50, upto(9), "has purged the transactions"),
            (Some(A), "b.1", 50, None, "has purged the binlog file b.1"),
            (Some(A), "b.3", 101, upto(15), "ends before b.3:101"),
            (Some(A), "b.4", 4, upto(21), "ends before b.4:4"),
            (Some(A), "b.4", 4, upto(15), "ends before b.4:4"),
            (Some(A), "former.4", 4, upto(15), "by GTIDs"),
            (Some(A), "b.4", 4, None, "ends before b.4:4"),
            (Some(B), "b.2", 50, None, "only GTIDs can carry"),
            (Some(B), "b.2", 50, upto(21), "a replica that lags"),
        ] {
            let decided = decide(server, file, offset, gtids, &[]);
            assert!(decided.contains(expected), "{server:?} {file}:{offset}: {decided}");
        }
    }

    #[test]
    fn the_gaps_of_excluded_sources_do_not_count() {
        let gtids = || Some(format!("{A}:1-15,{B}:1-5"));
        assert!(decide(None, "b.2", 4, gtids(), &[]).contains("purged"));
        assert_eq!(decide(None, "b.2", 4, gtids(), &[("gtid.source.excludes", "b.*")]), "by GTIDs");
    }
}
