//! Detects the line ending and the separator of a CSV file.

use super::{
    parser::{CsvField, Dialect, RowParser},
    title::MAX_TITLE_ROWS,
};
use crate::{FormatError, Result};

/// The candidate separators.
const SEPARATORS: [u8; 4] = *b",;\t|";
/// Number of rows that are sampled.
const ROWS: usize = 100;

/// The byte that ends lines: a carriage return only if no line feed occurs outside of quotes.
pub(super) fn line_end(sample: &[u8], dialect: Dialect) -> u8 {
    let unquoted = || sample.split(|byte| Some(*byte) == dialect.quote).step_by(2).flatten();
    if unquoted().any(|byte| *byte == b'\n') || !unquoted().any(|byte| *byte == b'\r') { b'\n' } else { b'\r' }
}

/// Whole rows at the start of `sample`, each with its first line, blank ones left out.
pub(super) fn rows(sample: &str, whole: bool, dialect: Dialect) -> Vec<(u64, Vec<CsvField>)> {
    let (mut parser, mut rows, mut first) = (RowParser::default(), Vec::new(), 1);
    let mut lines: Vec<&str> = sample.split('\n').collect();
    if !whole || lines.last().is_some_and(|last| last.is_empty()) {
        lines.pop();
    }
    for (number, line) in (1..).zip(lines) {
        match parser.line(line.strip_suffix('\r').unwrap_or(line), "\n", number, dialect) {
            Ok(true) => {
                let row = parser.row(first);
                if !row.is_blank() {
                    let owned = row.cells().map(|cell| CsvField { text: cell.text.to_owned() });
                    rows.push((first, owned.collect()));
                }
                first = number + 1;
            }
            Ok(false) => {}
            // The reader will report the error with its line number.
            Err(_) => break,
        }
        if rows.len() == ROWS {
            break;
        }
    }
    rows
}

/// The number of leading rows that are shorter than the rest. Returns `None` unless all remaining rows have the same
/// number of fields, and that number is at least two.
fn above(rows: &[(u64, Vec<CsvField>)]) -> Option<usize> {
    let most = rows.iter().map(|(_, row)| row.len()).max().filter(|most| *most > 1)?;
    let above = rows.iter().take_while(|(_, row)| row.len() < most).count();
    let below = rows.get(above..)?;
    (above <= MAX_TITLE_ROWS && below.iter().all(|(_, row)| row.len() == most)).then_some(above)
}

/// The separator that a first line such as `sep=;` declares, as in files for Excel.
pub(crate) fn declared_separator(sample: &str) -> Option<u8> {
    let line = sample.split(['\r', '\n']).next()?;
    SEPARATORS
        .into_iter()
        .find(|separator| line.strip_prefix("sep=").is_some_and(|rest| rest.as_bytes() == [*separator]))
}

/// The separator that yields rows of equal length. Fails if several do.
pub(super) fn separator(sample: &str, whole: bool, dialect: Dialect) -> Result<u8> {
    // Leading rows are not a title if another separator splits both those rows and the next row, as with `a;b` above
    // `1,5;2`.
    let is_title = |count: usize, separator: u8| {
        SEPARATORS.into_iter().filter(|other| *other != separator).all(|other| {
            let rows = rows(sample, whole, Dialect { separator: other, ..dialect });
            rows.get(..=count).is_none_or(|top| top.iter().any(|(_, row)| row.len() == 1))
        })
    };
    let fits = |separator: &u8| {
        let rows = rows(sample, whole, Dialect { separator: *separator, ..dialect });
        above(&rows)
            .filter(|above| *above == 0 || is_title(*above, *separator))
            .map(|above| (above, *separator, rows.first().map_or(1, |(line, _)| *line)))
    };
    let fitting: Vec<(usize, u8, u64)> = SEPARATORS.iter().filter_map(fits).collect();
    // Prefer a separator that matches from the first row over one that skips rows.
    let least = fitting.iter().map(|(above, ..)| *above).min();
    let mut fitting: Vec<(u8, u64)> = fitting
        .iter()
        .filter(|(above, ..)| Some(*above) == least)
        .map(|(_, separator, line)| (*separator, *line))
        .collect();

    if let (Some(0), &[(b',', line)]) = (least, fitting.as_slice()) {
        fitting.extend(rival_of_comma(sample, whole, dialect).map(|rival| (rival, line)));
    }

    match fitting.as_slice() {
        [] => separator_of_uneven_rows(sample, whole, dialect),
        [(separator, _)] => Ok(*separator),
        [(one, line), (other, _), ..] => Err(FormatError::record(format!(
            "from line {line} on the fields may be separated by {} or by {}: set `csv.separator.char` to {one} or {other}",
            name(*one),
            name(*other)
        ))),
    }
}

