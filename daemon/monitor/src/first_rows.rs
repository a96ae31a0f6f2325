//! Reads a sink's topics up to their first row events. The offsets alone do not show whether a topic has one, because
//! an empty table's topic has announcements.

use crate::monitor::{Monitor, sink_consumer};
use levada_bus::{Bus, BusError, ConsumerOptions, GroupPosition};
use levada_env::time::{self, Duration};
use levada_reconciler::FirstRows;
use levada_table_format::records::is_announcement;
use std::collections::BTreeMap;

/// The timeout of the listing, and of the read of one topic.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before the next fetch, while an open transaction holds the read back.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// `start_of` returns the offset at which the read of a topic begins, if it has to be read.
pub(crate) async fn find(monitor: &Monitor, sink: &str, start_of: impl Fn(&GroupPosition) -> Option<i64>) -> FirstRows {
    let mut found = FirstRows::new();

    let Some((consumer, own_bus)) = sink_consumer(monitor, sink).await else { return found };
    let bus = own_bus.as_deref().unwrap_or(&*monitor.herder.bus);
    let Ok(Ok(positions)) = time::timeout(TIMEOUT, bus.group_positions(&consumer)).await else { return found };

    // The offsets of several partitions have no order.
    let mut by_topic = BTreeMap::<_, Vec<_>>::new();
    for position in &positions.partitions {
        by_topic.entry(&*position.partition.topic).or_default().push(position);
    }

    for (topic, partitions) in by_topic {
        let [position] = partitions[..] else { continue };
        let Some(start) = start_of(position) else { continue };

        // Retention may have deleted the first row.
        if start < position.start {
            continue;
        }

        // The other topics would probably time out too, while the caller waits.
        let Ok(read) = time::timeout(TIMEOUT, first_row(bus, &consumer, position, start)).await else { break };
        if let Ok(first_row) = read {
            found.insert(topic.to_owned(), first_row);
        }
    }
    found
}

async fn first_row(
    bus: &dyn Bus,
    consumer: &ConsumerOptions,
    position: &GroupPosition,
    mut offset: i64,
) -> Result<Option<i64>, BusError> {
    while offset < position.high_watermark {
        let fetched = bus.peek(consumer, &position.partition, offset).await?;

        let mut records = fetched.records.iter().filter(|record| record.offset >= offset);
        if let Some(row) = records.find(|record| !is_announcement(&record.headers)) {
            return Ok(Some(row.offset));
        }

        if fetched.next_offset <= offset {
            time::sleep(RETRY_PAUSE).await;
        }
        offset = offset.max(fetched.next_offset);
    }
    Ok(None)
}
