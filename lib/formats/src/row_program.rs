//! The encoding of packed records that share a template: constant bytes, and between them the cells of a row.

use levada_connector_api::packed::{Cell, Row};

/// Encodes one cell in a format.
pub trait WriteCell: Send + 'static {
    /// Appends the cell. Returns false if it does not fit its schema.
    fn write(&self, cell: Cell<'_>, out: &mut Vec<u8>) -> bool;
}

/// Encodes the key or the value of each record of one template.
pub trait RowEncoder: Send {
    /// The bytes with which every record begins, such as its schema.
    fn head(&self) -> &[u8];

    /// Appends the bytes that follow the head. Returns false if the row cannot be encoded. The general encoder then
    /// reports the reason.
    fn write(&self, row: &Row, out: &mut Vec<u8>) -> bool;
}

/// A [`RowEncoder`] that is built from left to right.
#[derive(Debug)]
pub struct RowProgram<W> {
    head: Vec<u8>,
    steps: Vec<Step<W>>,
}

#[derive(Debug)]
struct Step<W> {
    cell: usize,
    writer: W,
    /// The constant bytes up to the next cell.
    then: Vec<u8>,
}

impl<W> RowProgram<W> {
    /// A program whose output begins with these bytes.
    pub fn new(head: Vec<u8>) -> Self {
        Self { head, steps: Vec::new() }
    }

    /// The buffer to which the next constant bytes are appended.
    pub fn constant(&mut self) -> &mut Vec<u8> {
        self.steps.last_mut().map_or(&mut self.head, |step| &mut step.then)
    }

    /// Adds the cell with this index.
    pub fn cell(&mut self, cell: usize, writer: W) {
        self.steps.push(Step { cell, writer, then: Vec::new() });
    }
}

impl<W: WriteCell> RowEncoder for RowProgram<W> {
    fn head(&self) -> &[u8] {
        &self.head
    }

    fn write(&self, row: &Row, out: &mut Vec<u8>) -> bool {
        for step in &self.steps {
            if !row.with_cell(step.cell, |cell| step.writer.write(cell, out)) {
                return false;
            }
            if !step.then.is_empty() {
                out.extend_from_slice(&step.then);
            }
        }
        true
    }
}
