//! Compares the rows of two scans, by sorting their keys in the spill file.

use super::{
    pages::Pages,
    runs::{Entry, Location, Runs},
};
use crate::{error::Failure, row::KeyHasher};
use levada_connector_api::ConnectorError;
use levada_iceberg::LiveRows;
use std::sync::Arc;

/// The keys that are sorted in memory: 6 MiB.
const BATCH: usize = if cfg!(test) { 64 } else { 1 << 18 };
/// What an entry has in place of a file's number. The old rows of a key sort first.
const OLD: u32 = 0;
const NEW: u32 = 1;

/// Counts the rows of `old` that have no equal row of their own in `new`. `progress` gets the number of rows read so far.
pub(crate) fn count_missing(
    old: LiveRows,
    new: LiveRows,
    pages: Arc<Pages>,
    progress: impl Fn(u64) -> Result<(), ConnectorError>,
) -> Result<u64, Failure> {
    let (mut runs, mut batch, mut hasher) = (Runs::new(pages), Vec::new(), KeyHasher::new(""));
    for (file, mut rows) in [(OLD, old), (NEW, new)] {
        while let Some(values) = rows.next_row()? {
            batch.push(Entry { key: hasher.key(&values), location: Location { file, position: 0 } });
            if batch.len() == BATCH {
                runs.add(&mut batch, &|_| true)?;
                progress(runs.len())?;
            }
        }
    }
    runs.add(&mut batch, &|_| true)?;
    let (mut key, mut missing, mut unmatched) = (None, 0, 0_u64);
    runs.for_each(|entry| {
        if key.replace(entry.key) != Some(entry.key) {
            missing += std::mem::take(&mut unmatched);
        }
        unmatched = if entry.location.file == OLD { unmatched + 1 } else { unmatched.saturating_sub(1) };
    })?;
    Ok(missing + unmatched)
}
