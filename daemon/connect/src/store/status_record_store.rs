//! The status records in the status topic, as the monitor and the tasks read and write them.

use super::{
    retired_records::RetiredRecords, reviews::Reviews, sink_descriptions::UnstoredDescriptions,
    status_record_map::StatusRecordMap, status_records::StatusRecords, topic::InternalTopic,
    unfilled_tables::UnfilledTables,
};
use levada_bus::{TopicRecord, WriteRecord};
use serde::{Serialize, de::DeserializeOwned};
use std::{ops::Deref, sync::Arc};

/// The status records in one append.
const BATCH: usize = 256;

/// The replayed status records, and their writer. It dereferences to one typed map for each kind of status record.
pub struct StatusRecordStore {
    topic: Arc<InternalTopic>,
    status_records: StatusRecords,
    /// What has closed the reports of changed tables.
    pub reviews: Reviews,
    /// What may become a stored report.
    pub unfilled: UnfilledTables,
    /// What earlier releases have left.
    pub retired: RetiredRecords,
    pub(super) unstored_descriptions: UnstoredDescriptions,
}

impl Deref for StatusRecordStore {
    type Target = StatusRecords;

    fn deref(&self) -> &StatusRecords {
        &self.status_records
    }
}

impl StatusRecordStore {
    pub(super) fn new(topic: Arc<InternalTopic>) -> Self {
        Self {
            topic,
            status_records: StatusRecords::default(),
            reviews: Reviews::default(),
            unfilled: UnfilledTables::default(),
            retired: RetiredRecords::default(),
            unstored_descriptions: UnstoredDescriptions::default(),
        }
    }

    /// Applies a record of the status topic, if it is a status record.
    pub(super) fn replay(&self, record: &TopicRecord) {
        self.status_records.apply(record.key.as_deref(), record.value.as_deref());
        self.reviews.apply(record.key.as_deref(), record.value.as_deref());
        self.retired.apply(record.key.as_deref(), record.value.as_deref());
    }

    /// Reads the status records of the whole topic, without changing the replayed ones.
    pub(super) async fn read_topic(&self) -> levada_bus::Result<StatusRecords> {
        let status_records = StatusRecords::default();
        self.topic.load(|record| status_records.apply(record.key.as_deref(), record.value.as_deref())).await?;
        Ok(status_records)
    }

    /// Appends the records that the maps and the reviews have returned.
    pub async fn write(&self, records: Vec<WriteRecord>) -> levada_bus::Result<()> {
        let mut pending = self.status_records.begin_write(records.clone());
        self.topic.write(records).await?;

        pending.confirm();
        Ok(())
    }

    /// Appends the tombstones of retired records, and forgets those records.
    pub async fn delete_retired(&self, tombstones: Vec<WriteRecord>) -> levada_bus::Result<()> {
        self.topic.write(tombstones.clone()).await?;

        for tombstone in &tombstones {
            self.retired.apply(Some(&tombstone.key), None);
        }
        Ok(())
    }

    /// Stores a status record if it has changed. After a failure the old one stays, so that the next call tries again.
    pub async fn store<T>(
        &self,
        status_records: &StatusRecordMap<T>,
        name: &str,
        value: Option<T>,
    ) -> levada_bus::Result<()>
    where
        T: Clone + PartialEq + Send + Sync + Serialize + DeserializeOwned,
    {
        let before = status_records.get(name);
        let Some(record) = status_records.change(name, value) else { return Ok(()) };

        let written = self.write(vec![record]).await;
        if written.is_err() {
            status_records.put(name, before);
        }
        written
    }

    /// Stores those of many status records that have changed. A change takes effect only once it is durable, because the
    /// caller may be stopped during the write.
    pub async fn store_all<T>(
        &self,
        status_records: &StatusRecordMap<T>,
        mut changes: Vec<(String, Option<T>)>,
    ) -> levada_bus::Result<()>
    where
        T: Clone + PartialEq + Send + Sync + Serialize + DeserializeOwned,
    {
        changes.retain(|(name, value)| status_records.get(name) != *value);

        for batch in changes.chunks(BATCH) {
            self.write(batch.iter().map(|(name, value)| status_records.prepare(name, value.as_ref())).collect())
                .await?;
            for (name, value) in batch {
                status_records.put(name, value.clone());
            }
        }
        Ok(())
    }

    /// Stores a status record as [`Self::store`] does, for a caller that continues after a failure.
    pub async fn share<T>(&self, status_records: &StatusRecordMap<T>, name: &str, value: Option<T>)
    where
        T: Clone + PartialEq + Send + Sync + Serialize + DeserializeOwned,
    {
        if let Err(error) = self.store(status_records, name, value).await {
            tracing::debug!(name, %error, "a note for the other workers could not be stored, will retry");
        }
    }
}
