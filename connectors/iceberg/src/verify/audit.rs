//! What an audit needs from a table: whether its files exist, which of them a range needs, and what reading them costs.

use super::cells::DAY_MICROS;
use crate::{config::Settings, error::Failure};
use levada_connector_api::{
    Bytes, Result,
    verify::{KeyRange, Presence, ScanOptions, Usage},
};
use levada_iceberg::{
    DataFile, Error, Field, LiveFile, Table, Type,
    catalog::{Catalog, LoadedTable},
    storage::StorageError,
};
use std::{cell::Cell, collections::HashSet};

/// The estimated requests that load a table twice, and list the files of its snapshot.
const METADATA_REQUESTS: u64 = 8;
/// The estimated requests that load a table once.
pub(super) const REQUESTS_PER_LOAD: u64 = 3;
/// A data file's footer and its row groups are requested separately.
const REQUESTS_PER_FILE: u64 = 2;

/// The limits of a check's reads, and what those have cost.
#[derive(Default)]
pub(super) struct Reads {
    pub options: ScanOptions,
    pub usage: Cell<Usage>,
}

impl Reads {
    /// Counts the cost of reading these files, or fails if that exceeds the limit.
    pub(super) fn admit(&self, files: &[LiveFile]) -> Result<()> {
        let mut planned = Usage::new(0, METADATA_REQUESTS);
        for live in files {
            planned.add(Usage::new(live.file.size_bytes, REQUESTS_PER_FILE));
        }

        // Many data files may share one file of deletes.
        let mut counted = HashSet::new();
        for deletes in files.iter().flat_map(|live| &live.deletes) {
            planned.add(Usage::new(if counted.insert(&deletes.path) { deletes.size_bytes } else { 0 }, 1));
        }

        let mut usage = self.usage.get();
        let admitted = self.options.admit(planned, &mut usage);
        self.usage.set(usage);
        admitted
    }

    /// Checks the files of the table that `load` returns.
    pub(super) fn presence(
        &self,
        name: &str,
        settings: &Settings,
        load: &dyn Fn() -> Result<Option<LoadedTable>, Failure>,
    ) -> Result<Option<Presence>, Failure> {
        let Some(first) = self.find_losses(name, settings, load)? else { return Ok(None) };
        if first.lost_data_file.is_none() && !first.has_lost_metadata {
            return Ok(Some(first));
        }

        // Maintenance may have deleted the file after the table was loaded. The next version then no longer has it.
        Ok(self.find_losses(name, settings, load)?.filter(|second| *second == first))
    }

    fn find_losses(
        &self,
        name: &str,
        settings: &Settings,
        load: &dyn Fn() -> Result<Option<LoadedTable>, Failure>,
    ) -> Result<Option<Presence>, Failure> {
        let mut usage = self.usage.get();
        usage.add(Usage::new(0, METADATA_REQUESTS));
        self.usage.set(usage);

        let Some(loaded) = load()? else { return Ok(None) };
        let table = Table::new(loaded.metadata, loaded.storage, settings.write_properties.clone())?;

        let mut presence = Presence { table: name.to_owned(), ..Presence::default() };
        match table.missing_files(&settings.table(name).branch) {
            Ok(missing) => presence.lost_data_file = missing.into_iter().map(|file| file.path).min(),
            Err(Error::Storage(StorageError::NotFound { .. } | StorageError::NoBucket(_))) => {
                presence.has_lost_metadata = true;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(Some(presence))
    }
}

/// The result of a check of a table's files that has failed. A catalog that has lost its bucket can load no table.
pub(super) fn lost_or_failed(catalog: &dyn Catalog, table: &str, failure: Failure) -> Result<Option<Presence>> {
    if catalog.lacks_bucket() {
        return Ok(Some(Presence { table: table.to_owned(), has_lost_metadata: true, ..Presence::default() }));
    }
    Err(failure.of_table(table))
}

/// Whether the statistics of a file allow a row in the range, whose column is `field`.
pub(super) fn may_have_rows(file: &DataFile, field: &Field, range: &KeyRange) -> bool {
    let bound = |bounds: &[(i32, Bytes)]| {
        let (_, bytes) = bounds.iter().find(|(id, _)| *id == field.id)?;
        integer(bytes)
    };

    let bounds = bound(&file.metrics.lower_bounds).zip(bound(&file.metrics.upper_bounds));
    bounds.is_none_or(|(least, greatest)| may_overlap(&field.kind, range, least, greatest))
}

/// Whether any stored value of this type from `least` to `greatest` may be in the range.
pub(super) fn may_overlap(kind: &Type, range: &KeyRange, least: i64, greatest: i64) -> bool {
    match kind {
        Type::Int | Type::Long | Type::Timestamp | Type::Timestamptz => range.overlaps(least, greatest),
        Type::Date => range.overlaps(least.saturating_mul(DAY_MICROS), greatest.saturating_mul(DAY_MICROS)),
        _ => true,
    }
}

/// A column that was widened keeps the shorter bounds of its earlier files.
fn integer(bytes: &[u8]) -> Option<i64> {
    match <[u8; 4]>::try_from(bytes) {
        Ok(short) => Some(i32::from_le_bytes(short).into()),
        Err(_) => Some(i64::from_le_bytes(bytes.try_into().ok()?)),
    }
}
