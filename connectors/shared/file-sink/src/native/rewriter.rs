//! Applies plans to the parts of a record that a file holds.

use super::plan::{Plan, Planner, Target};
use levada_connector_api::{Schema, SinkRecord, Value, block::StructRef};
use levada_formats::{Format, ParquetColumns, ParquetSplitter, Result};
use std::sync::Arc;

/// The settings of `native.types=true`.
#[derive(Clone, Copy, Debug)]
pub struct NativeTypes {
    /// The scale of decimals that have none in their schema.
    pub decimal_scale: i32,
    /// `native.types.adaptive`.
    pub is_adaptive: bool,
    /// `native.types.uuid`.
    pub has_uuid_type: bool,
    /// `native.types.portable`.
    pub is_portable: bool,
}

impl NativeTypes {
    pub(super) fn planner(self, format: &Format) -> Planner {
        Planner {
            target: Target::of(format),
            decimal_scale: self.decimal_scale,
            keeps_precision: self.is_adaptive,
            has_uuid_type: self.has_uuid_type && !self.is_portable,
            is_portable: self.is_portable,
        }
    }
}

/// Rewrites the records of one file.
#[derive(Debug)]
pub(crate) struct Rewriter {
    key: Option<Part>,
    value: Option<Part>,
}

/// Rewrites keys or values.
#[derive(Debug)]
struct Part {
    planner: Planner,
    /// The last schema and its plan.
    last: Option<(Arc<Schema>, Option<Plan>)>,
}

impl Rewriter {
    /// Rewrites keys, values or both for a file format. Returns `None` if there is nothing to rewrite.
    pub(crate) fn new(settings: NativeTypes, format: &Format, keys: bool, values: bool) -> Option<Self> {
        let planner = settings.planner(format);
        let part = |enabled: bool| enabled.then_some(Part { planner, last: None });
        let (key, value) = (part(keys), part(values));
        (key.is_some() || value.is_some()).then_some(Self { key, value })
    }

    /// The record with native types.
    pub(crate) fn rewrite(&mut self, record: &SinkRecord) -> Result<SinkRecord> {
        let mut record = record.clone();
        if let Some(part) = &mut self.key {
            part.rewrite(&mut record.key_schema, &mut record.key)?;
        }
        if let Some(part) = &mut self.value {
            part.rewrite(&mut record.value_schema, &mut record.value)?;
        }
        Ok(record)
    }

    /// Adds values to a file with native types, as [`ParquetSplitter::push_rows`] does. The rows are not copied.
    pub(crate) fn push_rows(
        &mut self,
        schema: &Arc<Schema>,
        rows: &[StructRef<'_>],
        splitter: &mut ParquetSplitter,
        file: &mut ParquetColumns,
    ) -> Option<usize> {
        let plan = match &mut self.value {
            Some(part) => part.plan(schema).ok()?,
            None => None,
        };
        let (schema, plans) = match plan {
            Some(plan) => (&plan.schema, plan.fields()?),
            None => (schema, &[][..]),
        };

        splitter.push_rows(file, schema, rows, |field, rows, index| match plans.get(index) {
            Some(Some(plan)) => plan.fill(field, rows, index),
            _ => field.copy(rows, index),
        })
    }
}

impl Part {
    fn plan(&mut self, given: &Arc<Schema>) -> Result<Option<&Plan>> {
        match &mut self.last {
            Some((known, _)) if Arc::ptr_eq(known, given) => {}
            Some((known, _)) if **known == **given => *known = Arc::clone(given),
            last => *last = Some((Arc::clone(given), self.planner.plan(given)?)),
        }
        Ok(self.last.as_ref().and_then(|(_, plan)| plan.as_ref()))
    }

    fn rewrite(&mut self, schema: &mut Option<Arc<Schema>>, value: &mut Value) -> Result<()> {
        let given = match (&*schema, &*value) {
            (Some(schema), _) => schema,
            (None, Value::Struct(structure)) => &structure.schema,
            (None, _) => return Ok(()),
        };
        if let Some(plan) = self.plan(given)? {
            *value = plan.apply(value)?;
            *schema = Some(Arc::clone(&plan.schema));
        }
        Ok(())
    }
}
