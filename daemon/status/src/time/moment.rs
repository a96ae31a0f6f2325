//! A sink's moment, as its route returns it.

use crate::standing::Reason;
use levada_connector_api::java_text::{DAY_MS, civil};
use levada_table_sync::consistency::{
    self, LeftOut, Moment, NoMoment,
    config::{SOURCE_KEY, TRANSACTION},
};
use serde::{Deserialize, Serialize};

/// The newest commit of the database that a sink's tables show together. `GET /v1/connectors/{connector}/moment`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SinkMoment {
    /// The sink.
    pub sink: String,
    /// The source of its tables.
    pub source: String,
    /// The commit's position in the database's log.
    pub position: String,
    /// The database's time there, in milliseconds since the epoch.
    pub database_time_ms: i64,
    /// For current tables, the time at which their snapshots show that commit.
    pub snapshot_time_ms: Option<i64>,
    /// That time as the literal of `TIMESTAMP AS OF`.
    pub timestamp: Option<String>,
    /// In the order of their names.
    pub tables: Vec<MomentTable>,
}

impl SinkMoment {
    /// The tables that have no topic of their own, and so no view, each with the reason why it is out of step.
    pub fn tables_without_view(&self) -> impl Iterator<Item = (&str, Reason)> {
        let without_topic = self.tables.iter().filter(|table| table.topic.is_none());
        without_topic.filter_map(|table| Some((table.table.as_str(), table.out_of_step?)))
    }

    /// A time as Spark, Trino and Athena all read it. Without its zone they would take that of the session, and without
    /// its milliseconds they would select some tables' earlier snapshots.
    pub fn literal(time_ms: i64) -> String {
        let (year, month, day) = civil(time_ms.div_euclid(DAY_MS));
        let millis = time_ms.rem_euclid(DAY_MS);
        let seconds = millis / 1000;

        let clock = format!("{:02}:{:02}:{:02}.{:03}", seconds / 3600, seconds / 60 % 60, seconds % 60, millis % 1000);
        format!("{year:04}-{month:02}-{day:02} {clock} UTC")
    }
}

/// One table of a [`SinkMoment`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MomentTable {
    /// Its qualified name in the source.
    pub table: String,
    /// Its topic, unless the source does not capture it.
    pub topic: Option<String>,
    /// The id of that topic, if it is known.
    pub topic_id: Option<String>,
    /// The end of that topic at the moment, if the table is in step.
    pub end_offset: Option<i64>,
    /// Whether it is in step, and is known to have had no row until then. Its topic may have announcements.
    pub is_unwritten: bool,
    /// Why it may show another state.
    pub out_of_step: Option<Reason>,
    /// The columns that the source reads from the live table, so that they can be newer than their rows.
    pub newer_columns: Vec<String>,
}

impl MomentTable {
    /// A table that may not show the moment. The route has fewer names for that than a standing has reasons.
    pub fn out_of_step(table: &str, reason: Reason) -> Self {
        let reason = match reason {
            Reason::Removed | Reason::Dropped => Reason::NotCaptured,
            Reason::StoppedForUser | Reason::Halted | Reason::Paused => Reason::Stopped,
            Reason::Reading | Reason::Waiting | Reason::Resyncing => Reason::Snapshot,
            Reason::Changed => Reason::Outdated,
            Reason::Unchecked => Reason::Unverified,
            Reason::NotCaptured
            | Reason::Stopped
            | Reason::Repair
            | Reason::Outdated
            | Reason::Snapshot
            | Reason::EmptyTopic
            | Reason::Cascade
            | Reason::OtherBranch
            | Reason::CatchingUp
            | Reason::Unverified => reason,
        };
        Self { table: table.to_owned(), out_of_step: Some(reason), ..Self::default() }
    }
}

/// What a source says about a table in a cut.
impl From<consistency::Reason> for Reason {
    fn from(reason: consistency::Reason) -> Self {
        match reason {
            consistency::Reason::Copying => Self::Snapshot,
            consistency::Reason::Resynchronizing => Self::Repair,
            consistency::Reason::Changed => Self::Outdated,
            consistency::Reason::Cascade => Self::Cascade,
            consistency::Reason::Detached => Self::NotCaptured,
            consistency::Reason::Stopped => Self::Stopped,
            consistency::Reason::Slow | consistency::Reason::CatchingUp => Self::CatchingUp,
            consistency::Reason::Unverified => Self::Unverified,
        }
    }
}

/// What a sink of current tables says about a table in its moment.
impl From<LeftOut> for Reason {
    fn from(reason: LeftOut) -> Self {
        match reason {
            LeftOut::Stopped => Self::Stopped,
            LeftOut::OtherSource => Self::NotCaptured,
            LeftOut::OnBranch => Self::OtherBranch,
            LeftOut::Recreated | LeftOut::CatchingUp => Self::CatchingUp,
        }
    }
}

/// Why a sink has no moment. Each message continues "sink NAME has no moment: ".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MomentError {
    /// It is not a sink with `preset=changes`.
    #[error("only files, Iceberg histories and current tables with preset=changes have one")]
    NoChangeLog,
    /// No CDC source is known to feed it.
    #[error("it reads no CDC source with preset=changes and {SOURCE_KEY}={TRANSACTION}")]
    NoSource,
    /// This source lacks the key.
    #[error(
        "its source lacks {SOURCE_KEY}={TRANSACTION}; run `levada connectors config {0} --set {SOURCE_KEY}={TRANSACTION}`, \
         which needs no snapshot, and names any key that is in the way"
    )]
    NoKey(String),
    /// Several sources with the key feed it.
    #[error("it reads several sources, whose commits have no common order; give each source its own sink")]
    SeveralSources,
    /// The cuts cannot be written or read.
    #[error(
        "its source cannot write the topic __levada-cuts.PREFIX, or it cannot read that topic. With ACLs, grant both; the \
         topic must also exist, and not be compacted"
    )]
    NoAccess,
    /// Too many of its tables are left out.
    #[error("more than {} of its tables are out of step; run `levada why`", Moment::MAX_LEFT_OUT)]
    TooManyLeftOut,
    /// It has left its group, so a user may have moved its offsets past unwritten records.
    #[error("it is stopped or has failed; resume it, or run `levada why`")]
    Halted,
    /// It has one, which is yet to be stored for the catalog.
    #[error("the catalog does not serve its newest one yet; try again")]
    NotServed,
    /// It has yet to reach a cut, or the worker has yet to observe it.
    #[error(
        "it has not reached a commit of the database since it or its source started; try again after its next write, or run \
         `levada why`. With ACLs, the source must be able to write the topic __levada-cuts.PREFIX, and the sink to read it"
    )]
    Waiting,
}

impl MomentError {
    /// Whether it may end without a change of a configuration.
    pub fn is_transient(&self) -> bool {
        !matches!(self, Self::NoChangeLog | Self::NoSource | Self::NoKey(_) | Self::SeveralSources)
    }
}

impl From<NoMoment> for MomentError {
    fn from(reason: NoMoment) -> Self {
        match reason {
            NoMoment::SeveralSources => Self::SeveralSources,
            NoMoment::NoAccess => Self::NoAccess,
            NoMoment::TooManyLeftOut => Self::TooManyLeftOut,
            // The source is known to have the key by then, so the task has yet to notice it.
            NoMoment::NoCuts | NoMoment::Waiting => Self::Waiting,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_literal_has_its_milliseconds_and_its_zone() {
        assert_eq!(SinkMoment::literal(1_709_251_199_007), "2024-02-29 23:59:59.007 UTC");
    }
}
