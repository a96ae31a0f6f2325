//! The columns of each topic under `preset=json`, which all tasks share through the target.
//!
//! Each version is a small file that is created only if it does not exist. It appends columns, or with `widen.integers`
//! changes one of integers. So a name has types that readers unite exactly. A data file takes the earliest version that
//! holds its records, which is the same when the file is written again after a crash.

use super::{Layout, confine::confine};
use levada_connector_api::{ConnectorError, Result, TopicPartition};
use levada_formats::typing::{Column, ColumnType, Columns, Kind};
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
};

/// The most bytes that are read of a version (invariant 9).
pub const MAX_COLUMNS_BYTES: u64 = 8 << 20;
/// The topics whose columns are cached. A router may create new ones forever.
const MAX_TOPICS: usize = 1024;

/// Stores the versions. The caller repeats a call after a retriable error.
pub trait ColumnStore {
    /// Reads at most [`MAX_COLUMNS_BYTES`] of a file. `None` if it does not exist.
    fn read_columns(&self, name: &str) -> Result<Option<Vec<u8>>>;

    /// Creates a file atomically and durably. It is no error if the file exists, and that one stays.
    fn create_columns(&self, name: &str, content: &[u8]) -> Result<()>;
}

/// The known versions of one topic.
#[derive(Default)]
struct Versions {
    latest: Vec<Column>,
    /// The number of columns in each version.
    lengths: Vec<usize>,
    /// The earlier states of columns, oldest first.
    replaced: Vec<Replaced>,
}

/// A column as it was before a version changed it.
struct Replaced {
    version: usize,
    index: usize,
    column: Column,
}

impl Versions {
    fn push(&mut self, columns: Vec<Column>) {
        let earlier = std::mem::replace(&mut self.latest, columns);
        let follows = |(before, now): (&Column, &Column)| {
            before == now || (before.name == now.name && before.holds == ColumnType::Scalar(Kind::Integer))
        };

        if earlier.len() <= self.latest.len() && earlier.iter().zip(&self.latest).all(follows) {
            let version = self.lengths.len();
            let changed = earlier.into_iter().enumerate().filter(|(index, column)| *column != self.latest[*index]);
            self.replaced.extend(changed.map(|(index, column)| Replaced { version, index, column }));
        } else {
            // This happens if an earlier version was deleted and created again.
            self.lengths.fill(0);
            self.replaced.clear();
        }
        self.lengths.push(self.latest.len());
    }

    fn columns_of(&self, version: usize) -> Columns {
        let mut columns = self.latest[..self.lengths[version]].to_vec();
        for replaced in self.replaced.iter().rev().take_while(|replaced| replaced.version > version) {
            if let Some(column) = columns.get_mut(replaced.index) {
                column.clone_from(&replaced.column);
            }
        }
        columns.into()
    }

    /// The earliest version that `grow` does not change.
    fn sufficient(&self, grow: &dyn Fn(&mut Columns)) -> Option<Columns> {
        let if_sufficient = |version: &usize| {
            let columns = self.columns_of(*version);
            let mut grown = columns.clone();
            grow(&mut grown);
            (grown.all() == columns.all()).then_some(columns)
        };

        let versions: Vec<_> = (0..self.lengths.len()).collect();
        let first = versions.partition_point(|version| if_sufficient(version).is_none());

        // A column that has become a decimal no longer holds `7.0`, so a later version can be the insufficient one.
        versions[first..].iter().chain(versions.last()).find_map(if_sufficient)
    }
}

pub(super) struct ColumnLog {
    directory: String,
    topics: Mutex<HashMap<Arc<str>, Versions>>,
}

impl ColumnLog {
    /// The versions lie beside the topics' folders, under a name that readers of data files skip.
    pub(super) fn new(layout: &Layout) -> Self {
        const ANY_TOPIC: &str = "\0";
        let names = layout.name_range(&TopicPartition { topic: ANY_TOPIC.into(), partition: 0 });
        let prefix = names.map(|names| names.prefix()).unwrap_or_default();
        let shared = prefix.split(ANY_TOPIC).next().unwrap_or_default().trim_end_matches(|letter| letter != '/');
        Self { directory: format!("{shared}_levada-columns"), topics: Mutex::default() }
    }

    /// The latest known columns of a topic.
    pub(super) fn latest(&self, topic: &str) -> Columns {
        let topics = self.topics.lock().unwrap_or_else(PoisonError::into_inner);
        topics.get(topic).map(|versions| versions.latest.clone().into()).unwrap_or_default()
    }

