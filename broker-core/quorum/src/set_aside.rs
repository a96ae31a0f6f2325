//! A metadata log that was set aside: earlier builds let clients make a topic of its name, and then took its directory for a stray one.
//!
//! Without it every topic is unknown, so the start puts it back, or says how where topics were made since.

use std::sync::Arc;

use super::record::MetadataRecord;
use super::replay::replay;
use super::{METADATA_TOPIC, METADATA_TOPIC_ID, QuorumOpenError};
use levada_broker_log::{LogConfig, LogManager, PartitionLog, TopicPartition};

/// What the log is that stands in the place of the metadata log.
#[derive(Debug, PartialEq, Eq)]
enum Present {
    /// There is none, or the metadata of a cluster that never had a topic.
    Nothing,
    /// What clients wrote into a topic of the name.
    Foreign,
    /// Metadata with topics.
    InUse,
}

/// Puts a metadata log back that was set aside. To be called before the metadata log is opened.
pub async fn restore_metadata_log(logs: &Arc<LogManager>, config: LogConfig) -> Result<(), QuorumOpenError> {
    let mut found = logs.all_set_aside().await;
    found.retain(|aside| aside.topic_id == METADATA_TOPIC_ID && aside.partition == 0);
    let Some(aside) = found.pop() else { return Ok(()) };
    let name = TopicPartition::new(METADATA_TOPIC, 0);
    let present = look(logs.get(&name)).await;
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

async fn look(log: Option<PartitionLog>) -> Present {
    let Some(log) = log else { return Present::Nothing };
    let mut has_topics = false;
    let replayed = replay(&log, |record| has_topics |= matches!(record, MetadataRecord::Topic { .. })).await;
    match replayed {
        Ok(_) if !has_topics => Present::Nothing,
        // A damaged metadata log is none of this module's business.
        Err(_) if log.topic_id() != Some(METADATA_TOPIC_ID) => Present::Foreign,
        _ => Present::InUse,
    }
}
