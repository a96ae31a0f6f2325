//! Topic names that transforms take from a record's content.

use crate::ConnectRecord;
use levada_connector_api::{ConnectorError, Result};
use std::{collections::HashSet, sync::Arc};

/// Names that are kept; beyond that, all are forgotten.
const CAPACITY: usize = 1024;

/// Checks each name once, and lets the records of one topic share it.
#[derive(Debug, Default)]
pub(crate) struct TopicNames(HashSet<Arc<str>>);

impl TopicNames {
    /// The topic `name`, which the configuration key `key` chose for `record`. An invalid name is an error of that record. A sink
    /// may use any name that is not empty, since there it names a table or a directory.
    pub(crate) fn get<R: ConnectRecord>(&mut self, name: &str, record: &R, key: &str) -> Result<Arc<str>> {
        if let Some(known) = self.0.get(name) {
            return Ok(Arc::clone(known));
        }
        let is_sink = record.offset().is_some();
        let is_legal = |c: char| is_sink || c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        if !(1..=249).contains(&name.len()) || matches!(name, "." | "..") || !name.chars().all(is_legal) {
            return Err(ConnectorError::data(format!(
                "{key} gives an invalid topic name for this record; a name has 1 to 249 characters out of a-z, A-Z, 0-9, \
                 '.', '_' and '-'"
            )));
        }
        if self.0.len() == CAPACITY {
            self.0.clear();
        }
        let name = Arc::<str>::from(name);
        self.0.insert(Arc::clone(&name));
        Ok(name)
    }
}
