//! The mask of the tables' third column. Its rule has only the first names of the tables and of that column.

use crate::database::{Database, SourceTable};
use levada_connector_api::{Config, ConnectorConfig, SourceOffset, SourcePartition};
use levada_connector_debezium::{
    config::CaptureConfig,
    filter::Filters,
    pattern::Choice,
    redaction::{Redaction, SeenColumn, SeenTable},
};
use levada_table_sync::source::TableCopy;

const PREFIX: &str = "p";
const MASKED: usize = 3;

pub(crate) type StoredMasks = Vec<(SourcePartition, SourceOffset)>;

pub(crate) struct Masks(Redaction);

fn columns(renames: u64) -> [String; 3] {
    ["id".to_owned(), "value".to_owned(), format!("secret{renames}")]
}

fn see(table: &SourceTable) -> SeenTable {
    let column = |(name, number)| SeenColumn { number, name, is_text: number == MASKED, ..SeenColumn::default() };
    let columns = columns(table.column_renames).into_iter().zip(1..).map(column).collect();
    SeenTable { id: table.id, namespace: "s".to_owned(), name: table.name.clone(), columns, ..SeenTable::default() }
}

impl Masks {
    pub(crate) fn load(stored: &StoredMasks) -> Self {
        let keys = [("topic.prefix", PREFIX), ("column.mask.with.3.chars", "s.a.secret0,s.b.secret0")];
        let raw = Config::from(keys.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let filters =
            Filters::new(&CaptureConfig::parse(&raw).unwrap(), Choice::default(), |_, _| false).with_masks(&raw);
        filters.redaction.load(PREFIX, stored);
        Self(filters.redaction)
    }

    pub(crate) fn store(&self, stored: &mut StoredMasks) {
        for (partition, offset) in self.0.take_unstored(PREFIX) {
            stored.retain(|(known, _)| *known != partition);
            stored.push((partition, offset));
        }
    }

    pub(crate) fn scan(&self, database: &Database) {
        self.0.observe(&database.tables.each_ref().map(see), None);
    }

    /// Whether a row that is sent now has the column in clear. It was written after this many `renames` of the column. The columns
    /// of a row that `is_skipped` have no numbers.
    pub(crate) fn reveals(&self, database: &Database, copy: &TableCopy, renames: u64, is_skipped: bool) -> bool {
        let (id, name, columns) = (copy.table_id, ("s", copy.name.as_str()), columns(renames));
        let present: Vec<_> = database.tables.iter().filter(|table| table.id == id).map(see).collect();
        self.0.observe(&present, Some(id));
        if is_skipped {
            return self.0.announced(id, name, &columns.each_ref().map(String::as_str))[MASKED - 1].is_intact();
        }
        assert!(self.0.numbered(id, name, 2, "value").is_intact(), "another column is hidden");
        self.0.numbered(id, name, MASKED, &columns[MASKED - 1]).is_intact()
    }
}
