//! Says where a sink's files are from its layout and its committed offsets, so that showing it needs no listing of the
//! target. Pure.

use super::{Layout, Settings, stamp::Stamp};
use crate::partition::Partitioner;
use levada_connector_api::{
    Committed, Headers, SinkRecord, TimestampType, TopicPartition, Value,
    inventory::{Inventory, Pin, PinRequest, RecordOrigin, StoredTopic, TopicEnd},
};
use std::collections::BTreeMap;

/// The inventory of a sink whose directory or bucket is `location`.
pub fn inventory(layout: &Layout, location: String, committed: &[Committed]) -> Inventory {
    let stamped = |one: &Committed| Some((one.partition.topic.to_string(), Stamp::decode(&one.metadata)?));
    let mut stamps: Vec<_> = committed.iter().filter_map(stamped).collect();

    // A sink that continues the files of an earlier one has no last file until it completes one itself.
    stamps.retain(|(_, stamp)| stamp.last_file.is_some() || stamp.record.as_ref().is_some_and(|it| it.has_files));

    // Of a topic's partitions, the map keeps the last one.
    stamps.sort_by_key(|(_, stamp)| stamp.last_file.as_ref().map(|file| file.completed_ms));
    let newest: BTreeMap<_, _> = stamps.into_iter().collect();

    let mut topics = Vec::new();
    for (topic, Stamp { last_file, .. }) in newest {
        let folder = last_file.as_ref().and_then(|file| folder_in_name(layout, &file.name));
        topics.push(StoredTopic { topic, folder: folder.map(|folder| format!("{location}/{folder}")), last_file });
    }
    Inventory { location, is_iceberg: false, topics }
}

/// The folder of each of `origins` in the directory or bucket `location`.
pub fn folders(layout: &Layout, location: &str, origins: &[RecordOrigin]) -> Vec<Option<String>> {
    let folder = |origin: &RecordOrigin| Some(format!("{location}/{}", folder_of_topic(layout, &origin.topic)?));
    origins.iter().map(folder).collect()
}

/// The changes that the files of each table had at the ends of `request`.
pub fn pins(request: &PinRequest) -> Vec<Pin> {
    let stamps: BTreeMap<_, _> = request.committed.iter().map(|one| (&*one.partition.topic, &one.metadata)).collect();

    let stamp = |end: &TopicEnd| Stamp::decode(stamps.get(end.topic.as_str())?);
    request.ends.iter().map(|end| pin(end, stamp(end))).collect()
}

fn pin(end: &TopicEnd, stamp: Option<Stamp>) -> Pin {
    if end.end_offset == 0 || stamp.as_ref().is_some_and(Stamp::precedes_first_row) {
        return Pin::Empty;
    }

    let Some(Stamp { record: Some(record), last_file, .. }) = stamp else {
        return Pin::Unavailable("the sink's offset does not say which files it has written".to_owned());
    };
    if record.topic_id.as_ref().zip(end.topic_id.as_ref()).is_some_and(|(stored, wanted)| stored != wanted) {
        return Pin::Unavailable("its topic was recreated".to_owned());
    }
    if !record.has_files && last_file.is_none() {
        return Pin::Empty;
    }

    Pin::Files { end_position: record.base.saturating_add(end.end_offset), last_file: last_file.map(|file| file.name) }
}

/// A typical name of a file with the values of `topic`, within the directory or bucket.
pub fn example_file(settings: &Settings, topic: &str) -> Option<String> {
    let record = SinkRecord {
        topic: topic.into(),
        partition: 0,
        offset: 0,
        key_schema: None,
        key: Value::Int32(0),
        value_schema: None,
        value: Value::Null,
        timestamp: 0,
        timestamp_type: TimestampType::CreateTime,
        headers: Headers::default(),
        original_topic: None,
    };
    let is_flat = matches!(settings.layout, Layout::Directories { partitioner: Partitioner::Flat, .. });

    let name = settings.layout.name((&record).into(), if is_flat { "" } else { "partition=0" }, 0, 0);
    Some(format!("{name}{}", settings.kinds.first()?.extension))
}

/// The topic's folder in the name of a file. A transform may have renamed the topic.
fn folder_in_name(layout: &Layout, name: &str) -> Option<String> {
    let Layout::Directories { topics_dir, .. } = layout else { return None };

    let top = if topics_dir.is_empty() { String::new() } else { format!("{topics_dir}/") };
    let (topic, _) = name.strip_prefix(&top)?.split_once('/')?;
    Some(format!("{top}{topic}"))
}

/// The folder that has all files of a topic, and those of no other.
fn folder_of_topic(layout: &Layout, topic: &str) -> Option<String> {
    let common_folder = |topic: &str, partition| {
        let prefix = layout.name_range(&TopicPartition { topic: topic.into(), partition })?.prefix();
        Some(prefix.rsplit_once('/')?.0.to_owned())
    };

    let folder = common_folder(topic, 0)?;
    let has_all_partitions = common_folder(topic, 1)? == folder;
    let is_shared = common_folder(&format!("{topic}_"), 0)? == folder;
    (has_all_partitions && !is_shared).then_some(folder)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sink::{SchemaAffix, stamp::TargetRecord};

    fn layout(directory_delimiter: &str) -> Layout {
        Layout::Directories {
            topics_dir: "top".to_owned(),
            directory_delimiter: directory_delimiter.to_owned(),
            file_delimiter: "+".to_owned(),
            pad_width: 10,
            partitioner: Partitioner::Flat,
            schema_affix: SchemaAffix::None,
        }
    }

    #[test]
    fn a_topic_has_a_folder_only_if_no_other_shares_it() {
        assert_eq!(folder_of_topic(&layout("/"), "orders").as_deref(), Some("top/orders"));
        assert_eq!(folder_of_topic(&layout("-"), "orders"), None);
    }

    #[test]
    fn a_pin_has_the_numbering_of_its_own_topic() {
        let record = TargetRecord { base: 1000, has_files: true, topic_id: Some("new".into()), ..Default::default() };
        let stamp = Stamp { record: Some(record), ..Stamp::default() };
        let end = |id: &str| TopicEnd { topic_id: Some(id.to_owned()), end_offset: 7, ..TopicEnd::default() };

        assert_eq!(pin(&end("new"), Some(stamp.clone())), Pin::Files { end_position: 1007, last_file: None });
        assert!(matches!(pin(&end("old"), Some(stamp)), Pin::Unavailable(_)));
        assert!(matches!(pin(&end("new"), None), Pin::Unavailable(_)));
    }

    #[test]
    fn a_topic_with_only_announcements_is_empty_unless_the_sink_began_late() {
        let end = TopicEnd { end_offset: 1, ..TopicEnd::default() };
        assert_eq!(pin(&end, Some(Stamp::default())), Pin::Empty);

        for late in [Stamp { is_trimmed: true, ..Stamp::default() }, Stamp { is_inherited: true, ..Stamp::default() }] {
            assert!(matches!(pin(&end, Some(late)), Pin::Unavailable(_)));
        }
    }

    #[test]
    fn the_files_of_an_earlier_sink_count_as_data() {
        let committed = |topic: &str, has_files| Committed {
            partition: TopicPartition { topic: topic.into(), partition: 0 },
            offset: Some(3),
            metadata: Stamp { record: Some(TargetRecord { has_files, ..TargetRecord::default() }), ..Stamp::default() }
                .encode(4096),
        };

        let found = inventory(&layout("/"), "/lake".to_owned(), &[committed("full", true), committed("empty", false)]);
        assert_eq!(found.topics, [StoredTopic { topic: "full".to_owned(), ..StoredTopic::default() }]);
    }
}
