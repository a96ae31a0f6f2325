//! The types and values of columns.

use super::*;
use crate::typing::{Kind, decimal_value};
use levada_connector_api::Value;
use proptest::{prelude::*, test_runner::RngSeed};

/// The decision on cells that are separated by `|`, and their values. An odd cell is its text.
fn decide(cells: &str, hints: Hints) -> (Decision, Vec<Value>) {
    let parser = CellParser { decimal_mark: hints.mark, amounts: hints.amounts, ..CellParser::default() };
    let cells = cells.split('|').map(|text| Cell { text, origin: Origin::Plain });

    let mut profile = ColumnProfile::default();
    cells.clone().for_each(|cell| profile.add(&parser, cell, 1));
    let decision = profile.decide(&hints);

    let Decision { column, exclusion, .. } = decision;
    let value = |cell| parser.value(cell, column).filter(|_| !parser.excludes(cell, column, exclusion));
    let values: Vec<_> = cells.clone().map(value).collect();
    let odd = values.iter().filter(|value| value.is_none()).count() as u64;
    assert_eq!(odd, decision.doubt.as_ref().filter(|_| decision.has_odd_cells()).map_or(0, |doubt| doubt.cells));

    let values = values.into_iter().zip(cells).map(|(value, cell)| value.unwrap_or_else(|| Value::string(cell.text)));
    (decision, values.collect())
}

fn column(cells: &str, mark: DecimalMark) -> (Kind, Vec<Value>, Option<TextReason>) {
    let (decision, values) = decide(cells, Hints { mark, ..Hints::default() });
    (decision.column.kind, values, decision.doubt.map(|doubt| doubt.reason))
}

fn with_amounts(mark: DecimalMark) -> Hints {
    Hints { mark, amounts: Amounts::Detected, ..Hints::default() }
}

#[test]
fn a_column_gets_the_narrowest_type_that_holds_every_cell() {
    let leap_day = Value::Int32(19_782);
    for (cells, kind, first) in [
        (" -7||0", Kind::Integer, Value::Int64(-7)),
        ("2|.5|1e-3|0.30000000000000004", Kind::Double, Value::Float64(2.0)),
        ("1,234|1,234.5", Kind::Double, Value::Float64(1234.0)),
        ("9007199254740993|0.5", Kind::Decimal(1), decimal_value(90_071_992_547_409_930)),
        ("18446744073709551615", Kind::Decimal(0), decimal_value(u64::MAX.into())),
        ("TRUE|false", Kind::Boolean, Value::Boolean(true)),
        ("2024-02-29|2024/3/1", Kind::Date, leap_day.clone()),
        ("Feb 29, 2024|1-Mar-2024", Kind::Date, leap_day),
        ("02.01.1970|13.01.1970", Kind::Date, Value::Int32(1)),
        ("02/01/1970|1/13/1970", Kind::Date, Value::Int32(31)),
        ("1970-01-02|1970-01-01 9:05", Kind::LocalTimestamp, Value::Int64(86_400_000_000)),
        ("1970-01-01T01:00:00.000001+01:00", Kind::Instant, Value::Int64(1)),
        ("00:00:01.5", Kind::Time, Value::Int64(1_500_000)),
    ] {
        let (found, values, reason) = column(cells, DecimalMark::LikelyPoint);
        assert_eq!((found, &values[0], reason), (kind, &first, None), "{cells}");
    }
}

#[test]
fn codes_and_ambiguous_cells_stay_text() {
    use {DecimalMark::*, TextReason::*};
    for (cells, mark, reason) in [
        ("10115|01067", LikelyPoint, None),
        ("+4930123", LikelyPoint, None),
        ("12E3", LikelyPoint, None),
        ("1e+999", LikelyPoint, None),
        ("2024-01-01T00:00:00|2024-01-01T00:00:00Z", LikelyPoint, None),
        ("01/02/2024|03/03/2024", LikelyPoint, Some(AmbiguousDate)),
        ("13/02/2024|02/13/2024", LikelyPoint, Some(AmbiguousDate)),
        ("01/02/2024|03/04/2024|05/06/2024|1.5", LikelyPoint, Some(AmbiguousDate)),
        ("31/12/24", LikelyPoint, Some(AmbiguousDate)),
        ("1,234", LikelyPoint, Some(AmbiguousNumber)),
        ("1,2|3", LikelyPoint, Some(AmbiguousNumber)),
        ("1.234|5", Unknown, Some(AmbiguousNumber)),
        ("1.234|5", Unstated, Some(AmbiguousNumber)),
        ("+1.234", Unknown, Some(AmbiguousNumber)),
        ("+1,234", Unknown, Some(AmbiguousNumber)),
        ("192.168.100.200", Unknown, Some(AmbiguousNumber)),
        ("12|12a|7|7b", LikelyPoint, Some(OddCells)),
        ("$5.00|$1,200.00", LikelyPoint, Some(UnreadAmount)),
        ("(12.50)|(3.00)|4", LikelyPoint, Some(UnreadAmount)),
    ] {
        let texts = cells.split('|').map(Value::string).collect();
        assert_eq!(column(cells, mark), (Kind::Text, texts, reason), "{cells}");
    }
}

#[test]
fn other_cells_or_the_user_settle_the_decimal_mark() {
    assert_eq!(column("1.234|2,5", DecimalMark::Unknown).1, [1234.0, 2.5].map(Value::Float64));
    assert_eq!(column("1.234|2.5", DecimalMark::Unknown).1, [1.234, 2.5].map(Value::Float64));
    assert_eq!(column("1.234", DecimalMark::Declared(',')).1, [Value::Int64(1234)]);
}