/// A separator that splits every row into more fields than the comma does. The commas may then belong to dates or
/// numbers, in rows of different lengths.
fn rival_of_comma(sample: &str, whole: bool, dialect: Dialect) -> Option<u8> {
    let by_comma = rows(sample, whole, Dialect { separator: b',', ..dialect });
    let (_, first) = by_comma.first()?;
    let is_prose = first.iter().skip(1).all(|field| field.text.starts_with(' '));

    SEPARATORS.into_iter().filter(|separator| *separator != b',').find(|&separator| {
        // A list in one column, as in `1,a;b;c`, is no reason for doubt.
        let columns = first.iter().filter(|field| field.text.contains(char::from(separator))).count();
        if !is_prose && columns < 2 {
            return false;
        }

        let by_rival = rows(sample, whole, Dialect { separator, ..dialect });
        by_rival.len() == by_comma.len() && by_rival.iter().all(|(_, row)| row.len() > first.len())
    })
}

/// Chooses the separator of a file that has one column, or rows of different lengths. Defaulting to a comma could
/// silently turn each line of a damaged file into a single field.
fn separator_of_uneven_rows(sample: &str, whole: bool, dialect: Dialect) -> Result<u8> {
    let first_line = sample.lines().next().unwrap_or_default().as_bytes();
    let is_too_wide = |separator: &u8| memchr::memchr_iter(*separator, first_line).count() >= crate::MAX_COLUMNS;
    if let Some(separator) = SEPARATORS.into_iter().find(is_too_wide) {
        return Ok(separator);
    }
    let splits = SEPARATORS.map(|separator| (separator, rows(sample, whole, Dialect { separator, ..dialect })));
    if let Some((separator, _)) = splits.iter().find(|(_, rows)| rows.first().is_some_and(|(_, row)| row.len() > 1)) {
        return Ok(*separator);
    }
    let frequent =
        splits.iter().find(|(_, rows)| 2 * rows.iter().filter(|(_, row)| row.len() > 1).count() > rows.len());
    match frequent {
        None | Some((b',', _)) => Ok(b','),
        Some((separator, _)) => Err(FormatError::record(format!(
            "the file has one column, or rows of different lengths separated by {}: set `csv.separator.char` to 44 or {separator}",
            name(*separator)
        ))),
    }
}

fn name(separator: u8) -> String {
    if separator == b'\t' { "tabs".to_owned() } else { format!("`{}`", char::from(separator)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> Result<char> {
        separator(text, true, Dialect::default()).map(char::from)
    }

    #[test]
    fn the_separator_makes_equal_rows() {
        assert_eq!(found("id;price\n1;2,5\n2;3,5\n").unwrap(), ';');
        assert_eq!(found("a,b\nx,\"1;2\"\ny,3\n").unwrap(), ',');
        assert_eq!(found("a\tb\tc\n1\t2,0\t3\n").unwrap(), '\t');
        assert_eq!(found("Report, March;;\n\na;b;c\n1;2;3\n4;5,1;6").unwrap(), ';');
        assert_eq!(found("one\ntwo\n").unwrap(), ',', "a single column");
        let error = found("1;2,5\n2;3,5\n").unwrap_err().to_string();
        assert!(error.contains("line 1") && error.contains("`csv.separator.char` to 44 or 59"), "{error}");
    }

    #[test]
    fn a_comma_in_each_uneven_row_proves_no_separator() {
        for text in ["May 2, 2026;7;tea;paid\nMay 3, 2026;8;rice\n", "7;2,5;tea;paid\n8;3,5;rice\n"] {
            let error = found(text).unwrap_err().to_string();
            assert!(error.contains("`csv.separator.char` to 44 or 59"), "{error}");
        }

        assert_eq!(found("1,a;b;c\n2,a;b;c;d\n").unwrap(), ',');
        assert_eq!(found("id, tags\n1, a;b;c\n").unwrap(), ',');
    }
}
