//! Seeded property tests of the CSV reader.

use super::*;
use proptest::{prelude::*, test_runner::RngSeed};

fn rows(bytes: Vec<u8>, options: &CsvReadOptions) -> Result<Vec<Vec<String>>> {
    let mut reader = CsvReader::new(Box::new(Cursor::new(bytes)), options)?;
    let (mut rows, columns) = (Vec::new(), reader.columns().len());
    while let Some(row) = reader.next_row()? {
        assert_eq!(row.cells().len(), columns);
        rows.push(row.cells().map(|field| field.text.to_owned()).collect());
    }
    Ok(rows)
}

fn text(max_pieces: usize) -> impl Strategy<Value = String> {
    let pieces = vec!["a", "7", "é", " ", ",", ";", "\t", "\"", "\\", "\n", "\r", "\r\n", "sep="];
    prop::collection::vec(prop::sample::select(pieces), 0..max_pieces).prop_map(|pieces| pieces.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn reads_what_the_csv_crate_writes(
        table in prop::collection::vec([text(5), text(5), text(5)], 0..6),
        separator in prop::sample::select(b",;\t|".to_vec()),
        line_end in prop::sample::select(vec![csv::Terminator::CRLF, csv::Terminator::Any(b'\n'), csv::Terminator::Any(b'\r')]),
    ) {
        let mut writer = csv::WriterBuilder::new().delimiter(separator).terminator(line_end).from_writer(Vec::new());
        writer.write_record(["a", "b", "c"]).unwrap();
        for row in &table {
            writer.write_record(row).unwrap();
        }
        let dialect = Dialect { separator, ..Dialect::default() };
        let options = CsvReadOptions { dialect, separator_given: true, header: true, ..CsvReadOptions::default() };
        let filled = table.iter().filter(|row| row.iter().any(|field| !field.trim().is_empty()));
        let expected: Vec<Vec<String>> = filled.map(|row| row.to_vec()).collect();
        prop_assert_eq!(rows(writer.into_inner().unwrap(), &options).unwrap(), expected);
    }

    #[test]
    fn any_input_gives_whole_rows_or_an_error(
        text in text(40),
        tail in prop::collection::vec(any::<u8>(), 0..3),
        [header, escape, strict_quotes] in any::<[bool; 3]>(),
    ) {
        let dialect = Dialect { escape: escape.then_some(b'\\'), strict_quotes, ..Dialect::default() };
        let options = CsvReadOptions { dialect, header, ..CsvReadOptions::default() };
        if let Err(error) = rows([text.as_bytes(), &tail].concat(), &options) {
            let error = error.to_string();
            prop_assert!(error.contains("line") || error.contains("`csv.") || error.contains("binary"), "{}", error);
        }
    }
}
