//! The rows of a verification as bytes.
//!
//! A row is a little-endian `u32` count and as many cells. A cell is a `u32` length and as many bytes, or one of two markers.

use crate::{
    ConnectorError, Result,
    verify::{Cell, Row},
};

const NULL: u32 = u32::MAX;
const UNCHANGED: u32 = u32::MAX - 1;

/// Appends a row. One whose lengths do not fit is far above the limit of a message, which rejects it.
pub(crate) fn write(out: &mut Vec<u8>, row: &Row) {
    out.extend_from_slice(&(row.cell_count() as u32).to_le_bytes());

    for index in 0..row.cell_count() {
        match row.get(index) {
            Cell::Null => out.extend_from_slice(&NULL.to_le_bytes()),
            Cell::Unchanged => out.extend_from_slice(&UNCHANGED.to_le_bytes()),
            Cell::Text(text) => {
                out.extend_from_slice(&(text.len() as u32).to_le_bytes());
                out.extend_from_slice(text);
            }
        }
    }
}

/// Reads the row at the start of untrusted `input`, and advances past it (invariant 9).
pub(crate) fn read(input: &mut &[u8]) -> Result<Row> {
    // The first pass checks the lengths, so that the row can be allocated once.
    let mut rest = *input;
    let cells = number(&mut rest)? as usize;
    let mut end = rest;
    for _ in 0..cells {
        cell(&mut end)?;
    }

    let mut row = Row::with_capacity(cells, rest.len() - end.len());
    for _ in 0..cells {
        row.push(cell(&mut rest)?);
    }
    *input = rest;
    Ok(row)
}

fn cell<'a>(input: &mut &'a [u8]) -> Result<Cell<'a>> {
    match number(input)? {
        NULL => Ok(Cell::Null),
        UNCHANGED => Ok(Cell::Unchanged),
        length => input.split_off(..length as usize).map(Cell::Text).ok_or_else(truncated),
    }
}

fn number(input: &mut &[u8]) -> Result<u32> {
    let (bytes, rest) = input.split_first_chunk().ok_or_else(truncated)?;
    *input = rest;
    Ok(u32::from_le_bytes(*bytes))
}

fn truncated() -> ConnectorError {
    ConnectorError::fatal("the rows that a plugin has returned for a verification are truncated")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_keeps_its_cells_and_every_truncation_is_an_error() {
        let cells = [Cell::Text(b"\0\xff"), Cell::Null, Cell::Text(b""), Cell::Unchanged];
        let mut row = Row::default();
        for cell in cells {
            row.push(cell);
        }
        let mut bytes = Vec::new();
        write(&mut bytes, &row);

        let mut input = &bytes[..];
        let back = read(&mut input).unwrap();

        assert!(input.is_empty());
        assert_eq!((0..back.cell_count()).map(|index| back.get(index)).collect::<Vec<_>>(), cells);
        for length in 0..bytes.len() {
            assert!(read(&mut &bytes[..length]).is_err(), "{length}");
        }
    }
}
