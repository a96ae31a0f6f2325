//! Finds the last file of each topic partition among the names in a target.

use super::{Catalog, CatalogError, Layout};
use levada_connector_api::{ConnectorError, Result, TopicPartition, cluster::BASE_STEP, verify::Written};
use regex::{Regex, escape};
use std::{collections::BTreeMap, ops::ControlFlow};

/// A longer listing is given up (invariant 9).
const MAX_NAMES: usize = 200_000;

/// The names of a layout's files.
#[derive(Debug)]
pub struct WrittenFiles {
    prefix: String,
    pattern: Regex,
}

impl WrittenFiles {
    /// `None` if the layout's names lack the topic, the partition or the offset.
    pub fn new(layout: &Layout) -> Option<Self> {
        let prefix = layout.prefix();
        let pattern = match layout {
            Layout::Directories { directory_delimiter, file_delimiter, .. } => {
                let (top, directory, file) = (escape(&prefix), escape(directory_delimiter), escape(file_delimiter));
                format!("{top}(?<topic>.+?){directory}.*{file}(?<partition>[0-9]+){file}(?<start>[0-9]+)")
            }
            Layout::Template { template, .. } => template.pattern()?,
        };
        let pattern = Regex::new(&format!(r"^{pattern}(\.[^/]*)?$")).ok()?;
        Some(Self { prefix, pattern })
    }

    /// The prefix of the names that matter.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The partition and the offset in a file's name.
    pub(super) fn parse(&self, name: &str) -> Option<(TopicPartition, i64)> {
        let found = self.pattern.captures(name)?;
        let place = TopicPartition { topic: found["topic"].into(), partition: found["partition"].parse().ok()? };
        Some((place, found["start"].parse().ok()?))
    }

    /// Lists a target, and returns where the last file of each partition begins.
    pub fn offsets(&self, catalog: &dyn Catalog) -> Result<Vec<(TopicPartition, Written)>> {
        let mut starts = BTreeMap::<_, i64>::new();
        let mut names = 0;
        let listed = catalog.list(&self.prefix, &mut |name| {
            if let Some((place, start)) = self.parse(name) {
                let last = starts.entry(place).or_default();
                *last = start.max(*last);
            }
            names += 1;
            if names > MAX_NAMES { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });

        match listed {
            Err(CatalogError::Failed(error)) => Err(error),
            Err(denied @ CatalogError::Denied) => Err(ConnectorError::fatal(denied.to_string())),
            Ok(()) if names > MAX_NAMES => {
                Err(ConnectorError::fatal(format!("the target has more than {MAX_NAMES} files")))
            }
            Ok(()) => {
                Ok(starts.into_iter().map(|(place, start)| (place, Written::LastFileAt(start % BASE_STEP))).collect())
            }
        }
    }
}
