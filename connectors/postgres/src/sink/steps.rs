//! Groups a batch's records into steps, and keeps their order within each table.

use super::{
    catalog::Plan, config::InsertMode, database::Postgres, first_load::Load, rows::Rows, schema::Table, write::Writer,
};
use crate::error::Error;
use levada_connector_api::SinkRecord;
use levada_connector_jdbc::sink::{
    batch::Job,
    event::{Change, Placeholder},
};
use std::{collections::HashMap, sync::Arc};

/// A record that requires a write.
pub(super) struct Planned<'a> {
    /// The record's index in the batch.
    pub index: usize,
    pub record: &'a SinkRecord,
    pub job: Job<'a, Postgres>,
}

/// One write to one table.
pub(super) enum Step {
    Rows(Box<Rows>),
    Truncate(Arc<Table>),
    /// Deletes all rows of a mirrored table. Unlike `TRUNCATE`, that works if a foreign key references the table.
    Clear(Arc<Table>),
}

impl Step {
    /// The description of its failure and its statement, for a step that empties `table`.
    pub(super) fn emptying(&self, table: &Table) -> (String, String) {
        let verb = if matches!(self, Self::Clear(_)) { "DELETE FROM" } else { "TRUNCATE" };
        (format!("table {} can't be emptied", table.name), format!("{verb} {}", table.rows_sql()))
    }
}

/// Groups records by table until their rows have `limit` bytes. Also returns the number of records consumed.
pub(super) fn steps<'p, 'a: 'p>(
    planned: impl Iterator<Item = &'p Planned<'a>>,
    limit: usize,
    database: &Postgres,
    bad: &mut Vec<(usize, String)>,
) -> (Vec<Step>, usize) {
    let mut steps: Vec<Step> = Vec::new();
    let mut last: HashMap<u32, usize> = HashMap::new();
    let (mut bytes, mut taken_in) = (0, 0);
    for entry in planned {
        if bytes >= limit {
            break;
        }
        taken_in += 1;
        match &entry.job {
            Job::Truncate(table) => {
                last.insert(table.oid, steps.len());
                let step = if database.settings.mirror.is_some() { Step::Clear } else { Step::Truncate };
                steps.push(step(Arc::clone(table)));
            }
            Job::Row(change, plan) => {
                let rows = rows_for(&mut steps, &mut last, plan, change);
                let Some(rows) = rows else { continue };
                let before = rows.bytes();
                let taken = rows.add(plan, entry.record, change, &database.placeholder);
                bytes += rows.bytes() - before;
                if let Err(reason) = taken {
                    bad.push((entry.index, reason));
                }
            }
        }
    }
    (steps, taken_in)
}

impl Planned<'_> {
    /// The description of its table.
    pub(super) fn table(&self) -> &Arc<Table> {
        match &self.job {
            Job::Row(_, plan) => &plan.table,
            Job::Truncate(table) => table,
        }
    }

    /// Whether [`Self::row_key`] shows which other records have to keep their order with this one.
    pub(super) fn has_exact_key(&self) -> bool {
        let Job::Row(_, plan) = &self.job else { return false };
        let is_loose = |key: &usize| plan.table.columns.get(*key).is_some_and(|column| column.loose);
        !plan.is_keyless && !plan.keys.iter().any(is_loose)
    }

    /// Identifies the record's row by table and encoded key. Returns `None` for a truncation, or if there is no valid
    /// key.
    pub(crate) fn row_key(&self, placeholder: &Placeholder) -> Option<(u32, Box<[u8]>)> {
        let Job::Row(change, plan) = &self.job else { return None };
        if plan.keys.is_empty() {
            return None;
        }
        let mut rows = Rows::new(Arc::clone(&plan.table), Arc::clone(&plan.keys), InsertMode::Upsert, false);
        let taken = rows.add(plan, self.record, change, placeholder);
        taken.ok().and_then(|()| rows.first_key()).map(|key| (plan.table.oid, key))
    }
}

/// The buffer for a change: the table's latest buffer if it accepts the change, or else a new one.
fn rows_for<'s>(
    steps: &'s mut Vec<Step>,
    last: &mut HashMap<u32, usize>,
    plan: &Plan,
    change: &Change<'_>,
) -> Option<&'s mut Rows> {
    let delete = matches!(change, Change::Delete) && !plan.is_keyless;
    let fitting = last.get(&plan.table.oid).copied();
    let fits = fitting.is_some_and(|at| matches!(steps.get(at), Some(Step::Rows(rows)) if rows.takes(plan, delete)));
    let at = match fitting {
        Some(at) if fits => at,
        _ => {
            let rows = Rows::new(Arc::clone(&plan.table), Arc::clone(&plan.keys), plan.mode, delete);
            steps.push(Step::Rows(Box::new(rows)));
            last.insert(plan.table.oid, steps.len() - 1);
            steps.len() - 1
        }
    };
    match steps.get_mut(at) {
        Some(Step::Rows(rows)) => Some(rows),
        _ => None,
    }
}

/// Runs the steps in order.
pub(super) async fn run(mut writer: Writer<'_>, steps: &[Step]) -> Result<(), Error> {
    for step in steps {
        match step {
            Step::Rows(rows) => writer.rows(rows).await?,
            Step::Truncate(table) | Step::Clear(table) => {
                let (action, sql) = step.emptying(table);
                writer.session.run(&action, &sql).await?;
                writer.loads.set(table, Load::Running);
            }
        }
    }
    Ok(())
}
