//! What the consensus is about: its entries, answers and members.

use std::io::Cursor;

use bytes::Bytes;
use levada_env::Env;
use openraft::{RaftTypeConfig, impls::OneshotResponder};
use serde::{Deserialize, Serialize};

use super::runtime::Runtime;
use super::snapshot::StoredImage;
use crate::record::MetadataRecord;

/// Identifies one disk's membership. A node that lost its disk gets a new one: its old vote must not count twice.
pub type NodeId = u64;

/// A member as the others reach it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its id in the consensus. A node that lost its disk has the address of its former self, and must not answer for it.
    #[serde(default)]
    pub id: NodeId,
    /// Its broker id.
    pub broker_id: i32,
    /// `host:port` of its listener for other nodes.
    pub address: String,
}

/// A change of the metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Records in their byte form that are applied together or not at all.
    Records {
        /// Offset of the image that they were decided on.
        based_on: i64,
        /// The records.
        #[serde(with = "as_base64")]
        records: Vec<Bytes>,
    },
    /// All that the first member knew when it was alone. It goes through the log, so that every later member begins with it.
    Import(StoredImage),
}

impl Change {
    pub(super) fn new(based_on: i64, records: &[MetadataRecord]) -> Self {
        Self::Records { based_on, records: records.iter().map(MetadataRecord::encode).collect() }
    }
}

/// What became of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The image up to this offset has it.
    Applied(i64),
    /// The metadata had moved on: nothing happened.
    Conflict,
    /// The entry was one of the consensus' own.
    Nothing,
}

/// The types that `openraft` is used with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Types;

impl RaftTypeConfig for Types {
    type D = Change;
    type R = Outcome;
    type NodeId = NodeId;
    type Node = Member;
    type Entry = openraft::Entry<Self>;
    type SnapshotData = Cursor<Vec<u8>>;
    type AsyncRuntime = Runtime;
    type Responder = OneshotResponder<Self>;
}

/// Runs file work off the async runtime and waits for it.
pub(super) async fn on_disk<T: Send + 'static>(
    env: &Env,
    work: impl FnOnce(&dyn levada_env::Disk) -> std::io::Result<T> + Send + 'static,
) -> std::io::Result<T> {
    let disk = env.disk.clone();
    levada_env::disk::run(&*env.disk, levada_env::IoClass::Consensus, move || work(&*disk))
        .await
        .map_err(std::io::Error::other)?
}

/// Byte strings in JSON.
mod as_base64 {
    use base64::{Engine, prelude::BASE64_STANDARD};
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(records: &[Bytes], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(records.iter().map(|record| BASE64_STANDARD.encode(record)))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Bytes>, D::Error> {
        let texts = Vec::<String>::deserialize(deserializer)?;
        texts.iter().map(|text| BASE64_STANDARD.decode(text).map(Bytes::from).map_err(D::Error::custom)).collect()
    }
}