    /// Stored columns to which `grow` adds nothing. A preview has no `store`.
    pub(super) fn resolve(
        &self,
        store: Option<&dyn ColumnStore>,
        topic: &Arc<str>,
        grow: &dyn Fn(&mut Columns),
    ) -> Result<Columns> {
        let mut topics = self.topics.lock().unwrap_or_else(PoisonError::into_inner);
        if topics.len() >= MAX_TOPICS {
            topics.clear();
        }
        let versions = topics.entry(Arc::clone(topic)).or_default();
        if let Some(store) = store
            && versions.lengths.is_empty()
        {
            self.catch_up(store, topic, versions)?;
        }

        // Each round adds or changes a column, also if another task's version wins, and both can happen only so often.
        loop {
            if let Some(columns) = versions.sufficient(grow) {
                return Ok(columns);
            }
            if let Some(store) = store
                && self.catch_up(store, topic, versions)?
            {
                continue;
            }

            let mut next = Columns::from(versions.latest.clone());
            grow(&mut next);
            let Some(store) = store else {
                versions.push(next.into());
                continue;
            };

            let name = self.next_name(topic, versions);
            store.create_columns(&name, &next.to_json())?;
            if !self.catch_up(store, topic, versions)? {
                return Err(ConnectorError::retriable(format!("{name} was written, but cannot be read yet")));
            }
        }
    }

    /// Reads the newer versions, and returns whether there were any.
    fn catch_up(&self, store: &dyn ColumnStore, topic: &str, versions: &mut Versions) -> Result<bool> {
        let known = versions.lengths.len();
        loop {
            let name = self.next_name(topic, versions);
            let Some(content) = store.read_columns(&name)? else { return Ok(versions.lengths.len() > known) };
            let columns = Columns::from_json(&content).ok_or_else(|| {
                ConnectorError::fatal(format!(
                    "{name} does not list columns; restore it, or delete its folder to have the types inferred again"
                ))
            })?;
            versions.push(columns.into());
        }
    }

    fn next_name(&self, topic: &str, versions: &Versions) -> Arc<str> {
        confine(&format!("{}/{topic}/{:04}", self.directory, versions.lengths.len() + 1), true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::Value;
    use levada_formats::typing::{Census, Rules, Widening};
    use std::cell::RefCell;

    #[derive(Default)]
    struct Memory(RefCell<HashMap<String, Vec<u8>>>);

    impl ColumnStore for Memory {
        fn read_columns(&self, name: &str) -> Result<Option<Vec<u8>>> {
            Ok(self.0.borrow().get(name).cloned())
        }

        fn create_columns(&self, name: &str, content: &[u8]) -> Result<()> {
            self.0.borrow_mut().entry(name.to_owned()).or_insert_with(|| content.to_vec());
            Ok(())
        }
    }

    #[test]
    fn tasks_agree_on_types_and_a_repeated_file_gets_its_first_columns() {
        let store = Memory::default();
        let task = || ColumnLog { directory: "columns".to_owned(), topics: Mutex::default() };
        let names = |log: &ColumnLog, value: Value| {
            let mut census = Census::new(Rules::FLAT);
            census.add(&Value::Map(vec![(Value::string("n"), value)]));
            log.resolve(Some(&store), &"t".into(), &|columns| columns.grow(&census)).unwrap().paths(|_| true)
        };

        let first = task();
        assert_eq!(names(&first, Value::Int64(1)), ["n"]);
        assert_eq!(names(&task(), Value::string("a")), ["n", "n__text"]);
        assert_eq!(names(&first, Value::Boolean(true)), ["n", "n__text", "n__boolean"]);
        assert_eq!(names(&task(), Value::Int64(1)), ["n"]);
    }

    #[test]
    fn integers_gain_fractions_unless_an_earlier_one_would_be_rounded() {
        let (small, large, fraction) = (Value::Int64(1), Value::Int64((1 << 53) + 1), Value::Float64(0.5));
        for (values, expected) in [
            ([&small, &fraction, &small], [&[Kind::Integer][..], &[Kind::Double], &[Kind::Integer]]),
            ([&small, &large, &fraction], [&[Kind::Integer], &[Kind::Integer], &[Kind::Integer, Kind::Double]]),
            ([&small, &fraction, &large], [&[Kind::Integer], &[Kind::Double], &[Kind::Double, Kind::Integer]]),
        ] {
            // The first task writes the first and the last file, and knows nothing of the second.
            let store = Memory::default();
            let tasks = [(); 2].map(|()| ColumnLog { directory: "columns".to_owned(), topics: Mutex::default() });

            for (number, (value, kinds)) in values.into_iter().zip(expected).enumerate() {
                let mut census = Census::new(Rules { widens: Widening::IfExact, ..Rules::FLAT });
                census.add(&Value::Map(vec![(Value::string("n"), value.clone())]));
                let columns = tasks[number % 2].resolve(Some(&store), &"t".into(), &|columns| columns.grow(&census));

                let found: Vec<_> = Vec::from(columns.unwrap()).into_iter().map(|column| column.holds).collect();
                assert_eq!(found, kinds.iter().copied().map(ColumnType::Scalar).collect::<Vec<_>>(), "{values:?}");
            }
        }
    }
}
