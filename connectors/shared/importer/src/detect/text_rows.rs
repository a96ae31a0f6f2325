//! The header and the data rows of a CSV file or a worksheet, as text.

use super::{format::TableFormat, keys::Detection};
use crate::{
    excel::{SheetCell, SheetStream, Uncalculated},
    input::{self, RawFile},
};
use encoding_rs::UTF_8;
use levada_formats::{
    FormatError, ReadLimits, Result, ValueSize,
    csv_read::{CsvReadOptions, CsvReader, EmptyRows, uneven_row},
    typing::cells::{Amounts, Cell, CellParser, DecimalMark, Origin},
};
use std::{collections::VecDeque, ops::Range, sync::Arc};

/// A row whose buffers are reused.
#[derive(Clone, Default)]
pub(super) struct TextRow {
    /// Its first line, or its number in a worksheet.
    pub line: u64,
    /// Contains the cells, and may have separators between them.
    text: String,
    cells: Vec<(Range<usize>, Origin)>,
}

impl TextRow {
    pub(super) fn width(&self) -> usize {
        self.cells.len()
    }

    /// A cell. One that the row lacks is empty.
    #[inline]
    pub(super) fn cell(&self, index: usize) -> Cell<'_> {
        let Some((range, origin)) = self.cells.get(index) else { return Cell::default() };
        Cell { text: &self.text[range.clone()], origin: *origin }
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = Cell<'_>> {
        (0..self.width()).map(|index| self.cell(index))
    }

    pub(super) fn size(&self) -> ValueSize {
        ValueSize { bytes: self.cells.iter().map(|(range, _)| range.end - range.start).sum(), values: self.width() }
    }

    fn is_blank_from(&self, first: usize) -> bool {
        self.cells().skip(first).all(|cell| cell.text.trim().is_empty())
    }

    fn begin(&mut self, line: u64) {
        self.line = line;
        self.text.clear();
        self.cells.clear();
    }

    fn push(&mut self, text: &str, origin: Origin) {
        let start = self.text.len();
        self.text.push_str(text);
        self.cells.push((start..self.text.len(), origin));
    }
}

enum Source {
    Csv(Box<CsvReader>),
    Sheet(SheetStream),
    Closed,
}

impl Source {
    /// What the separator says about the decimal mark.
    fn decimal_mark(&self) -> DecimalMark {
        match self {
            Self::Csv(reader) if reader.separator() == b',' => DecimalMark::LikelyPoint,
            // Spreadsheets write semicolons where the comma is the decimal mark.
            Self::Csv(reader) if reader.separator() == b';' => DecimalMark::Unknown,
            _ => DecimalMark::Unstated,
        }
    }

    /// Overwrites `row` with the next one. At the end, returns false and leaves it as it is.
    fn read(&mut self, row: &mut TextRow) -> Result<bool> {
        match self {
            Self::Closed => return Ok(false),
            Self::Csv(reader) => {
                let Some(found) = reader.next_raw_row()? else { return Ok(false) };
                let (text, spans) = found.parts();
                let origin = |quoted| if quoted { Origin::Quoted } else { Origin::Plain };

                row.begin(found.line);
                row.text.push_str(text);
                row.cells.extend(spans.iter().map(|span| (span.start..span.end, origin(span.quoted))));
            }
            Self::Sheet(stream) => {
                let Some(found) = stream.next_row()? else { return Ok(false) };
                row.begin(found.number.into());
                for (index, cell) in found.cells {
                    row.cells.resize(index as usize, Default::default());
                    match cell {
                        SheetCell::Text(text) => row.push(&text, Origin::SheetText),
                        SheetCell::Number(number) => row.push(&exact_text(number), Origin::SheetNumber),
                        other => row.push(&other.to_string(), Origin::Plain),
                    }
                }
            }
        }
        Ok(true)
    }
}

/// The shortest digits that give this double again.
fn exact_text(number: f64) -> String {
    match number.abs() {
        0.0 | 1e-20..1e20 => number.to_string(),
        ..1.0 => format!("{number:e}"),
        _ => format!("{number:e}").replace('e', "e+"),
    }
}

/// How the cells of one table are found.
#[derive(Clone)]
pub(super) struct TableSource {
    pub format: TableFormat,
    /// Whether it is read as UTF-8 instead of `csv.file.charset`.
    pub is_utf8_instead: bool,
    pub detection: Arc<Detection>,
    pub limits: ReadLimits,
}

/// The parsers of one table's columns.
pub(super) struct Parsers {
    pub usual: CellParser,
    for_declared_numbers: CellParser,
}

impl Parsers {
    #[inline]
    pub(super) fn of_column(&self, is_declared_number: bool) -> &CellParser {
        if is_declared_number { &self.for_declared_numbers } else { &self.usual }
    }
}

