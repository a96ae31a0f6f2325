//! The transaction that reads one chunk of an incremental snapshot.

use super::{
    conditions::check_condition,
    database::Database,
    snapshot::{estimate, own_rows},
};
use crate::{
    catalog::TableInfo,
    cdc::machine::{ChunkOutcome, ChunkRequest, ChunkRows, DatabaseSnapshot, Planner},
    error::{Error, Result},
    net::{Sql, identifier, literal},
    table::Table,
};
use levada_connector_api::Bytes;
use std::time::Duration;

/// Bytes of rows after which a chunk ends, however few the rows are.
const CHUNK_BYTES: usize = 16 << 20;

/// Begins the transaction, and returns its snapshot.
pub(crate) async fn begin_chunk(database: &mut Database<'_>, lock_timeout: Duration) -> Result<DatabaseSnapshot> {
    database.reconnect_if_closed().await?;
    let timeout = lock_timeout.as_millis();
    let begin = format!("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL lock_timeout = {timeout}; ");
    database.snapshot_after(&begin).await
}

/// Rolls the transaction back.
pub(crate) async fn abandon_chunk(database: &Database<'_>) -> Result<()> {
    database.sql.execute("the chunk can't be put off", "ROLLBACK -- a chunk is put off").await
}

/// Reads the chunk and commits the transaction.
pub(crate) async fn read_chunk(
    database: &Database<'_>,
    planner: &mut Planner,
    request: &ChunkRequest,
) -> Result<ChunkOutcome> {
    let mut outcome = read_rows(database, planner, request).await?;
    database.sql.execute("the chunk can't be ended", "COMMIT").await?;
    let end = database.end_of_log().await?;
    if let ChunkOutcome::Rows(rows) = &mut outcome {
        rows.log_end = end.0;
    }
    Ok(outcome)
}

async fn read_rows(database: &Database<'_>, planner: &mut Planner, request: &ChunkRequest) -> Result<ChunkOutcome> {
    let (sql, requested) = (&database.sql, &request.requested);
    let captured = database.captured(planner.filters()).await?;
    let Some((oid, _)) = captured.iter().find(|(_, id)| id.to_string() == requested.table) else {
        return Ok(ChunkOutcome::Gone);
    };
    let Some(info) = database.tables_to_read(sql, &[*oid]).await?.pop() else { return Ok(ChunkOutcome::Gone) };
    if let Some(filter) = requested.filter.as_ref().filter(|_| request.is_first) {
        check_condition(sql, &info.id, filter).await?;
    }
    let estimate = if request.is_first { Some(estimate(sql, &info).await?) } else { None };
    let table = database.plan(&info, planner).await?;
    if !planner.has_order(&info, &table) {
        return Ok(ChunkOutcome::Unordered);
    }
    let key = planner.key_of(&info).to_vec();
    let filter = info.published.and(requested.filter.as_deref());
    let (statement, greatest) = if request.keys.is_empty() {
        let greatest = match &request.cursor.greatest {
            Some(greatest) => Some(greatest.clone()),
            None => greatest_key(sql, &info, &key, filter.as_deref()).await?,
        };
        let Some(greatest) = greatest else { return Ok(ChunkOutcome::Empty) };
        let copy =
            statement(&info, &table, &key, request, filter.as_deref(), &greatest, database.config.snapshot.chunk_size);
        (copy, greatest)
    } else {
        // A row that a policy hides would be deleted from the targets.
        sql.execute("row security can't be turned off", "SET LOCAL row_security = off").await?;
        (repair_statement(&info, &table, &key, &request.keys)?, Vec::new())
    };
    let (mut lines, mut bytes) = (Vec::new(), 0);
    let take = async |line: Bytes| {
        if bytes < CHUNK_BYTES {
            bytes += line.len();
            lines.push(line);
        }
        Ok(())
    };
    sql.copy_out(&format!("a chunk of table {} can't be read", requested.table), &statement, take).await?;
    Ok(ChunkOutcome::Rows(Box::new(ChunkRows { table, key, lines, greatest, estimate, log_end: 0 })))
}

