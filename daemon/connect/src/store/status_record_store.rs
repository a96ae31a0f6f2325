//! The status records in the status topic, as the monitor and the tasks read and write them.

use super::{
    retired_records::RetiredRecords,
    reviews::Reviews,
    sink_descriptions::{UnstoredDescriptions, key, topic_of},
    status_record_map::StatusRecordMap,
    status_records::StatusRecords,
    topic::InternalTopic,
    unfilled_tables::UnfilledTables,
};
use levada_bus::{TopicRecord, WriteRecord};
use levada_env::time::{self, Duration};
use levada_table_format::records::Descriptions;
use serde::{Serialize, de::DeserializeOwned};
use std::{collections::BTreeMap, ops::Deref, sync::Arc};

/// The status records in one append.
const BATCH: usize = 256;
/// The wait after a failed append of descriptions.
const RETRY_DELAY: Duration = Duration::from_secs(2);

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
    unstored_descriptions: UnstoredDescriptions,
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

    /// What the target of `sink` has stored about a topic that the sink reads.
    pub fn descriptions_of(&self, sink: &str, topic: &str) -> Option<Descriptions> {
        let key = key(sink, topic);
        self.unstored_descriptions.get(&key, || self.descriptions.get(&key))
    }

    /// By topic, what `find` returns for the stored descriptions of `sink`.
    pub fn find_in_descriptions<T>(
        &self,
        sink: &str,
        find: impl Fn(&Descriptions) -> Option<T>,
    ) -> BTreeMap<String, T> {
        self.descriptions.filter_map(|key, descriptions| {
            let topic = topic_of(key, sink)?;
            find(descriptions).map(|found| (topic.to_owned(), found))
        })
    }

    /// Takes a sink's report. The writer skips one that changes nothing.
    pub(crate) fn put_descriptions(&self, sink: &str, topic: &str, descriptions: Descriptions) {
        let descriptions = Some(descriptions).filter(|descriptions| !descriptions.list.is_empty());
        self.unstored_descriptions.put(key(sink, topic), descriptions);
    }

    /// Removes the descriptions of a deleted sink.
    pub fn remove_descriptions(&self, sink: &str) {
        // The writer stores a change before it forgets it, so this order misses no key.
        let unstored = self.unstored_descriptions.keys();
        let stored: Vec<_> = self.descriptions.filter_map(|key, _| Some(key.to_owned()));

        for key in unstored.into_iter().chain(stored).filter(|key| topic_of(key, sink).is_some()) {
            self.unstored_descriptions.put(key, None);
        }
    }

    /// Writes the changes of descriptions until the future is dropped.
    pub(crate) async fn run_descriptions_writer(self: Arc<Self>) {
        loop {
            let batch = self.unstored_descriptions.batch();
            if batch.is_empty() {
                self.unstored_descriptions.arrived().await;
                continue;
            }

            match self.store_all(&self.descriptions, batch.clone()).await {
                Ok(()) => self.unstored_descriptions.confirm(&batch),
                Err(error) => {
                    tracing::warn!(%error, "the descriptions of tables could not be stored, will retry");
                    time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}