#[test]
fn an_odd_cell_leaves_the_others_their_type() {
    let text = Value::string;
    let (kind, values, reason) = column("1|n/a|3", DecimalMark::LikelyPoint);
    assert_eq!((kind, reason), (Kind::Integer, Some(TextReason::OddCells)));
    assert_eq!(values, [Value::Int64(1), text("n/a"), Value::Int64(3)]);
    assert_eq!(column("1.5|2024-01-01|2", DecimalMark::LikelyPoint).0, Kind::Double);

    // Codes show that a new column has strings. In one that the target has, they are exceptions.
    let previous = Some(ColumnType { kind: Kind::Integer, ..ColumnType::TEXT });
    let values = |is_sent| decide("10115|01067", Hints { previous, is_sent, ..Hints::default() }).1;
    assert_eq!(values(false), [text("10115"), text("01067")]);
    assert_eq!(values(true), [Value::Int64(10115), text("01067")]);
}

#[test]
fn a_cell_that_does_not_fit_the_targets_column_moves_alone() {
    for (kind, odd, regular, value) in [
        (Kind::Double, "0.333333333333333333333", "10.25", Value::Float64(10.25)),
        (Kind::Integer, "18446744073709551615", "7", Value::Int64(7)),
        (Kind::Integer, "1,234", "700", Value::Int64(700)),
        (Kind::Integer, "1.234", "700", Value::Int64(700)),
        (Kind::Decimal(1), "0.25", "0.5", decimal_value(5)),
        (Kind::Date, "1970-01-01 09:00:00", "1970-01-02", Value::Int32(1)),
        (Kind::Date, "02/03/1970", "1970-01-02", Value::Int32(1)),
    ] {
        let previous = Some(ColumnType { kind, ..ColumnType::TEXT });
        let hints = Hints { previous, is_sent: true, ..with_amounts(DecimalMark::Unknown) };

        assert_eq!(decide(&format!("{odd}|{regular}"), hints).1, [Value::string(odd), value]);
    }
}

#[test]
fn amounts_are_read_where_the_column_is_unambiguous() {
    for (cells, expected) in [
        ("$1,234.50|-$5|($7.25)|$.50|0", &[1234.5, -5.0, -7.25, 0.5, 0.0][..]),
        ("1 234,56 €|\u{2212}3,10\u{a0}€", &[1234.56, -3.1]),
        ("CHF 1'200.05|CHF -3.00", &[1200.05, -3.0]),
        ("-2,56|750,00|+1.200,00", &[-2.56, 750.0, 1200.0]),
        ("(12.50)|4.10-|3", &[-12.5, -4.1, 3.0]),
        ("£1,234|£0.50", &[1234.0, 0.5]),
    ] {
        let values = decide(cells, with_amounts(DecimalMark::LikelyPoint)).1;
        assert_eq!(values, expected.iter().copied().map(Value::Float64).collect::<Vec<_>>(), "{cells}");
    }

    for (cells, expected) in [("$1,234", 1234), ("1,234,567|1,200", 1_234_567), ("(5)|10", -5)] {
        assert_eq!(decide(cells, with_amounts(DecimalMark::LikelyPoint)).1[0], Value::Int64(expected), "{cells}");
    }
}

#[test]
fn doubtful_amounts_stay_text() {
    use TextReason::*;
    for (cells, reason) in [
        ("$5.00|€5.00", Some(MixedCurrencies)),
        ("€1.234|€2.500", Some(AmbiguousNumber)),
        ("1,659 $|1,712 $", Some(AmbiguousNumber)),
        ("1,234|2,500", Some(AmbiguousNumber)),
        ("100,200,300", Some(AmbiguousNumber)),
        ("10.100.200.123", Some(AmbiguousNumber)),
        ("600 123 456", None),
        ("+1 234 567", None),
        ("(1)|(2)", None),
        ("EUR12|EUR13", None),
        ("5 kg|7 kg", None),
        ("-(5.00)", None),
    ] {
        let (decision, _) = decide(cells, with_amounts(DecimalMark::LikelyPoint));
        assert_eq!((decision.column.kind, decision.doubt.map(|doubt| doubt.reason)), (Kind::Text, reason), "{cells}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_number_is_rounded(text in "-?[1-9][0-9]{0,21}(\\.[0-9]{0,20}[1-9])?") {
        match &column(&text, DecimalMark::LikelyPoint).1[0] {
            Value::Int64(number) => prop_assert_eq!(number.to_string(), text),
            Value::Float64(number) => prop_assert_eq!(number.to_string(), text),
            Value::String(kept) => prop_assert_eq!(&**kept, text),
            decimal => prop_assert_eq!(decimal, &decimal_value(text.replace('.', "").parse().unwrap())),
        }
    }

    #[test]
    fn the_detected_type_holds_all_cells_but_the_counted_ones(cells in "(0|1|13|123|2024|[-+.,/:e é$()|]){0,12}") {
        let known = |kind, notation| Some(ColumnType { kind, notation: Some(notation), currency: None });
        for mark in [DecimalMark::LikelyPoint, DecimalMark::Unknown, DecimalMark::Declared(',')] {
            for previous in [None, known(Kind::Integer, Notation::European), known(Kind::Date, Notation::American)] {
                for amounts in [Amounts::Unread, Amounts::Detected] {
                    let hints = Hints { mark, amounts, previous, is_sent: true, ..Hints::default() };
                    prop_assert_eq!(decide(&cells, hints).1.len(), cells.split('|').count());
                }
            }
        }
    }
}
