//! Tests of the inference.

use super::*;
use crate::embedded_json::text_of;
use levada_connector_api::{Schema, Value};
use std::sync::Arc;

fn parse(json: &str) -> Value {
    exact_value_of(serde_json::from_str(json).unwrap())
}

/// Grows `columns` by a batch, and returns its rows as JSON.
fn typed(columns: &mut Columns, rules: Rules, batch: &[Value]) -> Vec<String> {
    let mut census = Census::new(rules);
    for record in batch {
        census.add(record);
    }
    columns.grow(&census);

    let builder = RowBuilder::new(columns.clone(), rules);
    batch.iter().map(|record| text_of(&builder.row(record).unwrap().1, None).unwrap().to_string()).collect()
}

fn rows(columns: &mut Columns, rules: Rules, batch: &[&str]) -> Vec<String> {
    typed(columns, rules, &batch.iter().map(|json| parse(json)).collect::<Vec<_>>())
}

#[test]
fn an_odd_first_record_does_not_decide_the_type() {
    for rules in [Rules::FLAT, Rules::NESTED] {
        assert_eq!(
            rows(&mut Columns::default(), rules, &[r#"{"n":"n/a"}"#, r#"{"n":3}"#, r#"{"n":0.5}"#]),
            [r#"{"n":null,"n__text":"n/a"}"#, r#"{"n":3.0,"n__text":null}"#, r#"{"n":0.5,"n__text":null}"#]
        );
    }
}

#[test]
fn nested_columns_widen_and_survive_packing() {
    let mut columns = Columns::default();
    let first = rows(&mut columns, Rules::NESTED, &[r#"{"id":1,"gone":null,"tags":[],"in":{}}"#]);
    assert_eq!(first, [r#"{"id":1,"tags":[],"in":{}}"#]);

    let mut columns = Columns::unpack(&columns.pack().unwrap()).unwrap();
    let wider = r#"{"id":1.5,"tags":[7],"in":{"x":true}}"#;
    assert_eq!(rows(&mut columns, Rules::NESTED, &[wider]), [wider]);
    assert_eq!(
        rows(&mut columns, Rules::NESTED, &[r#"{"tags":[7,"a"],"in":{"x":2}}"#]),
        [r#"{"id":null,"tags":null,"in":{"x":null,"x__integer":2},"tags__json":[7,"a"]}"#]
    );
    assert_eq!(columns.paths(|column| column.second_of.is_some()), ["in.x__integer", "tags__json"]);
    assert!(Rules::NESTED.check(&parse("7")).is_err());
}

#[test]
fn no_number_is_rounded() {
    let mut columns = Columns::default();
    rows(&mut columns, Rules::FLAT, &[r#"{"n":0.5}"#]);
    for number in ["9007199254740993", "18446744073709551615", "0.1234567890123456789012", "1e-400", "1e+400"] {
        let row = rows(&mut columns, Rules::FLAT, &[&format!(r#"{{"n":{number}}}"#)]).concat();
        assert!(row.ends_with(&format!(":{number}}}")), "{row}");
    }
}

#[test]
fn values_without_a_column_are_kept_together() {
    let rules = Rules { max_columns: 2, ..Rules::FLAT };
    let found = rows(&mut Columns::default(), rules, &[r#"{"a":1,"A":2,"":3,"a__text":4,"__extra":5,"b":6,"c":7}"#]);
    assert_eq!(found, [r#"{"a":1,"b":6,"__extra":{"A":2,"":3,"a__text":4,"__extra":5,"c":7}}"#]);
}

#[test]
fn a_record_with_data_as_names_leaves_columns_for_the_next() {
    let odd = Value::Map((0..3000).map(|n| (Value::string(format!("k{n}")), Value::Int64(n))).collect());
    let mut columns = Columns::default();
    let found = typed(&mut columns, Rules::FLAT, &[odd, parse(r#"{"next":1}"#)]);
    assert!(found[0].ends_with(r#""k2999":2999}}"#));
    assert_eq!(columns.of_field("next").len(), 1);
}

#[test]
fn only_exact_times_are_recognized() {
    assert_eq!(iso_time("1969-12-31"), Some((Kind::Date, -1)));
    assert_eq!(iso_time("1970-01-01 00:01"), Some((Kind::LocalTimestamp, 60_000_000)));
    assert_eq!(iso_time("1970-01-01T01:00:00.5000000+01:00"), Some((Kind::Instant, 500_000)));
    for text in ["20240229", "2023-02-29", "0000-01-01", "2016-12-31T23:59:60Z", "2024-01-01T00:00:00.1234567Z"] {
        assert_eq!(iso_time(text), None, "{text}");
    }
}

#[test]
fn declared_values_keep_their_meaning_in_other_columns() {
    let row = |kind: Kind| Arc::new(Schema::structure([("v", Arc::new(kind.schema()))]));
    for (column, kind, value, expected) in [
        (Kind::Decimal(2), Kind::Decimal(1), decimal_value(-128), decimal_value(-1280)),
        (Kind::Decimal(2), Kind::Integer, Value::Int64(3), decimal_value(300)),
        (Kind::Double, Kind::Decimal(2), decimal_value(150), Value::Float64(1.5)),
        (Kind::Json, Kind::Date, Value::Int32(1), Value::string("\"1970-01-02\"")),
    ] {
        let mut columns = Columns::default();
        columns.declare(&row(column), Rules::FLAT);
        assert!(columns.matches(&row(column)));
        assert!(!columns.matches(&row(kind)));

        let values = RowBuilder::new(columns, Rules::FLAT).values(&Value::structure(row(kind), vec![value]));
        assert_eq!(values.unwrap(), [expected]);
    }
}

fn dictionary(schema: Schema, value: Value) -> Value {
    Value::structure(Arc::new(Schema::structure([("v", Arc::new(schema))]).optional()), vec![value])
}

fn price(unscaled: i128, scale: u8) -> Value {
    dictionary(Kind::Decimal(scale).schema(), decimal_value(unscaled))
}

#[test]
fn the_values_of_dictionaries_decide_their_columns() {
    let mut columns = Columns::default();
    let mut place = |record: Value| {
        typed(&mut columns, Rules::FLAT, std::slice::from_ref(&record));
        let values = RowBuilder::new(columns.clone(), Rules::FLAT).values(&record).unwrap();
        columns.paths(|_| true).into_iter().zip(values).find(|(_, value)| !value.is_null())
    };
    let decimal = |column: &str, unscaled| Some((column.to_owned(), decimal_value(unscaled)));

    assert_eq!(place(dictionary(Kind::Text.schema(), Value::Null)), None);
    assert_eq!(place(price(15, 1)), decimal("v", 15 * 10_i128.pow(17)));
    assert_eq!(place(price(-1999, 2)), decimal("v", -1999 * 10_i128.pow(16)));
    assert_eq!(place(price(0, 50)), decimal("v", 0));
    assert_eq!(place(price(10_i128.pow(30), 30)), decimal("v", 10_i128.pow(18)));
    assert_eq!(place(price(1, 19)), decimal("v__decimal28", 10_i128.pow(9)));
    assert_eq!(place(price(10_i128.pow(20), 0)), decimal("v__decimal0", 10_i128.pow(20)));
    assert_eq!(place(price(1, 40)), Some(("v__json".to_owned(), Value::string("1E-40"))));
}

#[test]
fn a_dictionarys_decimal_joins_other_numbers_only_if_it_stays_exact() {
    let mut integers = Columns::default();
    rows(&mut integers, Rules::FLAT, &[r#"{"v":1}"#]);
    assert_eq!(typed(&mut integers, Rules::FLAT, &[price(700, 2)]), [r#"{"v":7}"#]);

    let mut doubles = Columns::default();
    rows(&mut doubles, Rules::FLAT, &[r#"{"v":0.5}"#]);
    assert_eq!(typed(&mut doubles, Rules::FLAT, &[price(1999, 2)]), [r#"{"v":19.99}"#]);
    typed(&mut doubles, Rules::FLAT, &[price(10_i128.pow(17) + 1, 17)]);
    assert_eq!(doubles.paths(|_| true), ["v", "v__decimal18"]);
}

#[test]
fn a_list_keeps_its_type_and_its_decimals_get_one_scale() {
    let list =
        |kind: Kind, item| dictionary(Schema::array(Arc::new(kind.schema())).optional(), Value::Array(vec![item]));
    let wide = list(Kind::Decimal(WIDE_SCALE), decimal_value(15 * 10_i128.pow(17)));
    assert_eq!(with_wide_nested_decimals(&list(Kind::Decimal(1), decimal_value(15))), wide);
    assert_eq!(
        with_wide_nested_decimals(&list(Kind::Decimal(20), decimal_value(1))),
        list(Kind::Text, Value::string("1E-20"))
    );

    let mut columns = Columns::default();
    assert_eq!(typed(&mut columns, Rules::FLAT, &[list(Kind::Integer, Value::Int64(7))]), [r#"{"v":[7]}"#]);
    assert!(columns.all().is_empty());
}

#[test]
fn declared_and_imported_rows_are_not_dictionaries() {
    let row = |field: Schema| Schema::structure([("v", Arc::new(field))]);
    let zoned = || Kind::Text.schema().named("io.debezium.time.ZonedTimestamp");

    assert!(is_dictionary(&row(Kind::Decimal(2).schema()).optional()));
    assert!(is_dictionary(&row(zoned())));
    assert!(!is_dictionary(&row(zoned()).named("Order").optional()));
    assert!(!is_dictionary(&row(Schema { optional: false, ..zoned() })));
    assert!(!is_dictionary(&row(Kind::Decimal(2).schema())));
    assert!(!is_dictionary(&row(Kind::LocalTimestamp.schema())));
}

#[test]
fn an_odd_cell_goes_to_the_second_column_even_if_it_comes_first() {
    let fields = [("n", Kind::Double), ("n__text", Kind::Text)].map(|(name, kind)| (name, Arc::new(kind.schema())));
    let row = Value::structure(Arc::new(Schema::structure(fields)), vec![Value::Null, Value::string("n/a")]);
    assert_eq!(typed(&mut Columns::default(), Rules::FLAT, &[row]), [r#"{"n":null,"n__text":"n/a"}"#]);
}
