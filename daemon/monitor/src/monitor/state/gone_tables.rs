//! The tables that CDC sources no longer capture, which no repair or resynchronization reaches any more.

use crate::pipeline::{Chain, Profile};
use levada_table_sync::TableRecord;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The names of one source's gone tables, and their topics after its transforms.
pub(crate) type GoneNames = Arc<BTreeSet<String>>;

/// Only a source's owner has its tables. Any other worker reads the stored offsets, and only while a report depends on them.
#[derive(Default)]
pub(crate) struct GoneTables {
    /// The sources that were asked for since the last read began.
    wanted: Mutex<BTreeSet<String>>,
    /// The result of each source's last read.
    read: Mutex<BTreeMap<String, GoneNames>>,
}

impl GoneTables {
    pub(crate) fn has_wanted(&self) -> bool {
        !self.wanted.lock().is_empty()
    }

    pub(crate) fn take_wanted(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.wanted.lock())
    }

    /// Takes the tables in a source's stored offsets.
    pub(crate) fn replace(&self, source: &Profile, records: &[TableRecord]) {
        self.read.lock().insert(source.name.clone(), Arc::new(gone_of(source, records)));
    }

    pub(super) fn forget(&self, source: &str) {
        self.read.lock().remove(source);
    }

    /// Those of the last read, which has them read again.
    pub(crate) fn last_read(&self, source: &str) -> GoneNames {
        self.wanted.lock().insert(source.to_owned());
        self.read.lock().get(source).cloned().unwrap_or_default()
    }
}

/// Whether a source has stored a table under its present `topic.prefix`. The offsets of an earlier one stay.
pub(crate) fn is_of(source: &Profile, record: &TableRecord) -> bool {
    source.declaration.cdc_prefix.as_ref() == Some(&record.server)
}

/// The names and topics of the gone tables among a source's `records`.
pub(crate) fn gone_of(source: &Profile, records: &[TableRecord]) -> BTreeSet<String> {
    if !records.iter().any(|record| record.is_gone) {
        return BTreeSet::new();
    }

    // Most transforms whose route is unknown keep the topic.
    let chain = Chain::of(source);
    let route = |topic: &str| chain.route(topic).unwrap_or_else(|| topic.to_owned());
    gone_names(records.iter().filter(|record| is_of(source, record)), route)
}

/// A topic that another table shares still gets rows, so its tables are left out.
fn gone_names<'a>(records: impl Iterator<Item = &'a TableRecord>, route: impl Fn(&str) -> String) -> BTreeSet<String> {
    let (gone, captured): (Vec<_>, Vec<_>) = records.partition(|record| record.is_gone);
    let fed: BTreeSet<_> = captured.iter().map(|record| route(&record.topic)).collect();

    let names = gone.iter().map(|record| [route(&record.topic), record.table.clone()]);
    names.filter(|[topic, _]| !fed.contains(topic)).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_gone_while_no_table_feeds_it() {
        let record = |name: &str, is_gone| TableRecord {
            table: name.to_owned(),
            topic: format!("shop.{name}"),
            is_gone,
            ..TableRecord::default()
        };
        let records = [record("old", true), record("new", false)];

        assert_eq!(gone_names(records.iter(), str::to_owned), ["old", "shop.old"].map(str::to_owned).into());
        assert!(gone_names(records.iter(), |_| "shared".to_owned()).is_empty());
    }
}
