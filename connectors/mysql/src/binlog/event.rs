//! Decoded events.

use super::{gtid::GtidSet, gtid_events::GtidEvent, query::Query, rows::Rows, statement::Xid, table_map::TableMap};
use levada_connector_api::Str;

/// An event. Those inside a compressed transaction share its positions.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Event {
    /// When the statement began, in seconds since 1970; 0 for events that the server generates for the stream.
    pub timestamp: u32,
    /// The server on which the change originated.
    pub server_id: u32,
    pub position: u64,
    pub end_position: u64,
    pub body: Body,
}

/// What an event says.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Body {
    /// The following events come from this file and position.
    Rotate {
        file: Str,
        position: u64,
    },
    Heartbeat,
    /// The description at the start of a file.
    Format {
        /// The server has restarted, so a transaction that was still open is rolled back.
        server_started: bool,
    },
    /// The transactions of all earlier files.
    PreviousGtids(GtidSet),
    Gtid(GtidEvent),
    Query(Query),
    /// The commit of a transactional engine. Other engines log the statement `COMMIT`.
    Commit,
    /// `XA PREPARE`, or `XA COMMIT ... ONE PHASE`.
    XaPrepare {
        xid: Xid,
        one_phase: bool,
    },
    /// The statement that caused the following rows.
    RowsQuery(Str),
    TableMap(TableMap),
    Rows(Rows),
    /// The server reports that changes are missing from the log.
    Incident {
        message: String,
    },
    /// An event that changes no rows.
    Ignored,
}
