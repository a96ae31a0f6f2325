//! A parsed row: the text of all its fields in one reused buffer.

/// A field of a row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cell<'a> {
    /// Its text.
    pub text: &'a str,
    /// Whether it had quotes.
    pub quoted: bool,
}

/// Where a field is in the text of its row.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// The index of its first byte.
    pub start: usize,
    /// The index after its last byte.
    pub end: usize,
    /// Whether it had quotes.
    pub quoted: bool,
}

/// A row, valid until the next one is read.
#[derive(Clone, Copy, Debug)]
pub struct Row<'a> {
    /// Its first line.
    pub line: u64,
    pub(super) text: &'a str,
    pub(super) spans: &'a [Span],
}

impl<'a> Row<'a> {
    /// The field of a column.
    #[inline]
    pub fn get(self, column: usize) -> Option<Cell<'a>> {
        self.spans.get(column).map(|span| self.cell(span))
    }

    /// Its fields in order.
    #[inline]
    pub fn cells(self) -> impl ExactSizeIterator<Item = Cell<'a>> {
        self.spans.iter().map(move |span| self.cell(span))
    }

    /// A string that contains all its fields, and where they are in it. This lets a caller copy the row in one piece.
    #[inline]
    pub fn parts(self) -> (&'a str, &'a [Span]) {
        (self.text, self.spans)
    }

    /// Whether its fields hold only white space.
    #[inline]
    pub(super) fn is_blank(self) -> bool {
        self.cells().all(|cell| cell.text.chars().all(char::is_whitespace))
    }

    #[inline]
    fn cell(self, span: &Span) -> Cell<'a> {
        Cell { text: self.text.get(span.start..span.end).unwrap_or_default(), quoted: span.quoted }
    }
}
