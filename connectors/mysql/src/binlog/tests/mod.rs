//! Tests of the decoder without a server, and a short notation for events.

mod framing;
mod gtids;
mod recorded;
mod statements;

use super::{Body, Event, Image, Statement, TableName};
use crate::datatype::{Codec, TypeOptions};
use levada_connector_api::{Schema, Value};
use std::collections::HashMap;

/// Bytes are hexadecimal, unless the schema is a Decimal.
pub(crate) fn shown(value: &Value, schema: Option<&Schema>) -> String {
    let list = |values: &[Value]| format!("[{}]", values.iter().map(|v| shown(v, None)).collect::<Vec<_>>().join(", "));
    match (value, schema.and_then(Schema::scale)) {
        (Value::Bytes(unscaled), Some(scale)) => {
            let mut text = Vec::new();
            levada_java_compat::decimal::write_plain(unscaled, scale, &mut text);
            String::from_utf8(text).unwrap()
        }
        (Value::Bytes(bytes), None) => hex::encode(bytes),
        (Value::Float32(number), _) => format!("{number:?}"),
        (Value::Float64(number), _) => format!("{number:?}"),
        (Value::Array(values), _) => list(values),
        (Value::Struct(fields), _) => list(&fields.values),
        (Value::Null, _) => "null".to_owned(),
        _ => value.to_text(None),
    }
}

pub(super) fn statement_summary(statement: &Statement) -> String {
    let names = |tables: &[TableName]| tables.iter().fold(String::new(), |text, table| format!("{text} {table}"));
    let flag = |is_set: bool, word: &'static str| if is_set { word } else { "" };
    match statement {
        Statement::XaStart(xid) => format!("XaStart {xid}"),
        Statement::XaEnd(xid) => format!("XaEnd {xid}"),
        Statement::XaCommit(xid) => format!("XaCommit {xid}"),
        Statement::XaRollback(xid) => format!("XaRollback {xid}"),
        Statement::Truncate(table) => format!("Truncate {table}"),
        Statement::Rename { pairs, is_conditional } => {
            let kind = if *is_conditional { "Rename?" } else { "Rename" };
            pairs.iter().fold(kind.to_owned(), |text, (old, new)| format!("{text} {old} {new}"))
        }
        Statement::AlterTable { table, renamed_to, moves_rows, other } => {
            format!(
                "Alter {table}{}{}{}",
                names(renamed_to.as_slice()),
                flag(*moves_rows, " moves"),
                names(other.as_slice())
            )
        }
        Statement::CreateTable { table, replaces, begins } => {
            format!("Create {table}{}{}", flag(*replaces, " replaces"), flag(*begins, " begins"))
        }
        Statement::DropTables(tables) => format!("Drop{}", names(tables)),
        Statement::Change(tables) => format!("Change{}", names(tables)),
        other => format!("{other:?}"),
    }
}

/// A line for each change, statement and transaction boundary. A missing value is `?`, and an error is its message.
pub(crate) fn summary(events: &[Event]) -> Vec<String> {
    let image = |image: Option<Image>| {
        let Some(Image { values, missing, .. }) = image else { return String::new() };
        let value = |at: usize| if missing.contains(&at) { "?".to_owned() } else { shown(&values[at], None) };
        format!(" {}", (0..values.len()).map(value).collect::<Vec<_>>().join(","))
    };
    let (mut lines, mut tables) = (Vec::new(), HashMap::new());
    for event in events {
        match &event.body {
            Body::Gtid(gtid) if gtid.begins => {
                lines.push(gtid.xa.as_ref().map_or("Begin".to_owned(), |xid| format!("XaStart {xid}")));
            }
            Body::Query(query) if query.statement != Statement::Other => {
                lines.push(statement_summary(&query.statement));
            }
            Body::Commit => lines.push("Commit".to_owned()),
            Body::XaPrepare { xid, one_phase } => lines.push(format!("XaPrepare {xid} {one_phase}")),
            Body::Incident { message } => lines.push(format!("Incident {message}")),
            Body::TableMap(map) => match map.columns() {
                Ok(table) => {
                    let codec = |column| Codec::new(column, &TypeOptions::default()).unwrap_or(Codec::skip(column));
                    let codecs: Vec<_> = table.columns.iter().map(codec).collect();
                    tables.insert(map.table_id, (format!("{}.{}", map.database, map.table), codecs));
                }
                Err(error) => lines.push(error.to_string()),
            },
            Body::Rows(rows) => {
                let (Some((name, codecs)), mut rows) = (tables.get(&rows.table_id), rows.clone()) else { continue };
                lines.extend(std::iter::from_fn(|| rows.next_change(codecs).transpose()).map(|change| match change {
                    Ok(change) => format!("{name}{} ->{}", image(change.before), image(change.after)),
                    Err(error) => error.to_string(),
                }));
            }
            _ => {}
        }
    }
    lines
}
