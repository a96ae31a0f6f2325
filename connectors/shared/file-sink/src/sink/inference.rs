//! Infers the columns of one partition's schemaless files when they close. It does no I/O.
//!
//! Without a preset, the columns of the earlier files are stored with the committed offset. A file's schema then follows
//! from those and from its records, so it is the same when the file is written again after a crash.

use super::nested_nulls::TextFields;
use levada_connector_api::Value;
use levada_formats::typing::{Census, Column, Columns, EXTRA, RowBuilder, Rules};
use std::{
    collections::{BTreeMap, VecDeque},
    mem,
    sync::Arc,
};

/// Begins the word in the metadata of an offset. A checksum of the topic and the packed columns follow.
const PREFIX: &str = "columns=";
/// Leaves room for a boundary and for the other words. Larger columns are inferred for each file alone.
const MAX_WORD_BYTES: usize = 2400;

/// Where the columns of a closed file come from.
#[derive(Clone, Debug)]
pub(super) enum FileColumns {
    Known(Arc<RowBuilder>),
    /// From the [`super::column_log`], which must hold these values.
    Shared(Arc<Census>, Arc<TextFields>),
}

#[derive(Debug)]
pub(super) struct Inference {
    rules: Rules,
    /// The records of the open files, by their topic after the transforms.
    open: BTreeMap<Arc<str>, (Census, TextFields)>,
    /// The word that applies from each offset on.
    words: VecDeque<(i64, String)>,
}

impl Inference {
    pub(super) fn new(rules: Rules, metadata: &str) -> Self {
        // The stamp follows the words, and has names that come from users.
        let words = metadata.split_once(" {").map_or(metadata, |(words, _)| words);
        let word = words.split(' ').find(|word| word.starts_with(PREFIX)).unwrap_or_default();
        Self { rules, open: BTreeMap::new(), words: [(i64::MIN, word.to_owned())].into() }
    }

    /// Counts a value of an open file.
    pub(super) fn add(&mut self, topic: &Arc<str>, value: &Value) {
        let (census, texts) =
            self.open.entry(Arc::clone(topic)).or_insert_with(|| (Census::new(self.rules), TextFields::default()));
        census.add(value);
        texts.add(value);
    }

    /// The columns of the files that close at `end`, by topic.
    pub(super) fn close(&mut self, end: i64) -> BTreeMap<Arc<str>, FileColumns> {
        let mut closed = BTreeMap::new();
        for (topic, (census, texts)) in mem::take(&mut self.open) {
            let columns = if self.rules.is_flat {
                FileColumns::Shared(Arc::new(census), Arc::new(texts))
            } else {
                FileColumns::Known(Arc::new(RowBuilder::new(self.grow(&topic, &census, end), self.rules)))
            };
            closed.insert(topic, columns);
        }
        closed
    }

    fn grow(&mut self, topic: &str, census: &Census, end: i64) -> Columns {
        // Only what a restarted task would know may count.
        let prefix = format!("{PREFIX}{:x}:", const_fnv1a_hash::fnv1a_hash_str_32(topic));
        let stored = self.words.back().and_then(|(_, word)| Columns::unpack(word.strip_prefix(&prefix)?));
        let mut columns = stored.clone().unwrap_or_default();
        columns.grow(census);

        // If the new columns are too large, the next file starts from the earlier ones again.
        if stored.as_ref() != Some(&columns)
            && let Some(packed) = columns.pack()
            && prefix.len() + packed.len() <= MAX_WORD_BYTES
        {
            self.words.push_back((end, prefix + &packed));
        }
        columns
    }

    /// The word to commit with `offset`, which never decreases.
    pub(super) fn word_at(&mut self, offset: i64) -> &str {
        while self.words.get(1).is_some_and(|(from, _)| *from <= offset) {
            self.words.pop_front();
        }
        self.words.front().map_or("", |(_, word)| word)
    }
}

/// Whether the records of `census` have values that the first columns of their fields do not hold. The deletions with
/// which an import repairs its odd cells have none.
pub(super) fn needs_further_columns(columns: &Columns, census: &Census) -> bool {
    let is_first = |column: &Column| column.second_of.is_none() && column.name != EXTRA;
    let first: Vec<_> = columns.all().iter().filter(|column| is_first(column)).cloned().collect();

    let mut needed = Columns::from(first);
    needed.grow(census);
    !needed.all().iter().all(is_first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(inference: &mut Inference, field: &str, end: i64) -> Vec<String> {
        inference.add(&"t".into(), &Value::Map(vec![(Value::string(field), Value::Int64(1))]));
        let Some(FileColumns::Known(rows)) = inference.close(end).remove("t") else { panic!("no preset is set") };
        rows.columns().paths(|_| true)
    }

    #[test]
    fn a_file_has_the_same_columns_after_a_crash() {
        let mut first = Inference::new(Rules::NESTED, "");
        file(&mut first, "a", 1);
        assert_eq!(file(&mut first, "b", 2), ["a", "b"]);
        file(&mut first, "c", 3);

        let mut restarted = Inference::new(Rules::NESTED, &format!("levada-files/1 2 3 {}", first.word_at(1)));
        assert_eq!(file(&mut restarted, "b", 2), ["a", "b"]);
    }
}