/// The query for a repair: one line for each key, in order. An absent row has only its key, and `t` in an additional field.
pub(crate) fn repair_statement(
    info: &TableInfo,
    table: &Table,
    key: &[String],
    keys: &[Vec<String>],
) -> Result<String> {
    let type_of =
        |name: &String| info.columns.iter().find(|column| column.name == *name).map(|column| &column.type_text);
    let types: Vec<_> = key.iter().filter_map(type_of).collect();
    let Some(first) = key.first().filter(|_| keys.iter().all(|values| values.len() == types.len())) else {
        return Err(Error::Setup(format!("the keys do not match the key of table {}", info.id)));
    };
    let row = |(number, values): (usize, &Vec<String>)| {
        let values = values.iter().zip(&types).map(|(value, kind)| format!("CAST({} AS {kind})", literal(value)));
        format!("({number}, {})", values.collect::<Vec<_>>().join(", "))
    };
    let rows = keys.iter().enumerate().map(row).collect::<Vec<_>>().join(", ");
    let column = |name: &String| match key.iter().position(|part| part == name) {
        Some(part) => format!("coalesce(t.{}, v.column{})", identifier(name), part + 2),
        None => format!("t.{}", identifier(name)),
    };
    let list = |each: &dyn Fn(&String) -> String| table.column_names().iter().map(each).collect::<Vec<_>>().join(", ");
    let equal = key.iter().zip(2..).map(|(name, place)| format!("t.{} = v.column{place}", identifier(name)));
    Ok(format!(
        "COPY (SELECT {}, t.{} IS NULL FROM (VALUES {rows}) v LEFT JOIN (SELECT {} FROM {} WHERE ({})) t ON {} \
         ORDER BY v.column1) TO STDOUT",
        list(&column),
        identifier(first),
        list(&|name| identifier(name)),
        row_source(info, table),
        info.published.rows.as_deref().unwrap_or("true"),
        equal.collect::<Vec<_>>().join(" AND ")
    ))
}

/// What a query reads. A mirror gives each inheriting table its own copy.
pub(crate) fn row_source(info: &TableInfo, table: &Table) -> String {
    if table.mirrored.is_some() { own_rows(info) } else { info.id.quoted() }
}

async fn greatest_key(
    sql: &Sql,
    info: &TableInfo,
    key: &[String],
    filter: Option<&str>,
) -> Result<Option<Vec<String>>> {
    let columns: Vec<_> = key.iter().map(|name| identifier(name)).collect();
    let descending: Vec<_> = columns.iter().map(|name| format!("{name} DESC")).collect();
    let query = format!(
        "SELECT {} FROM {}{} ORDER BY {} LIMIT 1",
        columns.join(", "),
        info.id.quoted(),
        filter.map(|filter| format!(" WHERE ({filter})")).unwrap_or_default(),
        descending.join(", ")
    );
    let row = sql.row("the greatest key can't be read", &query).await?;
    Ok(row.map(|row| (0..key.len()).map(|index| row.get(index).unwrap_or_default().to_owned()).collect()))
}

fn statement(
    info: &TableInfo,
    table: &Table,
    key: &[String],
    request: &ChunkRequest,
    filter: Option<&str>,
    greatest: &[String],
    rows: i32,
) -> String {
    let list = |names: &[String]| names.iter().map(|name| identifier(name)).collect::<Vec<_>>().join(", ");
    let values = |texts: &[String]| texts.iter().map(|text| literal(text)).collect::<Vec<_>>().join(", ");
    let key = list(key);
    let mut conditions = vec![format!("({key}) <= ({})", values(greatest))];
    conditions.extend(request.cursor.last.as_deref().map(|last| format!("({key}) > ({})", values(last))));
    conditions.extend(filter.map(|filter| format!("({filter})")));
    format!(
        "COPY (SELECT {} FROM {} WHERE {} ORDER BY {key} LIMIT {rows}) TO STDOUT",
        list(table.column_names()),
        row_source(info, table),
        conditions.join(" AND "),
    )
}
