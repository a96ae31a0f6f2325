//! Writes records that are replayed into a table with a second unique index.
//!
//! After a crash, the table already holds the result of some records. An old version of one row can then collide with the
//! current version of another. Such a version is superseded by a later record, so the transaction is repeated without the
//! superseded values up to the collision. The records that remain there change nothing, and those after it keep their order.
//!
//! A value is omitted only if the record that supersedes it commits in the same transaction, so no change is lost.

use super::{
    isolate::Planned,
    schema::Plan,
    script::{Script, Step},
    statement::Values,
    target::Target,
    transaction::{self, Batch},
};
use crate::{
    catalog::Table,
    connection::Connection,
    error::{Class, Error, Result},
};
use levada_connector_api::TopicPartition;
use levada_connector_jdbc::sink::{InsertMode, batch::Job, event::Change};
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

enum Write {
    Truncate(Arc<Table>),
    Delete(Arc<Plan>, Values),
    Row(Arc<Plan>, Values, Remainder),
}

/// What later records leave of a row.
enum Remainder {
    All,
    Some(Values),
    Nothing,
}

/// Whether a replay could violate a unique index of this table.
pub(super) fn can_collide(target: &Target, table: &Table) -> bool {
    let is_other = |columns: &Vec<String>| table.unique_keys.iter().any(|index| index.columns != *columns);
    target.settings.insert_mode != InsertMode::Insert
        && table.unique_keys.first().is_some_and(|index| is_other(&index.columns))
}

/// Writes records in one transaction after they have violated a unique index. Returns false, with nothing written, if superseded
/// values are not the cause.
pub(super) async fn write(
    target: &Target,
    connection: &mut Connection,
    batch: &Batch<'_, '_>,
    planned: &[Planned<'_>],
    (tables, offsets): (&[Arc<Table>], &[(TopicPartition, i64)]),
) -> Result<bool> {
    let writes = writes(target, connection, planned)?;

    // The writes before this index omit their superseded values.
    let mut reduced = 0;
    while writes[reduced..].iter().any(is_superseded) || reduced > 0 {
        // The index after the write that is running.
        let mut reached = reduced;
        let attempt = async {
            transaction::begin(connection, batch, offsets).await?;
            transaction::run_steps(connection, steps(target, connection, &writes[..reduced], true)?).await?;
            for write in writes[reduced..].chunks(1) {
                reached += 1;
                transaction::run_steps(connection, steps(target, connection, write, false)?).await?;
            }
            transaction::finish(connection, tables).await
        };
        let attempted: Result<(), Error> = Box::pin(attempt).await;
        match attempted {
            Ok(()) => return Ok(true),
            Err(error) if error.class() == Class::Row => {
                transaction::roll_back(connection).await?;
                if !error.is_duplicate() || !writes[reduced..reached].iter().any(is_superseded) {
                    break;
                }
                reduced = reached;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// Whether later records supersede values of earlier ones.
pub(super) fn has_superseded_values(target: &Target, connection: &Connection, planned: &[Planned<'_>]) -> Result<bool> {
    Ok(writes(target, connection, planned)?.iter().any(is_superseded))
}

fn is_superseded(write: &Write) -> bool {
    matches!(write, Write::Row(.., Remainder::Some(_) | Remainder::Nothing))
}

/// The writes of the records, with their remainders. There are none if a table has no key.
fn writes(target: &Target, connection: &Connection, planned: &[Planned<'_>]) -> Result<Vec<Write>> {
    let mut writes = Vec::new();
    for Planned { record, job, .. } in planned {
        match job {
            Job::Truncate(table) => writes.push(Write::Truncate(Arc::clone(table))),
            Job::Row(_, plan) if plan.is_keyless => return Ok(Vec::new()),
            Job::Row(change, plan) => {
                let mut values = Values::default();
                values.encode(target, plan, record, change)?;
                writes.push(match change {
                    Change::Delete => Write::Delete(Arc::clone(plan), values),
                    _ => Write::Row(Arc::clone(plan), values, Remainder::All),
                });
            }
        }
    }

    find_remainders(connection, &mut writes);
    Ok(writes)
}

fn find_remainders(connection: &Connection, writes: &mut [Write]) {
    // For each row, the columns that later records set, or `None` if one deletes it.
    let mut later: HashMap<Vec<u8>, Option<HashSet<usize>>> = HashMap::new();
    let mut truncated = HashSet::new();
    let row = |plan: &Plan, values: &Values| {
        let mut row = plan.table.sql.clone().into_bytes();
        values.condition(connection.backend, plan, &mut row);
        row
    };
    for write in writes.iter_mut().rev() {
        match write {
            Write::Truncate(table) => drop(truncated.insert(table.sql.clone())),
            Write::Delete(plan, values) => drop(later.insert(row(plan, values), None)),
            Write::Row(plan, _, remainder) if truncated.contains(&plan.table.sql) => *remainder = Remainder::Nothing,
            Write::Row(plan, values, remainder) => {
                let Some(set) = later.entry(row(plan, values)).or_insert_with(|| Some(HashSet::new())) else {
                    *remainder = Remainder::Nothing;
                    continue;
                };
                if !set.is_empty() {
                    *remainder = values.without(plan, set).map_or(Remainder::Nothing, Remainder::Some);
                }
                set.extend(values.columns.iter().map(|index| plan.columns[*index].target));
            }
        }
    }
}

fn steps(target: &Target, connection: &Connection, writes: &[Write], is_reduced: bool) -> Result<Vec<Step>> {
    let (mut script, mode) =
        (Script::new(connection.backend, connection.max_packet_bytes), target.settings.insert_mode);
    for write in writes {
        match write {
            Write::Truncate(table) => script.truncate(Arc::clone(table)),
            Write::Delete(plan, values) => script.delete(plan, values)?,
            Write::Row(.., Remainder::Nothing) if is_reduced => {}
            Write::Row(plan, _, Remainder::Some(values)) if is_reduced => script.write(plan, values, mode, false)?,
            Write::Row(plan, values, _) => script.write(plan, values, mode, false)?,
        }
    }
    Ok(script.finish())
}