/// One pass through a table.
pub(crate) struct TextRows {
    source: Source,
    /// How this file's cells are read.
    pub(super) parsers: Parsers,
    pub(super) header: Option<TextRow>,
    /// The sheets that are not read, unless the user has chosen one.
    pub(super) other_sheets: Vec<String>,
    /// What the rows have left out. It is known once they are closed.
    pub(super) empty_rows: Option<EmptyRows>,
    pub(super) uncalculated: Option<Uncalculated>,
    /// The current row, which stays after the end.
    pub(super) row: TextRow,
    /// The rows that were read ahead, so that the last ones can be skipped.
    ahead: VecDeque<TextRow>,
    spare: TextRow,
    skip_last: usize,
    /// The number of fields in the first row.
    width: Option<usize>,
}

impl TextRows {
    pub(super) fn open(file: &RawFile, table: &TableSource) -> Result<Self> {
        let &TableSource { format, is_utf8_instead, ref detection, limits } = table;
        let mut parser = detection.parser.clone();
        let (mut source, has_header, other_sheets) = if format == TableFormat::Workbook {
            let is_chosen = detection.sheet.name.is_some();
            let (stream, others) =
                SheetStream::open(input::open(file)?, detection.sheet.clone(), Vec::new(), limits, move |sheet| {
                    Ok(if is_chosen { Vec::new() } else { sheet.other_sheets() })
                })?;
            (Source::Sheet(stream), detection.sheet.has_header, others)
        } else {
            let mut options = CsvReadOptions { limits, ..detection.csv.clone() };
            if is_utf8_instead {
                options.encoding = Some(UTF_8);
            }
            if format == TableFormat::Tsv && !options.separator_given {
                options.dialect.separator = b'\t';
                options.separator_given = true;
            }

            let reader = CsvReader::new(input::open_decompressed(file, limits)?, &options)?;
            (Source::Csv(Box::new(reader)), options.header, Vec::new())
        };

        if parser.decimal_mark == DecimalMark::LikelyPoint {
            parser.decimal_mark = source.decimal_mark();
        }

        let mut spare = TextRow::default();
        let header = (has_header && source.read(&mut spare)?).then(|| spare.clone());
        for _ in 0..detection.skip_first {
            source.read(&mut spare)?;
        }

        Ok(Self {
            source,
            parsers: Parsers {
                for_declared_numbers: CellParser { amounts: Amounts::Declared, ..parser.clone() },
                usual: parser,
            },
            empty_rows: None,
            uncalculated: None,
            width: header.as_ref().map(TextRow::width),
            header,
            other_sheets,
            row: TextRow::default(),
            ahead: VecDeque::new(),
            spare,
            skip_last: detection.skip_last,
        })
    }

    /// Moves to the next data row. Returns false at the end.
    pub(super) fn advance(&mut self) -> Result<bool> {
        let has_row = if self.skip_last == 0 { self.source.read(&mut self.row)? } else { self.read_ahead()? };
        if !has_row {
            return Ok(false);
        }

        let width = *self.width.get_or_insert(self.row.width());
        if self.row.width() != width {
            self.check_width(width)?;
        }
        Ok(true)
    }

    /// Moves to the next row if `skip_last` rows follow it.
    fn read_ahead(&mut self) -> Result<bool> {
        while self.ahead.len() <= self.skip_last {
            if !self.source.read(&mut self.spare)? {
                return Ok(false);
            }
            self.ahead.push_back(std::mem::take(&mut self.spare));
        }

        self.spare = std::mem::replace(&mut self.row, self.ahead.pop_front().unwrap_or_default());
        Ok(true)
    }

    /// Rejects an uneven row of CSV, unless only trailing separators make the difference.
    fn check_width(&mut self, width: usize) -> Result<()> {
        let Source::Csv(reader) = &mut self.source else { return Ok(()) };
        let found = self.row.width();
        let longer = if found > width { Some(&self.row) } else { self.header.as_ref() };
        if longer.is_some_and(|longer| longer.is_blank_from(found.min(width))) {
            return Ok(());
        }

        let error = uneven_row(self.row.line, found, width, reader.separator());
        if found < width && matches!(reader.next_raw_row(), Ok(None)) {
            return Err(FormatError::record(format!("{error}. If the line is a footer, raise `skip.last.rows`")));
        }
        Err(error)
    }

    /// Releases the file and the buffers, so that another pass can use the file.
    pub(super) fn close(&mut self) {
        match std::mem::replace(&mut self.source, Source::Closed) {
            Source::Csv(reader) => self.empty_rows = reader.empty_rows(),
            Source::Sheet(mut stream) => {
                stream.close();
                self.uncalculated = stream.uncalculated;
            }
            Source::Closed => {}
        }

        self.ahead.clear();
        self.spare = TextRow::default();
    }
}
