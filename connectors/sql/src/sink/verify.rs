//! Reads the target's rows for a verification, and predicts what a column holds after a write.

use super::{
    schema::ColumnWriter,
    target::{Dialer, Target},
};
use crate::{
    catalog::{Column, Table},
    column_type::Kind as Type,
    connection::{Cell as Read, Connection},
    endpoint::Access,
    error::Result,
    literal,
};
use levada_connector_api::{
    Value,
    verify::{Cell, Kind, Row},
};
use levada_connector_jdbc::{
    Backend,
    sink::{
        columns::Mismatch,
        encode::{integer, number},
        verify::{Scan, Stored, Verify},
    },
};

const ACTION: &str = "the table cannot be read";

impl Verify for Target {
    type Reader = Connection;

    fn kind(&self, table: &Table, column: usize) -> Kind {
        let column = &table.columns[column].kind;
        match column.kind {
            Type::Integer(_) | Type::Boolean | Type::Bit | Type::Decimal | Type::Year => Kind::Number,
            Type::Float => Kind::Float32,
            Type::Double => Kind::Float64,
            Type::Char => Kind::PaddedText,
            Type::Text if column.declared == "json" => Kind::Json,
            Type::Text | Type::Any => Kind::Text,
            Type::Blob | Type::Geometry => Kind::Bytes,
            Type::Time => Kind::Time,
            Type::Date | Type::DateTime if self.zone.is_some() => Kind::LocalTimestamp,
            Type::Date | Type::DateTime | Type::Timestamp => Kind::Timestamp,
        }
    }

    fn stored(
        &self,
        table: &Table,
        column: usize,
        encoder: &ColumnWriter,
        value: &Value,
        out: &mut Vec<u8>,
    ) -> Result<Stored, Mismatch> {
        let (column, mut written) = (&table.columns[column], Vec::new());
        encoder.values.write(value, out, &mut written).map_err(|error| Mismatch(error.to_string()))?;
        out.clear();
        let backend = self.settings.url.backend;
        // MariaDB abbreviates an address in its own way.
        let address = (backend != Backend::Sqlite && column.kind.declared == "inet6").then(|| "INET6".to_owned());
        if let Some(cast) = cast(backend, column).filter(|_| self.settings.rounding).or(address) {
            out.extend_from_slice(format!("CAST({} AS {cast})", String::from_utf8_lossy(&written)).as_bytes());
            return Ok(Stored::Expression);
        }
        // The databases return zero for a negative zero.
        if matches!(&written[..], b"-0" | b"-0e0") {
            written.remove(0);
        }
        write_text(Read::Bytes(&unquoted(&written)), is_binary(column), out);
        Ok(Stored::Text)
    }

    async fn evaluate(connection: &mut Connection, sql: String, width: usize) -> Result<Row> {
        let (mut values, mut text) = (Row::default(), Vec::new());
        for row in connection.rows("values cannot be converted", sql).await? {
            (0..width).for_each(|index| push(row.cell(index), false, &mut text, &mut values));
        }
        Ok(values)
    }

    async fn open_reader(&self) -> Result<Connection> {
        self.endpoint().connect(Access::Read, None).await
    }

    async fn close_reader(reader: Connection) {
        reader.close().await;
    }

    async fn scan(
        connection: &mut Connection,
        scan: Scan<'_, Table>,
        each: &mut dyn FnMut(&Row) -> levada_connector_api::Result<()>,
    ) -> Result<()> {
        let (table, backend) = (scan.table, connection.backend);
        let columns: Vec<_> = scan.columns.iter().map(|column| column.map(|index| &table.columns[index])).collect();
        let selected =
            |column: Option<&Column>| match column.map(|column| (backend.quote(&column.name), column.kind.kind)) {
                None => "NULL".to_owned(),
                // MySQL shows only six digits of a FLOAT, and a BIT as bytes.
                Some((name, Type::Float)) => format!("{name} + 0e0"),
                Some((name, Type::Bit)) => format!("{name} + 0"),
                Some((name, _)) => name,
            };
        let list = columns.iter().copied().map(selected).collect::<Vec<_>>().join(", ");
        let keys: Vec<_> = scan.keys.iter().map(|key| &table.columns[*key]).collect();
        let keys = if has_pages(table, &keys) { keys } else { Vec::new() };
        let names: Vec<_> = keys.iter().map(|key| backend.quote(&key.name)).collect();
        let order = format!(" ORDER BY {} LIMIT {}", names.join(", "), scan.page_rows);
        let range = scan.range.and_then(|range| range.condition(&backend.quote(&range.column)));
        let (mut values, mut text) = (Row::default(), Vec::new());
        let mut after = range.as_ref().map(|range| format!(" WHERE {range}")).unwrap_or_default();
        loop {
            let sql = format!("SELECT {list} FROM {}{after}{}", table.sql, if keys.is_empty() { "" } else { &order });
            let (mut cursor, mut rows, mut last) = (connection.query(ACTION, sql), 0, None);
            while let Some(row) = cursor.next().await? {
                values.clear();
                for (index, column) in columns.iter().enumerate() {
                    push(row.cell(index), column.is_some_and(is_binary), &mut text, &mut values);
                }
                each(&values)?;
                (rows, last) = (rows + 1, Some(row));
            }
            drop(cursor);
            let Some(last) = last.filter(|_| !keys.is_empty() && rows >= scan.page_rows) else { break };
            // MariaDB uses no index for a comparison of rows.
            let mut condition = String::new();
            for (index, (key, name)) in keys.iter().zip(&names).enumerate().rev() {
                let value = match (last.cell(index), key.kind.kind) {
                    (cell, Type::Integer(_)) if cell.integer().is_some() => cell.integer().unwrap_or(0).to_string(),
                    (cell, Type::Integer(_)) if backend != Backend::Sqlite => cell.text().unwrap_or("0").to_owned(),
                    _ => literal::string(backend, &last.text(index)),
                };
                let or_equal =
                    if condition.is_empty() { condition } else { format!(" OR {name} = {value} AND ({condition})") };
                condition = format!("{name} > {value}{or_equal}");
            }
            after = match &range {
                Some(range) => format!(" WHERE {range} AND ({condition})"),
                None => format!(" WHERE {condition}"),
            };
        }
        Ok(())
    }

