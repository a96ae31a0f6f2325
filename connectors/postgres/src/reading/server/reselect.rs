//! Reads the values that events lack from their tables. A value is the table's present one, which may be newer than the event,
//! as with Debezium.

use super::database::{Database, is_worth_a_new_session};
use crate::{
    error::{Error, Result},
    event::Batch,
    net::{Sql, identifier, literal},
    reading::machine::{Capture, IncompleteRow, set_after},
    table::{RowError, Table},
};
use levada_connector_api::{Bytes, ErrorKind};
use std::{fmt::Write, sync::Arc};

/// Puts the values of `rows` into the batch, table by table, and about `most_bytes` of each table. Gives back the rows that there
/// was no room for.
pub async fn reselect(
    database: &mut Database<'_>,
    capture: &mut Capture,
    rows: Vec<IncompleteRow>,
    most_bytes: usize,
) -> Result<Vec<IncompleteRow>> {
    let Some(config) = &capture.incomplete.config else { return Ok(Vec::new()) };
    let mut groups: Vec<Vec<IncompleteRow>> = Vec::new();
    for row in rows {
        match groups.iter_mut().find(|group| group.first().is_some_and(|one| Arc::ptr_eq(&one.table, &row.table))) {
            Some(group) => group.push(row),
            None => groups.push(vec![row]),
        }
    }
    let mut left = Vec::new();
    for group in groups {
        let batch = &mut capture.output.batch;
        let answer = match read_group(&database.sql, batch, &group, config.event_key, most_bytes).await {
            Err(error) if is_worth_a_new_session(&error) => {
                database.reconnect().await?;
                read_group(&database.sql, batch, &group, config.event_key, most_bytes).await
            }
            other => other,
        };
        match answer {
            Ok(unread) => {
                let unread = group.into_iter().enumerate().filter(|(place, _)| unread.contains(place));
                left.extend(unread.map(|(_, row)| row));
            }
            // Another try may find the server, so no value is given up for that.
            Err(error) if error.kind() == ErrorKind::Retriable || config.fail => return Err(error),
            Err(error) => capture.output.warn(error.to_string()),
        }
    }
    left.sort_by_key(|row| row.record);
    Ok(left)
}

/// Reads the rows of one table. Gives the places in `group` of those that there was no room for.
async fn read_group(
    sql: &Sql,
    batch: &mut Batch,
    group: &[IncompleteRow],
    by_event_key: bool,
    most_bytes: usize,
) -> Result<Vec<usize>> {
    let Some(IncompleteRow { table, .. }) = group.first() else { return Ok(Vec::new()) };
    let mut fields: Vec<_> = group.iter().flat_map(|row| row.fields.iter().copied()).collect();
    fields.sort_unstable();
    fields.dedup();
    let statement = statement(table, &fields, table.row_key(by_event_key), group);
    let action = format!("values of table {} can't be read anew", table.id);
    let (mut bytes, mut unread) = (0, Vec::new());
    let copied = sql.copy_out(&action, &statement, async |line: Bytes| {
        let misfit = || Error::Protocol("a row that was not asked for".to_owned());
        let (place, values) =
            table.decode_fields(&line, &fields).map_err(|error: RowError| Error::Data(error.to_string()))?;
        let row = group.get(place).ok_or_else(misfit)?;
        if bytes > most_bytes {
            unread.push(place);
            return Ok(());
        }
        bytes += line.len();
        batch.grow(line.len());
        let record = batch.records.get_mut(row.record).ok_or_else(misfit)?;
        for (field, value) in fields.iter().zip(values).filter(|(field, _)| row.fields.contains(field)) {
            set_after(record, *field, value);
        }
        Ok(())
    });
    copied.await?;
    Ok(unread)
}

/// One query for all rows: each has its place in the group as its first column.
fn statement(table: &Table, fields: &[usize], key: &[(usize, String)], group: &[IncompleteRow]) -> String {
    let mut sql = "COPY (SELECT k.n".to_owned();
    for field in fields {
        let _ = write!(sql, ", t.{}", identifier(table.field_column(*field)));
    }
    sql.push_str(" FROM (VALUES ");
    for (place, row) in group.iter().enumerate() {
        let _ = write!(sql, "{}({place}", if place == 0 { "" } else { ", " });
        for (text, (_, type_text)) in row.key.iter().zip(key) {
            let _ = write!(sql, ", {}::{type_text}", literal(text));
        }
        sql.push(')');
    }
    sql.push_str(") AS k (n");
    for part in 0..key.len() {
        let _ = write!(sql, ", k{part}");
    }
    let _ = write!(sql, ") JOIN {} t ON true", table.id.quoted());
    for (part, (place, _)) in key.iter().enumerate() {
        let name = table.column_names().get(*place).map_or("", String::as_str);
        let _ = write!(sql, " AND t.{} = k.k{part}", identifier(name));
    }
    sql.push_str(") TO STDOUT");
    sql
}
