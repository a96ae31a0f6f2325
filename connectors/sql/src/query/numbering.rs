//! Notices that a table numbers its rows with ids that count as read, because it was recreated, truncated or restored.
//!
//! While the table's counter is below the position, the reader goes back to the counter. After the counter has passed it, a MySQL
//! table shows the change by another creation time together with another row at the position. Neither alone proves it: `ALTER TABLE`
//! changes the first, and an update the second. The position's `row_digest` holds a stamp of both, or, once rows may have been missed,
//! the negated id up to which they were. So the report lasts until the offset is changed.

use super::select::Select;
use crate::{connection::Connection, error::Result, literal};
use levada_connector_kit::jdbc::{
    Backend,
    query::{Job, Mode, Position, Settings, Upper},
};

/// The mark of a position up to which rows may have been missed.
pub(super) fn mark(position: Position) -> Option<i64> {
    position.row_digest.filter(|digest| *digest < 0)
}

/// Marks the rows up to `id` as possibly missed.
pub(super) fn set_mark(position: &mut Position, id: i64) {
    position.row_digest = mark(*position).into_iter().chain((id > 0).then(|| -id)).min();
}

/// The report for a marked position.
pub(super) fn problem(settings: &Settings, job: &Job, connector: &str) -> Option<String> {
    let id = mark(job.position).filter(|_| settings.mode == Mode::Incrementing)?.unsigned_abs();
    Some(format!(
        "{} was recreated or restored, or has reused ids, so rows up to id {id} may have been missed. Run `levada offsets reset \
         {connector} --stop` to read all tables again. To read only this table again, set \"incrementing\" in its offset to 0 and \
         remove \"row_digest\" with `levada offsets set`; removing only \"row_digest\" dismisses this report",
        job.target
    ))
}

/// Goes back to `counter`, the last id that the table has assigned, if that lies before the position. Returns whether it does.
pub(super) async fn follow_counter(
    connection: &mut Connection,
    select: &Select<'_>,
    position: &mut Position,
    counter: i64,
) -> Result<bool> {
    if position.incrementing.is_none_or(|last| last <= counter)
        || position.incrementing == select.settings.initial.incrementing
    {
        return Ok(false);
    }
    // A greater id was set explicitly, and would be read again on every poll.
    let rows = connection.rows(&select.target.action(), select.greatest_id_below(i64::MAX)).await?;
    if rows.first().and_then(|row| row.number(0)).is_some_and(|greatest| greatest > counter) {
        return Ok(false);
    }
    position.incrementing = Some(counter);
    set_mark(position, counter);
    Ok(true)
}

/// Prepares a read of a MySQL table by its `AUTO_INCREMENT` column.
pub(super) async fn prepare(
    connection: &mut Connection,
    select: &mut Select<'_>,
    position: &mut Position,
) -> Result<()> {
    let (target, backend) = (select.target, connection.backend);
    let Some(table) = target.table.as_ref().filter(|_| select.is_by_counter() && backend != Backend::Sqlite) else {
        return Ok(());
    };
    let (schema, name) = (literal::string(backend, &table.schema), literal::string(backend, &table.name));
    let of_table = format!("table_schema = {schema} AND table_name = {name}");
    // MySQL 8 would return a cached counter.
    let uncached = if backend == Backend::MySql { "/*!80003 SET information_schema_stats_expiry = 0 */; " } else { "" };
    let sql = format!(
        "{uncached}SELECT auto_increment - 1, CAST(create_time AS CHAR), (SELECT COUNT(*) FROM information_schema.columns \
         WHERE {of_table} AND extra LIKE '%auto_increment%' AND column_key IN ('PRI', 'UNI')) \
         FROM information_schema.tables WHERE {of_table}"
    );
    let Some(row) = connection.rows(&target.action(), sql).await?.pop() else { return Ok(()) };
    // Rows with one id must share their position.
    select.creation = (row.number(2) == Some(1)).then(|| i64::from(crc32c::crc32c(row.text(1).as_bytes()) & 0xfff));
    if let Some(counter) = row.number(0)
        && follow_counter(connection, select, position, counter).await?
    {
        return Ok(());
    }
    let Some((last, creation)) = position.incrementing.zip(select.creation).filter(|_| mark(*position).is_none())
    else {
        return Ok(());
    };
    let before = Position { incrementing: last.checked_sub(1), ..Position::default() };
    let top = connection.rows(&target.action(), select.sql(before, Upper::Id(last))).await?.pop();
    let top = top.and_then(|row| select.digest(&row.to_bytes()));
    match (position.row_digest, top) {
        (Some(known), Some(top)) if is_replaced(known, top) => set_mark(position, last),
        // The rows of a restore may still be loading.
        (Some(known), None) if known >> CREATION_SHIFT != creation => {}
        (_, Some(top)) => position.row_digest = Some(top),
        (_, None) => {}
    }
    Ok(())
}

const CREATION_SHIFT: u32 = 40;
const COLUMNS_SHIFT: u32 = 28;

/// Digests of a table's creation time, its columns and a row, in 52 bits, which every reader of JSON keeps.
pub(super) fn stamp(creation: i64, columns: u32, row: &[u8]) -> i64 {
    creation << CREATION_SHIFT | i64::from(columns & 0xfff) << COLUMNS_SHIFT | i64::from(crc32c::crc32c(row) >> 4)
}

/// Whether both the table and the row differ. Rows with other columns cannot be compared.
fn is_replaced(known: i64, top: i64) -> bool {
    let difference = known ^ top;
    difference >> CREATION_SHIFT != 0
        && (difference >> COLUMNS_SHIFT).trailing_zeros() >= CREATION_SHIFT - COLUMNS_SHIFT
        && difference.trailing_zeros() < COLUMNS_SHIFT
}
