//! Restores a metadata log that was set aside. Earlier builds let clients create a topic with its name, and then
//! treated its directory as stray.
//!
//! Without the metadata log, every topic is unknown. So it is restored at startup. If topics were created in the
//! meantime, an error message explains how to restore it by hand.

use std::sync::Arc;

use super::record::MetadataRecord;
use super::replay::replay;
use super::{METADATA_TOPIC, METADATA_TOPIC_ID, QuorumOpenError};
use levada_broker_log::{LogConfig, LogManager, PartitionLog, TopicPartition};

/// What is currently in the metadata log's directory.
#[derive(Debug, PartialEq, Eq)]
enum Present {
    /// No log, or the metadata of a cluster that never had a topic.
    Nothing,
    /// Records that clients wrote to a topic with the metadata log's name.
    Foreign,
    /// Metadata with topics.
    InUse,
}

/// Restores a metadata log that was set aside. Call it before the metadata log is opened.
pub async fn restore_metadata_log(logs: &Arc<LogManager>, config: LogConfig) -> Result<(), QuorumOpenError> {
    let mut found = logs.all_set_aside().await;
    found.retain(|aside| aside.topic_id == METADATA_TOPIC_ID && aside.partition == 0);
    let Some(aside) = found.pop() else { return Ok(()) };
    let name = TopicPartition::new(METADATA_TOPIC, 0);
    let present = inspect(logs.get(&name)).await;
    if present == Present::InUse || !found.is_empty() {
        let (from, dir) = (aside.path.display(), name.dir_name());
        tracing::error!(
            set_aside = %from,
            "an earlier metadata log of this cluster, with its topics, is set aside, and topics were created \
             since. To go back to it: stop Levada, rename {dir} to {dir}.newer and {from} to {dir}, and start: its \
             topics come back with their records, and topics created since are set aside. To keep the current \
             state: remove {from}"
        );
        return Ok(());
    }
    match present {
        Present::Nothing => logs.delete(&name).await?,
        Present::Foreign | Present::InUse => logs.set_aside(&name).await?,
    }
    logs.restore_stray(aside, name, config).await?;
    Ok(())
}

async fn inspect(log: Option<PartitionLog>) -> Present {
    let Some(log) = log else { return Present::Nothing };
    let mut has_topics = false;
    let replayed = replay(&log, |record| has_topics |= matches!(record, MetadataRecord::Topic { .. })).await;
    match replayed {
        Ok(_) if !has_topics => Present::Nothing,
        // A corrupt metadata log is handled elsewhere.
        Err(_) if log.topic_id() != Some(METADATA_TOPIC_ID) => Present::Foreign,
        _ => Present::InUse,
    }
}
