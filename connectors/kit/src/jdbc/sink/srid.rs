//! Reports the columns that drop the spatial reference id (SRID) of a geometry. Most geometries have none, so only a value can
//! show the loss.

use super::{
    Settings,
    encode::structs::srid,
    plan::{Catalog, Plan, TableDescription},
    route::Route,
};
use levada_connector_api::{Diagnostic, SinkRecord, Struct, Value};
use std::{
    collections::BTreeSet,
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

/// The messages about the columns that have dropped an SRID since the task started.
#[derive(Default)]
pub(super) struct LostSrids(BTreeSet<String>);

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
            let text = format!(
                "column {name} of table {table} cannot hold the SRID of its geometries, which is lost; {remedy}, restart the \
                 task, and run `levada resync SOURCE TABLE`. To accept the loss, set rounding.allowed=true"
            );
            if self.0.len() < MAX_REPORTED && self.0.insert(text.clone()) {
                tracing::warn!("{text}");
            }
        }
    }

    pub(super) fn problems(&self, settings: &Settings) -> Vec<Diagnostic> {
        self.0
            .iter()
            .map(|text| if settings.rounding { Diagnostic::note(text) } else { Diagnostic::degraded(text) })
            .collect()
    }
}
