//! Bodies of `/v1/connectors/{connector}/dead-letters`.

use crate::admin::DeadLetters;
use serde::{Deserialize, Serialize};

/// `GET /v1/connectors/{connector}/dead-letters`.
#[derive(Serialize)]
pub(crate) struct ConnectorDeadLetters {
    pub(crate) connector: String,
    #[serde(flatten)]
    pub(crate) page: DeadLetters,
}

/// The request of `POST /v1/connectors/{connector}/dead-letters/resend`. Exactly one of `all`, `error` and `letters` selects the
/// records. The server reads each `Record` as a JSON object, so that its errors can name the member that is wrong.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResendBody<Record = DeadLetterEdit> {
    /// Selects every record.
    #[serde(default)]
    pub all: bool,
    /// Selects the records with this error id.
    pub error: Option<String>,
    /// Selects single records.
    pub letters: Option<Vec<Record>>,
    /// Only reports what would be resent.
    #[serde(default)]
    pub dry_run: bool,
    /// Maximum records per second.
    pub rate: Option<u32>,
    /// The destination, instead of each record's original topic.
    pub topic: Option<String>,
    /// Also resends records whose key has a later record, although they overwrite it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub include_superseded: bool,
}

/// A dead letter record to resend, optionally with a new key or value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct DeadLetterEdit {
    /// Partition in the dead letter queue.
    pub partition: u32,
    /// Offset in that partition.
    pub offset: u64,
    /// Replaces the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Payload>,
    /// Replaces the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Payload>,
}

/// A record's key or value in a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Payload {
    /// Written as UTF-8.
    Text(String),
    /// Arbitrary bytes.
    Binary {
        /// The bytes, in standard Base64.
        base64: String,
    },
}
