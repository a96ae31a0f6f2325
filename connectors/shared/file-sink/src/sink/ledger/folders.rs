//! Where a sink with `preset=changes` keeps its target records, and which other configurations share them.

use crate::sink::{Catalog, CatalogError, Settings, StoredRecord, stamp::TargetRecord, target::MAX_RECORD_BYTES};
use const_fnv1a_hash::{fnv1a_hash_str_32, fnv1a_hash_str_64};
use levada_connector_api::{Config, OffsetChange, Preset, Result, TopicPartition};
use std::{collections::BTreeSet, ops::ControlFlow};

/// Query engines skip a directory whose name begins with a dot.
const DIRECTORY: &str = ".levada-target";
/// The name of a target record in its partition's directory.
const RECORD: &str = "state";

/// The folders of a change log within its target.
#[derive(Clone, Debug)]
pub struct Folders {
    prefix: String,
    /// Distinguishes sinks that write one topic to different folders or formats below the same prefix.
    variant: u32,
}

impl Folders {
    /// `None` without the preset. Such a sink writes nothing but data files, because a loader may take every file.
    pub fn of(settings: &Settings, config: &Config) -> Option<Self> {
        if !Preset::Changes.is_selected(config) {
            return None;
        }

        let mut naming = BTreeSet::from([file_type(settings)]);
        naming.extend(Self::naming_values(config));
        let variant = fnv1a_hash_str_32(&naming.into_iter().collect::<Vec<_>>().join("\n"));
        Some(Self { prefix: settings.layout.prefix(), variant })
    }

    /// The values of the keys that give a topic's output another name, such as those of routers.
    pub fn naming_values(config: &Config) -> BTreeSet<&str> {
        config.iter().filter(|(key, _)| names_folders(config, key)).map(|(_, value)| value.as_str()).collect()
    }

    /// An id of these folders in the directory or bucket `root`.
    pub fn location(&self, root: &str) -> String {
        format!("{:016x}", fnv1a_hash_str_64(&format!("{root}/{}{}", self.prefix, self.variant)))
    }

    /// Whether a name is that of a target record or a probe, which a source must not read.
    pub fn is_internal(name: &str) -> bool {
        name.split_once(DIRECTORY).is_some_and(|(_, rest)| rest.starts_with('/'))
    }

    /// The name of an object with which the sink may test its store.
    pub fn probe_name(&self) -> String {
        format!("{}{DIRECTORY}/probe", self.prefix)
    }

    /// Notes in the target which offsets the user removes. Otherwise the sink would continue where its files end.
    pub fn note_reset(&self, catalog: &dyn Catalog, changes: &[OffsetChange]) -> Result<()> {
        let removed = changes.iter().filter(|(_, offset)| offset.is_none());
        for topic in removed.filter_map(|(partition, _)| partition.get("kafka_topic")?.as_str()) {
            // A table has one partition.
            let place = TopicPartition { topic: topic.into(), partition: 0 };
            let noted = self.read(catalog, &place).and_then(|stored| match stored {
                StoredRecord::Found(record) => self.write(catalog, &place, &TargetRecord { is_reset: true, ..record }),
                StoredRecord::Removed | StoredRecord::Absent => Ok(()),
            });
            if let Err(CatalogError::Failed(error)) = noted {
                return Err(error);
            }
        }
        Ok(())
    }

    pub(super) fn read(
        &self,
        catalog: &dyn Catalog,
        place: &TopicPartition,
    ) -> Result<StoredRecord<TargetRecord>, CatalogError> {
        read_named(catalog, &self.record_name(place))
    }

    /// Whether any target record says that the connector `owner` has written files. Other sinks may share the prefix.
    pub(super) fn has_written_folder(&self, catalog: &dyn Catalog, owner: &str) -> Result<bool, CatalogError> {
        let own_variant = format!("+{:08x}", self.variant);
        let owner = TargetRecord::owner_named(owner);

        let mut outcome = Ok(false);
        catalog.list(&format!("{}{DIRECTORY}/", self.prefix), &mut |name| {
            let directory = name.rsplit_once('/').map(|(directory, _)| directory);
            if let Some(directory) = directory.filter(|directory| directory.ends_with(&own_variant)) {
                outcome = read_named(catalog, &format!("{directory}/{RECORD}")).map(
                    |stored| matches!(stored, StoredRecord::Found(record) if record.has_files && record.owner == owner),
                );
            }
            if matches!(outcome, Ok(false)) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        outcome
    }

    /// The target records of at most `limit` of the topics that are `wanted`.
    pub(super) fn records(
        &self,
        catalog: &dyn Catalog,
        limit: usize,
        wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<TargetRecord>, CatalogError> {
        let top = format!("{}{DIRECTORY}/", self.prefix);

        // A table has one partition.
        let ending = format!("+0+{:08x}/", self.variant);
        let mut topics = BTreeSet::new();
        catalog.list(&top, &mut |name| {
            let topic = name.strip_prefix(&top).and_then(|rest| rest.split_once(&ending)).map(|(topic, _)| topic);
            topics.extend(topic.filter(|topic| wanted(topic)).map(str::to_owned));
            if topics.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;

        let mut records = Vec::new();
        for topic in topics {
            if let StoredRecord::Found(record) =
                self.read(catalog, &TopicPartition { topic: topic.into(), partition: 0 })?
            {
                records.push(record);
            }
        }
        Ok(records)
    }

    pub(super) fn write(
        &self,
        catalog: &dyn Catalog,
        place: &TopicPartition,
        record: &TargetRecord,
    ) -> Result<(), CatalogError> {
        catalog.write_record(&self.record_name(place), &serde_json::to_vec_pretty(record).unwrap_or_default())
    }

    /// The name of a partition's [end record](super::end_record).
    pub(super) fn end_name(&self, place: &TopicPartition) -> String {
        format!("{}/end", self.directory(place))
    }

    /// The name of a partition's [history](crate::sink::descriptions).
    pub(in crate::sink) fn history_name(&self, place: &TopicPartition) -> String {
        format!("{}/descriptions", self.directory(place))
    }

    fn record_name(&self, place: &TopicPartition) -> String {
        format!("{}/{RECORD}", self.directory(place))
    }

    fn directory(&self, place: &TopicPartition) -> String {
        format!("{}{DIRECTORY}/{}+{}+{:08x}", self.prefix, place.topic, place.partition, self.variant)
    }
}

fn read_named(catalog: &dyn Catalog, name: &str) -> Result<StoredRecord<TargetRecord>, CatalogError> {
    Ok(match catalog.read_record(name, MAX_RECORD_BYTES)? {
        // The offsets have a copy of a damaged record.
        StoredRecord::Found(bytes) => serde_json::from_slice(&bytes).map_or(StoredRecord::Removed, StoredRecord::Found),
        StoredRecord::Removed => StoredRecord::Removed,
        StoredRecord::Absent => StoredRecord::Absent,
    })
}

/// The last extension of the files of values, which a change of Parquet's codec keeps.
pub(super) fn file_type(settings: &Settings) -> &str {
    settings.kinds.first().and_then(|kind| kind.extension.rsplit('.').next()).unwrap_or_default()
}

fn names_folders(config: &Config, key: &str) -> bool {
    let Some((alias, setting)) = key.strip_prefix("transforms.").and_then(|rest| rest.split_once('.')) else {
        return key == "file.name.template";
    };
    let class = config.get(&format!("transforms.{alias}.type"));
    setting != "type" && class.is_some_and(|class| class.trim().ends_with("Router"))
}
