//! The keys and values of the entries, and the marker in an application's commits.

use base64::{Engine, prelude::BASE64_STANDARD};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The topic's name after the application id and a hyphen. With this suffix, every reset tool deletes it.
pub const METADATA_TOPIC: &str = "__metadata-changelog";
/// The key of the stateful steps. Earlier releases write it too, with the members `inputs` and `outputs`.
pub const TOPOLOGY_KEY: &str = "topology";

/// The topics of an application, which it writes at each start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Declaration {
    /// The topics that it reads.
    pub inputs: BTreeMap<String, Input>,
    /// The topics to which it writes tables as change events.
    pub outputs: BTreeMap<String, Output>,
    /// Its `bootstrap.servers`, for the command that resets it.
    pub servers: String,
}

impl Declaration {
    /// Its key.
    pub const KEY: &str = "declaration";
    /// A name in the metadata of each offset that a declaring application commits for a table.
    pub const COMMIT_MARKER: &str = "!!declared";

    /// Whether an offset with this metadata was committed by an earlier release, to which no declaration applies.
    pub fn is_voided_by(metadata: &str) -> bool {
        let marker = Self::COMMIT_MARKER.as_bytes();
        let bytes = BASE64_STANDARD.decode(metadata).unwrap_or_default();

        // A reset commits no metadata.
        !bytes.is_empty() && !bytes.windows(marker.len()).any(|window| window == marker)
    }
}

/// How an application reads a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Input {
    /// Whether it keeps the rows of the topic's change events as a table.
    pub is_table: bool,
    /// Whether every instance reads all of it, and commits no offset.
    pub is_global: bool,
    /// Why the worker must not have the table's rows sent again. `None` allows that.
    pub objection: Option<String>,
}

/// A table that an application writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Output {
    /// The names of its columns.
    pub columns: Vec<String>,
    /// Those of its key.
    pub key: Vec<String>,
    /// Where the rows of the present state begin. After a reset, a truncation precedes them.
    pub first_offset: i64,
}

/// The members of a report of incomplete input that the worker reads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Loss {
    /// The topic.
    pub topic: String,
    /// What has happened. Earlier releases omit it, and all that follows.
    pub message: String,
    /// What a user has to check or change in the application first, if anything.
    pub advice: String,
    /// Whether a resynchronization of the table ends it.
    pub needs_rows: bool,
    /// Whether only a reset of the application corrects the results.
    pub needs_reset: bool,
    /// Whether the table lacks its first records.
    pub lacks_start: bool,
    /// Distinguishes it from earlier reports with the same message.
    pub found_at_ms: i64,
}

impl Loss {
    /// The start of each key.
    pub const PREFIX: &str = "loss/";
    /// The key of the list of the global tables' losses.
    pub const GLOBAL_KEY: &str = "global-losses";
}

/// Asks where the source's read of a table ends, which no record of its topic shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadEndRequest {
    /// A random number.
    pub id: u64,
}

impl ReadEndRequest {
    /// Its key.
    pub fn key(topic: &str, partition: i32) -> String {
        format!("read-end-request/{topic}/{partition}")
    }
}

/// The worker's response. The entry exists as long as a worker knows the table's source, and so will respond.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadEnd {
    /// The source connector.
    pub source: String,
    /// The last request after which the source was not reading the table.
    pub request: Option<u64>,
    /// All rows that the source had read by then lie before this offset.
    pub end_offset: i64,
}

impl ReadEnd {
    /// Its key.
    pub fn key(topic: &str, partition: i32) -> String {
        format!("read-end/{topic}/{partition}")
    }
}
