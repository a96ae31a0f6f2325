//! Finds the column whose value the server rejected. PostgreSQL's data exceptions (class 22) do not name it.

use super::{
    rows::{CellText, Rows},
    schema::Column,
    session::Session,
};
use crate::error::{Error, Result};

/// Returns the message of `error`, and names the responsible column if it can be found. Each value of the first row is
/// tested against its column's type until the same error occurs. Needs an open transaction.
pub(super) async fn explain(session: &Session, rows: &Rows, error: &Error) -> Result<String> {
    let mut message = error.to_string();
    if !error.code().is_some_and(|code| code.starts_with("22")) {
        return Ok(message);
    }
    session.run("a savepoint can't be created", "SAVEPOINT levada").await?;
    for (index, column) in rows.table.columns.iter().enumerate() {
        let CellText::Text(text) = rows.cell(0, index) else { continue };
        match session.execute("a value can't be checked", &probe(column), &[text.to_vec()]).await {
            Ok(_) => {}
            Err(found @ Error::Server { .. }) => {
                if found.code() == error.code() {
                    message = format!("{message} in column {} of type {}", column.name, column.declared);
                }
                break;
            }
            Err(broken) => return Err(broken),
        }
    }
    session.run("a savepoint can't be used", "ROLLBACK TO levada; RELEASE levada").await?;
    Ok(message)
}

/// A statement that reads its parameter as the column would. A plain cast would truncate a string that is too long.
fn probe(column: &Column) -> String {
    if column.kind.is(&["json", "jsonb"]) {
        return format!("SELECT $1::text::{} IS NULL", column.declared);
    }
    format!("SELECT v IS NULL FROM json_to_record(json_build_object('v', $1::text)) AS r(v {})", column.declared)
}
