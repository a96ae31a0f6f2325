//! Reads from the catalog which parts of a user-defined type could round a value.

use super::{
    encode::{ColumnType, Literal},
    session::Session,
};
use crate::error::{Error, Result};

/// The depth to which types may be nested (invariant 9).
const MAX_DEPTH: usize = 32;

/// The check for the array, composite, domain, range or multirange type `oid`.
pub(super) async fn load(session: &Session, action: &str, oid: u32) -> Result<Option<Literal>> {
    load_at(session, action, (oid, -1), 0).await
}

async fn load_at(
    session: &Session,
    action: &str,
    (oid, modifier): (u32, i32),
    depth: usize,
) -> Result<Option<Literal>> {
    if depth > MAX_DEPTH {
        return Err(Error::Setup(format!("{action}: a column's type is nested more than {MAX_DEPTH} levels deep")));
    }
    // Built-in ranges are known by name. Older servers lack `rngmultitypid`, so it is read through JSON.
    let query = format!(
        "SELECT t.typtype, p.oid, p.typname, x.modifier, \
         p.typtype IN ('c', 'd') OR p.typcategory = 'A' OR p.typtype IN ('r', 'm') AND p.oid >= 16384 \
         FROM pg_type t CROSS JOIN LATERAL (\
         SELECT atttypid, atttypmod, attnum FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped \
         UNION ALL SELECT t.typbasetype, t.typtypmod, 0 UNION ALL SELECT t.typelem, {modifier}, 0 WHERE t.typtype = 'b' \
         UNION ALL SELECT rngsubtype, -1, 0 FROM pg_range g WHERE t.oid::text IN (rngtypid::text, to_jsonb(g)->>'rngmultitypid')\
         ) x(id, modifier, place) JOIN pg_type p ON p.oid = x.id WHERE t.oid = {oid} ORDER BY x.place"
    );
    let (rows, mut parts) = (session.rows(action, &query).await?, Vec::new());
    for row in &rows {
        let (Some(Ok(oid)), Some(name), Some(Ok(modifier))) =
            (row.get(1).map(str::parse::<u32>), row.get(2), row.get(3).map(str::parse::<i32>))
        else {
            return Err(Error::Protocol("a row of the catalog without a type".to_owned()));
        };
        parts.push(if row.get(4) == Some("t") {
            Box::pin(load_at(session, action, (oid, modifier), depth + 1)).await?
        } else {
            Literal::of(&ColumnType {
                name: name.to_owned(),
                sql: name.to_owned(),
                element: None,
                modifier,
                composite: false,
            })
        });
    }
    Ok(match rows.first().and_then(|row| row.get(0)) {
        Some("c") => parts.iter().any(Option::is_some).then_some(Literal::Composite(parts)),
        Some("d") => parts.pop().flatten(),
        Some("r" | "m") => parts.pop().flatten().map(Box::new).map(Literal::Range),
        _ => parts.pop().flatten().map(Box::new).map(Literal::Array),
    })
}
