//! Reads the values that events lack from their tables. As with Debezium, a value is the current one, which may be
//! newer than the event.

use super::database::{Database, is_worth_a_new_session};
use crate::{
    cdc::machine::{ReselectRequest, Reselected},
    error::{Error, Result},
    net::{Sql, identifier, literal},
};
use levada_connector_api::Bytes;
use std::fmt::Write;

/// Reads the rows of a request. The outer error means that no session could be opened.
pub(crate) async fn reselect(database: &mut Database<'_>, request: &ReselectRequest) -> Result<Result<Reselected>> {
    match read(&database.sql, request).await {
        Err(error) if is_worth_a_new_session(&error) => {
            database.reconnect().await?;
            Ok(read(&database.sql, request).await)
        }
        other => Ok(other),
    }
}

async fn read(sql: &Sql, request: &ReselectRequest) -> Result<Reselected> {
    let action = format!("values of table {} can't be read again", request.table.id);
    let (mut bytes, mut read) = (0, Reselected::default());
    let each = async |line: Bytes| {
        if bytes <= request.max_bytes {
            bytes += line.len();
            read.lines.push(line);
            return Ok(());
        }
        let place = line.split(|byte| *byte == b'\t').next().and_then(|text| str::from_utf8(text).ok()?.parse().ok());
        read.unread.push(place.ok_or_else(|| Error::Protocol("a row that was not asked for".to_owned()))?);
        Ok(())
    };
    sql.copy_out(&action, &statement(request), each).await?;
    Ok(read)
}

/// One query for all rows. The first column of each row is its index in the request.
fn statement(request: &ReselectRequest) -> String {
    let ReselectRequest { table, fields, keys, .. } = request;
    let key = table.row_key(request.by_event_key);
    let mut sql = "COPY (SELECT k.n".to_owned();
    for field in fields {
        let _ = write!(sql, ", t.{}", identifier(table.field_column(*field)));
    }
    sql.push_str(" FROM (VALUES ");
    for (place, texts) in keys.iter().enumerate() {
        let _ = write!(sql, "{}({place}", if place == 0 { "" } else { ", " });
        for (text, (_, type_text)) in texts.iter().zip(key) {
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
