//! A partition named by topic id, and conversions from and to the per-topic lists of requests and records.

use std::collections::BTreeMap;

use uuid::Uuid;

/// Topic id and partition index.
pub(crate) type Partition = (Uuid, i32);

/// Lists the indexes of each topic, as requests and records do.
pub(crate) fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a Partition>,
) -> impl Iterator<Item = (Uuid, Vec<i32>)> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    for (topic, index) in partitions {
        topics.entry(*topic).or_default().push(*index);
    }
    topics.into_iter()
}

/// The reverse of [`by_topic`], for one topic.
pub(crate) fn partitions_of(topic: Uuid, indexes: Vec<i32>) -> impl Iterator<Item = Partition> {
    indexes.into_iter().map(move |index| (topic, index))
}
