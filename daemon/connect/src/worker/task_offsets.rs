//! The offset store as one source task sees it.

use super::{Admission, TaskLaunch};
use crate::{
    source_task,
    store::{OffsetStore, encode_positions},
};
use levada_bus::{BoxFuture, OwnerToken};
use levada_connector_api::{self as api, SourceOffset, SourcePartition};
use levada_plugin_host::stored_offset;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// Reads and writes the offsets of one run of a task.
pub(super) struct TaskOffsets {
    store: Arc<OffsetStore>,
    admission: Option<Admission>,
    may_return_to_debezium: bool,
    /// Whether the stored position is known to be encoded. It saves a stopping task the read of the topic, which waits
    /// for the open transactions of all sources.
    is_converted: AtomicBool,
}

impl TaskOffsets {
    pub(super) fn new(store: Arc<OffsetStore>, launch: &TaskLaunch) -> Self {
        Self {
            store,
            admission: launch.admission.clone(),
            may_return_to_debezium: launch.plugin.may_return_to_debezium(&launch.connector),
            is_converted: AtomicBool::new(false),
        }
    }

    /// The stored form of changes that are about to be written.
    fn encode(&self, mut changes: Vec<api::OffsetChange>) -> Vec<api::OffsetChange> {
        if self.may_return_to_debezium {
            encode_positions(&mut changes);
        }
        changes
    }

    fn encode_commit(&self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) -> Vec<api::OffsetChange> {
        self.encode(offsets.iter().map(|(partition, offset)| ((**partition).clone(), stored_offset(offset))).collect())
    }
}

impl source_task::OffsetStore for TaskOffsets {
    fn admit(&self) -> BoxFuture<'_, levada_bus::Result<()>> {
        match &self.admission {
            Some(Admission(ask)) => ask(),
            None => Box::pin(async { Ok(()) }),
        }
    }

    fn read<'a>(
        &'a self,
        connector: &'a str,
        partitions: &'a [SourcePartition],
    ) -> BoxFuture<'a, levada_bus::Result<Vec<Option<SourceOffset>>>> {
        Box::pin(self.store.get(connector, partitions))
    }

    fn read_replayed<'a>(
        &'a self,
        connector: &'a str,
        partitions: &'a [SourcePartition],
    ) -> BoxFuture<'a, levada_bus::Result<Vec<Option<SourceOffset>>>> {
        Box::pin(self.store.get_replayed(connector, partitions))
    }

    fn list<'a>(
        &'a self,
        connector: &'a str,
    ) -> BoxFuture<'a, levada_bus::Result<Vec<(SourcePartition, SourceOffset)>>> {
        Box::pin(self.store.all(connector))
    }

    fn replace<'a>(
        &'a self,
        connector: &'a str,
        changes: &'a [api::OffsetChange],
        owner: &'a OwnerToken,
    ) -> BoxFuture<'a, levada_bus::Result<()>> {
        Box::pin(async move { self.store.put(connector, &self.encode(changes.to_vec()), Some(owner)).await })
    }

    fn convert_position<'a>(
        &'a self,
        connector: &'a str,
        owner: &'a OwnerToken,
    ) -> BoxFuture<'a, levada_bus::Result<()>> {
        Box::pin(async move {
            if !self.may_return_to_debezium || self.is_converted.load(Ordering::Relaxed) {
                return Ok(());
            }

            self.store.convert_positions(connector, owner).await?;
            self.is_converted.store(true, Ordering::Relaxed);
            Ok(())
        })
    }

    fn records<'a>(
        &'a self,
        connector: &'a str,
        offsets: &'a [(Arc<SourcePartition>, SourceOffset)],
    ) -> BoxFuture<'a, levada_bus::Result<(Arc<str>, Vec<levada_bus::WriteRecord>)>> {
        Box::pin(async move { self.store.transaction_records(connector, &self.encode_commit(offsets)).await })
    }

    fn write<'a>(
        &'a self,
        connector: &'a str,
        offsets: &'a [(Arc<SourcePartition>, SourceOffset)],
        owner: &'a OwnerToken,
    ) -> BoxFuture<'a, levada_bus::Result<()>> {
        Box::pin(async move { self.store.put(connector, &self.encode_commit(offsets), Some(owner)).await })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        source_task::OffsetStore as _,
        store::{InternalTopic, TopicSpec},
        testing::MemoryBus,
    };

    const NESTED: &str = r#"{"lsn":7,"list":[1]}"#;
    const SCALAR: &str = r#"{"lsn":7,"list":"[1]","levada_encoded":"[\"list\"]"}"#;

    #[tokio::test]
    async fn a_position_that_an_earlier_release_stored_is_encoded_without_a_commit() {
        let bus = MemoryBus::new();
        let spec = TopicSpec { name: "offsets".into(), partitions: 1, replication_factor: 1, exact_partitions: false };
        let store = Arc::new(OffsetStore::new(InternalTopic::new(bus.clone(), spec)));
        let task =
            TaskOffsets { store, admission: None, may_return_to_debezium: true, is_converted: AtomicBool::new(false) };
        let stored = || bus.records("offsets").into_iter().filter_map(|(_, value)| value).collect::<Vec<_>>();

        let owner = OwnerToken::new();
        let partition: SourcePartition = serde_json::from_str(r#"{"server":"s"}"#).unwrap();
        let offset: SourceOffset = serde_json::from_str(NESTED).unwrap();
        task.store.put("c", &[(partition, Some(offset))], None).await.unwrap();

        task.convert_position("c", &owner).await.unwrap();
        assert_eq!(stored(), [NESTED, SCALAR]);
    }
}
