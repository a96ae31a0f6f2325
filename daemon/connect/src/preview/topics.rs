//! Reads the first records of a sink's topics, without joining its group.

use super::PreviewError;
use crate::sink_task::SinkTaskOptions;
use levada_bus::{Bus, ConsumedRecord};
use levada_connector_api::{Preset, PreviewLimits, TopicPartition};
use levada_env::time;
use levada_table_format::records::is_announcement;

#[derive(Default)]
pub(super) struct Fetched {
    pub(super) records: Vec<(TopicPartition, ConsumedRecord)>,
    /// Topics that do not exist.
    pub(super) missing: Vec<String>,
    /// Whether the time or size limit ended the read.
    pub(super) is_truncated: bool,
}

/// Reads partition by partition, each from its start.
pub(super) async fn first_records(
    bus: &dyn Bus,
    options: &SinkTaskOptions,
    limits: &PreviewLimits,
) -> Result<Fetched, PreviewError> {
    let mut fetched = Fetched::default();
    match time::timeout(limits.timeout, read(bus, options, limits, &mut fetched)).await {
        Ok(result) => result?,
        Err(_) => fetched.is_truncated = true,
    }
    Ok(fetched)
}

async fn read(
    bus: &dyn Bus,
    options: &SinkTaskOptions,
    limits: &PreviewLimits,
    fetched: &mut Fetched,
) -> levada_bus::Result<()> {
    let consumer = &options.consumer;
    let mut positions = bus.group_positions(consumer).await?;
    positions.partitions.sort_by(|one, other| one.partition.cmp(&other.partition));
    fetched.missing = positions.missing;
    let mut bytes = 0;
    for position in positions.partitions {
        let mut offset = position.start;
        while offset < position.end {
            let batch = bus.peek(consumer, &position.partition, offset).await?;
            if batch.next_offset <= offset {
                break;
            }
            offset = batch.next_offset;
            for record in batch.records {
                // Only in a mirror does a marker pass the converters and the transforms.
                if record.value.is_none() && is_announcement(&record.headers) && options.preset != Some(Preset::Mirror)
                {
                    continue;
                }

                let headers = record.headers.iter().map(|header| &header.value);
                bytes += headers.chain([&record.key, &record.value]).flatten().map(|part| part.len()).sum::<usize>();
                fetched.is_truncated = bytes > limits.bytes;
                if fetched.is_truncated {
                    return Ok(());
                }
                fetched.records.push((position.partition.clone(), record));
                if fetched.records.len() >= limits.records {
                    return Ok(());
                }
            }
        }
    }
    Ok(())
}
