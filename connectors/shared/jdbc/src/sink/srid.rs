//! Reports the columns that drop the spatial reference id (SRID) of a geometry. Most geometries have none, so only a value can
//! show the loss.

use super::{
    Settings,
    encode::structs::srid,
    event::row_schema,
    plan::{Catalog, Plan, TableDescription},
    route::Route,
};
use crate::kinds::LOST_SRID;
use levada_connector_api::{Diagnostic, SinkRecord, Struct, Value};
use levada_connector_mirror::{format::Description, resync_remedy};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
};

/// The maximum number of reported columns (invariant 9).
const MAX_REPORTED: usize = 100;

/// A column of a plan that receives geometries.
#[derive(Debug)]
pub struct SpatialColumn {
    /// Its index in the plan.
    pub(super) index: usize,
    pub(super) is_reported: AtomicBool,
}

/// The reports, by their ids, of the columns that have dropped an SRID since the task started.
#[derive(Default)]
pub(super) struct LostSrids(BTreeMap<String, Diagnostic>);

impl LostSrids {
    /// Checks a row that is about to be written.
    pub(super) fn check<D: Catalog>(&mut self, settings: &Settings, plan: &Plan<D>, record: &SinkRecord, row: &Struct) {
        for spatial in plan.spatial.iter().filter(|spatial| !spatial.is_reported.load(Ordering::Relaxed)) {
            let (column, mut scratch) = (&plan.columns[spatial.index], Value::Null);
            let Value::Struct(value) = column.source.read(record, Some(row), &mut scratch) else { continue };
            let Some(remedy) = srid(value).and_then(|_| D::srid_remedy(&plan.table, column, value)) else { continue };
            spatial.is_reported.store(true, Ordering::Relaxed);
            // During a reload, the plan has the staging table.
            let (names, route) = (plan.table.names(), Route::direct(settings, record).ok().flatten());
            let (name, table) = (names.names[column.target], route.as_ref().map_or(names.table, |route| &route.table));
            let source = record.value_schema.as_ref().and_then(|schema| Description::of(row_schema(schema))?.ok());
            let source = source.map_or_else(|| "TABLE".to_owned(), |source| source.qualified());
            let text = format!(
                "column {name} of table {table} cannot hold the SRID of its geometries, which is lost. To accept the loss, set rounding.allowed=true and dismiss this report"
            );
            let report = if settings.rounding {
                Diagnostic::note(text).with_occurrence(name)
            } else {
                // The worker stores it, because the next task does not see this row.
                Diagnostic::degraded(text).with_kind(LOST_SRID).observed(format!("{name} at {}", record.offset))
            };
            let report = report.with_table(table.to_string()).with_topic(&**record.original_topic()).with_remedy(
                resync_remedy(&format!("Otherwise {remedy}, restart the task, and run"), None, &source, None),
            );
            if self.0.len() < MAX_REPORTED && self.0.insert(report.id(), report.clone()).is_none() {
                tracing::warn!("{report}");
            }
        }
    }

    /// Takes the reports of another session.
    pub(super) fn take_from(&mut self, other: &mut Self) {
        let room = MAX_REPORTED.saturating_sub(self.0.len());
        self.0.extend(std::mem::take(&mut other.0).into_iter().take(room));
    }

    pub(super) fn problems(&self) -> Vec<Diagnostic> {
        self.0.values().cloned().collect()
    }
}
