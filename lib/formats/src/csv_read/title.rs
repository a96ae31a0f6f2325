//! Finds the header of a CSV file that may have a title above it. Pure.
//!
//! A title is a row with one non-empty field. The header of a single-column file looks the same, so a title is skipped
//! only if there is further evidence.

use super::parser::CsvField;

/// Maximum rows above the header.
pub(super) const MAX_TITLE_ROWS: usize = 10;

/// Where the header is.
#[derive(Debug, PartialEq, Eq)]
pub enum HeaderLine {
    /// The line of the header.
    Certain(u64),
    /// Ambiguous: the header is either the first row, or a later row below a title.
    Either(u64, u64),
}

fn is_filled(field: &CsvField) -> bool {
    !field.text.trim().is_empty()
}

fn is_number(field: &CsvField) -> bool {
    let text = field.text.trim();
    text.bytes().any(|byte| byte.is_ascii_digit()) && text.bytes().all(|byte| b"0123456789+-.,:/ ".contains(&byte))
}

/// `rows` are the first rows that are not blank, with their lines. `expected` are the names of configured fields.
pub(super) fn header_line(rows: &[(u64, Vec<CsvField>)], expected: &[String]) -> HeaderLine {
    let Some((first_line, first)) = rows.first() else { return HeaderLine::Certain(1) };
    let titles = rows.iter().take_while(|(_, row)| row.iter().filter(|field| is_filled(field)).count() == 1).count();
    let (above, rest) = rows.split_at(titles);
    let (Some((last_title_line, _)), Some(((line, candidate), below))) = (above.last(), rest.split_first()) else {
        return HeaderLine::Certain(*first_line);
    };
    let expected: std::collections::HashSet<String> = expected.iter().map(|name| name.to_lowercase()).collect();
    let matches =
        |row: &[CsvField]| row.iter().filter(|field| expected.contains(&field.text.trim().to_lowercase())).count();
    if titles <= MAX_TITLE_ROWS && matches(candidate) > matches(first) {
        return HeaderLine::Certain(*line);
    }
    // Two cases that only look like a title: pandas writes the header `,name` for an index and one column, and `price`
    // above `1,5` is a header above a number with a decimal comma.
    let has_index = matches!(first.as_slice(), [index, _] if !is_filled(index));
    let is_widest = below.iter().all(|(_, row)| row.len() <= candidate.len());
    if has_index || matches(first) > 0 || titles > MAX_TITLE_ROWS || !is_widest || candidate.iter().all(is_number) {
        return HeaderLine::Certain(*first_line);
    }
    // A comma in a sentence is followed by a space.
    let is_prose = candidate.iter().any(|field| field.text.starts_with(' '));
    let is_set_apart = *line > last_title_line + 1 && below.first().is_some_and(|(next, _)| *next == line + 1);
    let names_numbers = |(column, name): (usize, &CsvField)| {
        let mut values =
            below.iter().filter_map(|(_, row)| row.get(column)).filter(|field| is_filled(field)).peekable();
        is_filled(name) && values.peek().is_some() && values.all(is_number)
    };
    let is_above_numbers = !candidate.iter().any(is_number) && candidate.iter().enumerate().any(names_numbers);
    if !is_prose && (is_set_apart || is_above_numbers) {
        HeaderLine::Certain(*line)
    } else {
        HeaderLine::Either(*first_line, *line)
    }
}

/// Applies the rules for CSV files to the rows of another kind of table, such as a worksheet.
pub fn header_row(rows: Vec<(u64, Vec<String>)>, expected: &[String]) -> HeaderLine {
    let fields = |row: Vec<String>| row.into_iter().map(|text| CsvField { text }).collect();
    header_line(&rows.into_iter().map(|(line, row)| (line, fields(row))).collect::<Vec<_>>(), expected)
}

#[cfg(test)]
mod tests {
    use super::{HeaderLine::*, *};
    use crate::csv_read::{Dialect, detect::rows};

    #[test]
    fn a_title_is_skipped_only_on_evidence() {
        for (text, expected, line) in [
            ("Sales 2025\n\nname,city\nIda,Rome\n", "", Certain(3)),
            ("Sales 2025,,\nid,name,x\n1,a,b\n", "", Certain(2)),
            ("Sales\nname,city\nIda,Rome\n", "NAME", Certain(2)),
            ("Sales\nname,city\nIda,Rome\n", "", Either(1, 2)),
            ("\nid,name\n1,a\n", "", Certain(2)),
            ("id\n1\n2\n", "", Certain(1)),
            (",name\n0,Ida\n1,Tom\n", "", Certain(1)),
            (",score\na,none\nb,2\n", "", Certain(1)),
            ("comment\nfine\nlate, but ok\n", "", Either(1, 3)),
            ("comment\nfine\nlate, but ok\n", "comment", Certain(1)),
            ("comment\n\nlate, but ok\nrated, 5\n", "", Either(1, 3)),
            ("name,,\nIda,7,x\nTom,8,y\n", "", Either(1, 2)),
        ] {
            let expected: Vec<String> = expected.split_terminator(',').map(str::to_owned).collect();
            assert_eq!(header_line(&rows(text, true, Dialect::default()), &expected), line, "{text}");
        }
    }
}
