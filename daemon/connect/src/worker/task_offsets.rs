//! The offset store as one source task sees it.

use super::{Admission, TaskLaunch};
use crate::{
    source_task,
    store::{OffsetStore, PositionForm},
};
use levada_bus::{BoxFuture, OwnerToken};
use levada_connector_api::{self as api, SourceOffset, SourcePartition};
use levada_plugin_host::stored_offset;
use parking_lot::Mutex;
use std::sync::Arc;

/// Reads and writes the offsets of one run of a task.
pub(super) struct TaskOffsets {
    store: Arc<OffsetStore>,
    admission: Option<Admission>,
    may_return_to_debezium: bool,
    /// The form that the stored position is known to have. It saves a stopping task the read of the topic, which waits
    /// for the open transactions of all sources.
    known_form: Mutex<Option<PositionForm>>,
}

impl TaskOffsets {
    pub(super) fn new(store: Arc<OffsetStore>, launch: &TaskLaunch) -> Self {
        Self {
            store,
            admission: launch.admission.clone(),
            may_return_to_debezium: launch.plugin.may_return_to_debezium(&launch.connector),
            known_form: Mutex::default(),
        }
    }

    /// The stored form of changes that are about to be written.
    fn encode(&self, mut changes: Vec<api::OffsetChange>) -> Vec<api::OffsetChange> {
        if self.may_return_to_debezium {
            let form = self.store.position_form();
            form.encode_all(&mut changes);

            // The write may fail, so the position can have either form afterwards.
            self.known_form.lock().take_if(|known| *known != form);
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

    fn accepts_deltas(&self) -> bool {
        self.store.accepts_deltas()
    }

    fn convert_position<'a>(
        &'a self,
        connector: &'a str,
        owner: &'a OwnerToken,
    ) -> BoxFuture<'a, levada_bus::Result<()>> {
        Box::pin(async move {
            let form = self.store.position_form();
            if !self.may_return_to_debezium || *self.known_form.lock() == Some(form) {
                return Ok(());
            }

            self.store.convert_positions(connector, form, owner).await?;
            *self.known_form.lock() = Some(form);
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
    async fn a_position_is_nested_only_while_the_group_has_an_older_worker() {
        let bus = MemoryBus::new();
        let spec = TopicSpec { name: "offsets".into(), partitions: 1, replication_factor: 1, exact_partitions: false };
        let store = Arc::new(OffsetStore::new(InternalTopic::new(bus.clone(), spec)));
        let task = TaskOffsets { store, admission: None, may_return_to_debezium: true, known_form: Mutex::default() };
        let stored = || bus.records("offsets").into_iter().filter_map(|(_, value)| value).collect::<Vec<_>>();

        let owner = OwnerToken::new();
        let partition: SourcePartition = serde_json::from_str(r#"{"server":"s"}"#).unwrap();
        let offset: SourceOffset = serde_json::from_str(NESTED).unwrap();
        let commit = [(Arc::new(partition), offset)];

        // An older worker joins after the task's start, and leaves after its only commit.
        task.convert_position("c", &owner).await.unwrap();
        task.store.set_accepts_scalar_positions(false);
        task.write("c", &commit, &owner).await.unwrap();
        task.store.set_accepts_scalar_positions(true);
        task.convert_position("c", &owner).await.unwrap();
        assert_eq!(stored(), [NESTED, SCALAR]);

        // It joins again, and gets the idle task.
        task.store.set_accepts_scalar_positions(false);
        task.convert_position("c", &owner).await.unwrap();
        assert_eq!(stored(), [NESTED, SCALAR, NESTED]);
    }
}
