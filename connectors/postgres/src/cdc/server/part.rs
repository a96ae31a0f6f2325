//! The transaction that reads one part of a table beside the stream.

use super::{
    conditions::without_hidden_values,
    pruning::pruning_condition,
    snapshot::{self, own_rows},
};
use crate::{
    catalog::TableInfo,
    cdc::machine::{Arrival, BATCH_BYTES, PartPlan, ROW_OVERHEAD, Range, Selection, TablePlan},
    error::{Error, Result},
    net::{Sql, identifier, literal},
    table::{Table, VisiblePart},
};
use levada_connector_api::Bytes;

/// Bytes of rows after which a part that follows the key ends, however few the rows are.
const CHUNK_BYTES: usize = 16 << 20;
/// A batch of lines is decoded on the pool, so it grows with the pool's threads, up to this factor.
const MAX_BATCH_FACTOR: usize = 8;

/// Ends the transaction, which has written nothing.
pub(crate) async fn end_part(sql: &Sql) -> Result<()> {
    sql.send("a read can't be ended", "COMMIT").await
}

/// Reads the part, ends its transaction, and returns its last lines. `send` gets the others, in batches of up to `batch_rows`.
pub(crate) async fn read_part(
    sql: &Sql,
    plan: &PartPlan,
    batch_rows: usize,
    send: impl AsyncFn(Vec<Bytes>) -> Result<()>,
) -> Result<Arrival> {
    let TablePlan { info, table, .. } = &plan.source;
    let redact = |error: Error| without_hidden_values(error, &plan.source);
    let (action, mut greatest) = (format!("table {} can't be read", info.id), None);
    let key: Vec<_> = table.key_places().iter().filter_map(|place| table.column_names().get(*place).cloned()).collect();
    let (statements, is_one_batch) = match &plan.selection {
        Selection::All => (vec![snapshot::statement(&plan.source, &Range::default())], false),
        Selection::Pages(ranges) => {
            (ranges.iter().map(|range| snapshot::statement(&plan.source, range)).collect(), false)
        }
        Selection::After { cursor, rows } => {
            let filter = VisiblePart::of(info, table).and(plan.source.filter.as_deref());
            greatest = match &cursor.greatest {
                None => greatest_key(sql, &row_source(info, table), &key, filter.as_deref()).await.map_err(redact)?,
                known => known.clone(),
            };
            let until =
                |greatest| statement(info, table, &key, cursor.last.as_deref(), filter.as_deref(), greatest, *rows);
            (Vec::from_iter(greatest.as_deref().map(until)), true)
        }
        Selection::Keys(keys) => {
            (vec![repair_statement(info, table, &key, keys).map_err(|error| Error::Data(error.to_string()))?], true)
        }
    };

    let batch_bytes = BATCH_BYTES * levada_pool::threads().clamp(1, MAX_BATCH_FACTOR);
    let (mut lines, mut bytes) = (Vec::new(), 0);
    for statement in statements {
        let take = async |line: Bytes| {
            if !is_one_batch && (lines.len() >= batch_rows || bytes + lines.len() * ROW_OVERHEAD >= batch_bytes) {
                let next = Vec::with_capacity(lines.len());
                send(std::mem::replace(&mut lines, next)).await?;
                bytes = 0;
            }
            if bytes < CHUNK_BYTES {
                bytes += line.len();
                lines.push(line);
            }
            Ok(())
        };
        sql.copy_out(&action, &statement, take).await.map_err(redact)?;
    }
    end_part(sql).await?;
    let is_short = matches!(plan.selection, Selection::After { rows, .. } if (lines.len() as u64) < rows);
    greatest.take_if(|_| is_short && bytes < CHUNK_BYTES);
    Ok(Arrival::End { lines, greatest })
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

    let mut pruning = String::new();
    if info.kind == b'p' {
        for (part, (name, kind)) in key.iter().zip(&types).enumerate() {
            pruning += &pruning_condition(&identifier(name), kind, keys.iter().map(|values| values[part].as_str()));
        }
    }

    Ok(format!(
        "COPY (SELECT {}, t.{} IS NULL FROM (VALUES {rows}) v LEFT JOIN (SELECT {} FROM {} WHERE ({}){pruning}) t ON {} \
         ORDER BY v.column1) TO STDOUT",
        list(&column),
        identifier(first),
        list(&|name| identifier(name)),
        row_source(info, table),
        VisiblePart::of(info, table).rows().unwrap_or("true"),
        equal.collect::<Vec<_>>().join(" AND ")
    ))
}

/// What a query reads.
pub(crate) fn row_source(info: &TableInfo, table: &Table) -> String {
    if table.reads_children { info.id.quoted() } else { own_rows(info) }
}

/// `rows` is the [`row_source`], so that the key is that of a row which the read may send (invariant 16).
async fn greatest_key(sql: &Sql, rows: &str, key: &[String], filter: Option<&str>) -> Result<Option<Vec<String>>> {
    let columns: Vec<_> = key.iter().map(|name| identifier(name)).collect();
    let descending: Vec<_> = columns.iter().map(|name| format!("{name} DESC")).collect();
    let query = format!(
        "SELECT {} FROM {rows}{} ORDER BY {} LIMIT 1",
        columns.join(", "),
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
    last: Option<&[String]>,
    filter: Option<&str>,
    greatest: &[String],
    rows: u64,
) -> String {
    let list = |names: &[String]| names.iter().map(|name| identifier(name)).collect::<Vec<_>>().join(", ");
    let values = |texts: &[String]| texts.iter().map(|text| literal(text)).collect::<Vec<_>>().join(", ");
    let key = list(key);
    let mut conditions = vec![format!("({key}) <= ({})", values(greatest))];
    conditions.extend(last.map(|last| format!("({key}) > ({})", values(last))));
    conditions.extend(filter.map(|filter| format!("({filter})")));
    format!(
        "COPY (SELECT {} FROM {} WHERE {} ORDER BY {key} LIMIT {rows}) TO STDOUT",
        list(table.column_names()),
        row_source(info, table),
        conditions.join(" AND "),
    )
}
