//! Notices that a bucket was missing, and has returned without the sink's target records.
//!
//! Missing records alone prove nothing, because lifecycle rules expire them too. So the worker stores a report while the
//! bucket is missing. That report outlasts a restart, and all tasks of the sink share it.

use super::{folders::Folders, reports};
use crate::{
    kinds::BUCKET_MISSING,
    sink::{Catalog, CatalogError, MissingBucket, writers::WriterContext},
};
use levada_connector_api::{ConnectorError, Result};
use std::sync::{Mutex, PoisonError};

/// The part of the task's problems that has the report.
const PART: &str = "bucket";

/// What one task of a change log knows about the existence of its bucket.
#[derive(Debug)]
pub(in crate::sink) struct BucketWatch {
    folders: Folders,
    /// Held during a check, so that no other thread writes a target record before that has ended.
    check: Mutex<()>,
}

impl BucketWatch {
    pub(in crate::sink) fn new(folders: Folders) -> Self {
        Self { folders, check: Mutex::default() }
    }
}

/// Reports the bucket if `error` says that it does not exist.
pub(in crate::sink) fn observe(error: &ConnectorError, shared: &WriterContext) {
    if shared.bucket_watch.is_some() && MissingBucket::has_caused(error) && !shared.problems.any(PART) {
        report_missing(shared);
    }
}

/// If the bucket was missing, reports whether it has lost the sink's files. Call it before a target record is written,
/// because that would look like one that has survived.
pub(super) fn check(catalog: &dyn Catalog, shared: &WriterContext) -> Result<()> {
    let Some(watch) = &shared.bucket_watch else { return Ok(()) };
    let _check = watch.check.lock().unwrap_or_else(PoisonError::into_inner);
    let withdraw = || shared.context.withdraw_diagnostic(&BUCKET_MISSING, reports::BUCKET_SERIES);

    // Only a withdrawal shows whether another task has stored the report, which must stay until the check has ended.
    if !shared.problems.any(PART) {
        if !withdraw() {
            return Ok(());
        }
        report_missing(shared);
    }

    let has_records = match watch.folders.has_written_folder(catalog, shared.context.connector()) {
        Ok(has_records) => has_records,
        Err(CatalogError::Denied) => false,
        Err(CatalogError::Failed(error)) => return Err(error),
    };

    // The loss is stored first, so that a crash cannot end both reports.
    let loss = (!has_records).then(|| reports::bucket_replaced(&catalog.root()));
    shared.problems.set(PART, Vec::from_iter(loss));
    shared.problems.set(PART, Vec::new());
    withdraw();
    Ok(())
}

fn report_missing(shared: &WriterContext) {
    if let Some(catalog) = shared.target.catalog() {
        shared.problems.set(PART, vec![reports::bucket_missing(&catalog.root(), shared.context.connector())]);
    }
}