    async fn connect_to_read(&self, dialer: &Dialer) -> Result<Connection> {
        self.endpoint().connect(Access::Read, Some(&dialer.problems)).await
    }
}

/// Whether the key is unique and is ordered as it is compared, so that pages skip no row.
fn has_pages(table: &Table, keys: &[&Column]) -> bool {
    let is_ordered = |key: &&Column| {
        let declared = key.kind.declared.to_ascii_lowercase();
        let is_string = ["varchar", "char", "text"].iter().any(|name| declared.starts_with(name));
        key.not_null && (is_string || matches!(key.kind.kind, Type::Integer(_)))
    };
    let is_key = |names: &[String]| names.len() == keys.len() && keys.iter().all(|key| names.contains(&key.name));
    keys.iter().all(is_ordered) && table.unique_keys.iter().any(|index| !index.is_prefix && is_key(&index.columns))
}

/// The type whose `CAST` rounds a value as the column does.
fn cast(backend: Backend, column: &Column) -> Option<String> {
    let (length, scale) = (column.kind.length, column.kind.scale.unwrap_or(0));
    Some(match column.kind.kind {
        Type::Decimal | Type::Integer(_) if backend == Backend::Sqlite => "NUMERIC".to_owned(),
        _ if backend == Backend::Sqlite => return None,
        Type::Decimal | Type::Integer(_) => format!("DECIMAL(65, {scale})"),
        Type::Date => "DATE".to_owned(),
        Type::Time => format!("TIME({})", length.unwrap_or(0)),
        Type::DateTime | Type::Timestamp => format!("DATETIME({})", length.unwrap_or(0)),
        _ => return None,
    })
}

fn is_binary(column: &Column) -> bool {
    matches!(column.kind.kind, Type::Blob | Type::Geometry)
}

/// The bytes that one of the sink's literals stands for.
fn unquoted(literal: &[u8]) -> Vec<u8> {
    let mut quotes = memchr::memchr_iter(b'\'', literal);
    let Some((start, end)) = quotes.next().zip(quotes.next_back()) else { return literal.to_vec() };
    let inner = &literal[start + 1..end];
    if start > 0 {
        let digit = |byte: u8| char::from(byte).to_digit(16).unwrap_or(0) as u8;
        return inner.chunks(2).map(|pair| pair.iter().fold(0, |byte, half| byte << 4 | digit(*half))).collect();
    }
    let mut is_second = false;
    let is_kept = |byte: &u8| {
        is_second = *byte == b'\'' && !is_second;
        !is_second
    };
    inner.iter().copied().filter(is_kept).collect()
}

fn write_text(cell: Read<'_>, is_binary: bool, out: &mut Vec<u8>) {
    match cell {
        Read::Null => {}
        Read::Integer(number) => integer(number, out),
        Read::Real(number) if number.is_infinite() => {
            out.extend_from_slice(if number > 0.0 { b"9e999" } else { b"-9e999" });
        }
        Read::Real(real) => number::float(real, real, out),
        Read::Bytes(bytes) if is_binary => {
            let digit = |half: u8| b"0123456789abcdef"[usize::from(half & 15)];
            out.extend_from_slice(b"\\x");
            out.extend(bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(*byte)]));
        }
        Read::Bytes(bytes) => out.extend_from_slice(bytes),
    }
}

fn push(cell: Read<'_>, is_binary: bool, text: &mut Vec<u8>, row: &mut Row) {
    match cell {
        Read::Null => row.push(Cell::Null),
        Read::Bytes(bytes) if !is_binary => row.push(Cell::Text(bytes)),
        _ => {
            text.clear();
            write_text(cell, is_binary, text);
            row.push(Cell::Text(text));
        }
    }
}
