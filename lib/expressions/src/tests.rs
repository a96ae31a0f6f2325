//! The language as users see it: results, errors with their positions, and limits.

use crate::{Condition, ExpressionError, RecordView, decimal::Decimal};
use proptest::prelude::*;
use serde_json::{Value as Json, json};

fn evaluate(source: &str, value: &Json) -> Result<bool, ExpressionError> {
    let headers = [("h".to_owned(), json!("first")), ("h".to_owned(), json!("last")), ("a-b".to_owned(), json!(1))];
    let (key, timestamp) = (json!({"id": 7}), Some(1_714_564_800_250));
    let view = RecordView { topic: "orders", partition: Some(3), timestamp, key: &key, value, headers: &headers };
    Condition::compile(source)?.matches(&view)
}

fn order() -> Json {
    let text = r#"{"amount": 100.10, "tax": 0.20, "n": 5, "name": "Zoë", "none": null, "big": 123456789012345678901234567890.5,
        "items": [{"sku": "a", "n": 1}, {"sku": "b", "n": 2}], "secret": "hunter2"}"#;
    serde_json::from_str(text).unwrap()
}

#[test]
fn expressions_have_their_specified_results() {
    for source in [
        "topic == 'orders' && partition == 3 && key.id == 7",
        "headers.h == 'last' && headers['a-b'] == 1 && headers.`a-b` == 1 && !('x' in headers)",
        "value.amount > 100 && value.amount == 100.1 && value.amount - value.tax == 99.9",
        "value.tax + 0.1 == 0.3 && 0.2 + 0.1 != 0.3",
        "string(value.amount * 1.19) == '119.1190' && string(-value.tax) == '-0.20' && value.amount % 3 == 1.1",
        "string(value.amount / 4) == '25.025' && string(decimal(2) / 3) == '0.666666666666666667'",
        "value.big + 1 == decimal('123456789012345678901234567891.5') && value.big > 9223372036854775807",
        "round(decimal('2.345'), 2) == 2.35 && round(decimal('-2.5')) == -3 && round(1.005, 2) == 1.01",
        "value.n / 2 == 2 && value.n % 2 == 1 && value.n / 2.0 == 2.5 && value.n == 5u",
        "9007199254740993 > 9007199254740992.0 && value.amount < 1.0 / 0.0 && !(value.n < 0.0 / 0.0)",
        "int(value.amount) == 100 && int('-3') == -3 && double('1.5') == 1.5 && bool('true') && int(-1.9) == -1",
        "has(value.n) && !has(value.none) && !has(value.nope) && !has(value.none.x) && !has(value.nope.x.y)",
        "'none' in value && value.none == null && value.name != 5",
        "value.nope > 1 || true",
        "!(value.nope > 1 && false)",
        "(value.n > 9 ? value.nope : 1) == 1",
        "size(value.name) == 3 && size(bytes(value.name)) == 4 && value.name.substring(2) == 'ë'",
        "value.name.upperAscii() == 'ZOë' && value.name.indexOf('ë') == 2 && ' a '.trim() + 'b' == 'ab'",
        "value.name.matches('^Z.+$') && value.name.startsWith('Z') && value.name.endsWith('ë') && topic.contains('der')",
        "'a,b'.split(',') == ['a', 'b'] && 'ab'.split('').join('-') == 'a-b' && topic.replace('r', '') == 'odes'",
        "value.items.exists(i, i.sku == 'b') && value.items.all(i, i.n > 0) && value.items.exists_one(i, i.n == 1)",
        "value.items.map(i, i.n * 2) == [2, 4] && value.items.filter(i, i.n > 1)[0].sku == 'b'",
        "value.items.map(i, i.n > 1, i.sku) + ['c'] == ['b', 'c'] && [0, 1].exists(x, 1 / x == 1)",
        "[1, 2].all(x, [2, 1].exists(y, x == y)) && key.all(name, name == 'id')",
        "key == {'id': 7.0} && {1: 'a'}[1] == 'a' && value.n in [4, 5] && type(value.n) == int",
        "timestamp == timestamp('2024-05-01T14:00:00.25+02:00') && string(timestamp) == '2024-05-01T12:00:00.250Z'",
        "timestamp - duration('12h0.25s') == timestamp('2024-05-01') && toMillis(timestamp) == 1714564800250",
        "timestamp.getHours('Asia/Tokyo') == 21 && timestamp.getHours('-01:30') == 10 && timestamp.getMonth() == 4",
        "timestamp.getDayOfWeek() == 3 && timestamp.getDate() == 1 && timestamp.getFullYear() == 2024",
        "fromMicros(1500001) == timestamp('1970-01-01T00:00:01.500001Z')",
        "string(fromMillis(1500) - timestamp(0)) == '1.5s' && duration('-90m').getHours() == -1",
        "timestamp('9999-12-31T23:59:59Z') > timestamp",
        "type(timestamp) == timestamp && type(timestamp) == google.protobuf.Timestamp && type(topic) != timestamp",
        "type(value.none) == null_type && type(duration('1s')) == duration && type(int) == type && type(key) == map",
        "type(value.n) == 'int' && 'a ' + type(value.tax) == 'a decimal' && type(timestamp) in [int, timestamp]",
        "value.name.charAt(2) == 'ë' && value.name.charAt(3) == '' && value.name.reverse() == 'ëoZ'",
        "'éaéa'.indexOf('a', 2) == 3 && 'éaéa'.lastIndexOf('é') == 2 && 'éaéa'.lastIndexOf('a', 2) == 1",
        "'a-b-c'.replace('-', '+', 1) == 'a+b-c' && 'a-b-c'.split('-', 2) == ['a', 'b-c'] && 'abc'.split('', 2) == ['a', 'bc']",
        r#"strings.quote('a"\n') == r'"a\"\n"' && base64.decode(base64.encode(b'ab')) == b'ab'"#,
        "'%s: %.1f%% %d %x'.format([value.name, value.amount, value.n, 255]) == 'Zoë: 100.1% 5 ff'",
        "'%.2e %s %b'.format([1234.5, {'b': [null], 'a': 1}, -5]) == '1.23e+03 {a: 1, b: [null]} -101'",
        "math.greatest(value.n, value.amount, 7.5) == 100.1 && math.least(value.items.map(i, i.n)) == 1",
        "math.ceil(value.amount) == 101 && math.floor(-value.amount) == -101 && math.trunc(decimal('-2.7')) == -2",
        "math.abs(-value.tax) == 0.2 && math.sign(-value.tax) == -1 && math.round(-2.5) == -3 && math.sqrt(9) == 3",
        "math.isNaN(0.0 / 0.0) && math.isInf(1.0 / 0.0) && math.isFinite(value.big) && math.floor(value.n) == 5",
        "math.bitAnd(value.n, 4) == 4 && math.bitXor(5, 1) == 4 && math.bitShiftRight(-1, 63) == 1 && math.bitShiftLeft(1, 64) == 0",
        "value.?n.orValue(0) == 5 && value.?none.orValue(0) == 0 && value.?nope.x.y.orValue(1) == 1 && !value.none.?x.hasValue()",
        "value.items[?1].sku.value() == 'b' && value.items[?2].or(value.?n) == optional.of(5) && value.?n.orValue(value.nope) == 5",
        "value.?n.optMap(n, n + 1).value() == 6 && !value.?name.optFlatMap(s, optional.ofNonZeroValue('')).hasValue()",
        "[?value.?nope, ?value.?n] == [5] && {?'a': value.?nope, 'b': 1} == {'b': 1} && has(value.?items[0].sku)",
        "cel.bind(net, value.amount - value.tax, net > 99 && net < 100) && [{'a': 1}].all(math, math.size() == 1)",
    ] {
        assert_eq!(evaluate(source, &order()), Ok(true), "{source}");
    }
}

#[test]
fn compile_errors_have_a_position() {
    for (source, expected) in [
        ("value.amount >", "line 1, column 15: syntax error"),
        ("true &&\n  amount > 1", "line 2, column 3: unknown variable amount"),
        ("'é' == 'é' && nope", "line 1, column 15: unknown variable nope"),
        ("value.a = 1", "line 1, column 9: syntax error"),
        ("value.a.toLowerCase() == 'a'", "unknown function toLowerCase"),
        ("value.a.startsWith()", "write s.startsWith(prefix)"),
        ("value.a.matches('(')", "line 1, column 17: invalid regular expression"),
        ("value.a.matches(value.b)", "constant pattern"),
        ("value.a.matches('(a{1000}){1000}')", "too large"),
        ("timestamp > timestamp('yesterday')", "not a valid timestamp"),
        ("timestamp > timestamp(1714564800250)", "fromMillis"),
        ("'orders.' + value.a", "must be bool, but it is string"),
        ("has(value)", "has(value.field)"),
        (" ", "empty"),
    ] {
        let error = Condition::compile(source).unwrap_err().to_string();
        assert!(error.contains(expected), "{source}: {error}");
    }
}

#[test]
fn runtime_errors_name_the_cause_and_no_value() {
    for (source, expected) in [
        ("value.amont > 1", "line 1, column 6: no field amont"),
        ("value.none > 1", "> does not apply to (null, int); test for null"),
        ("value.none.x == 1", "field x of null"),
        ("value.secret > 1", "(string, int); convert"),
        ("int(value.secret) > 1", "not a valid int"),
        ("key[value.secret] == 1", "no such key"),
        ("value.items[-1] == 1", "no such key or index"),
        ("value.n * 9223372036854775807 > 0", "out of range for int"),
        ("value.amount / 0 > 1", "division by zero"),
        ("round(value.amount, 99999999999) > 1", "more than 1000 digits"),
        ("value.secret.substring(3, 1) == ''", "out of range"),
        ("value.secret", "must be bool"),
        ("value.?nope.value() == 1", "has no value"),
        ("value.?n == 5", "unwrap it"),
        ("value.secret.charAt(8) == ''", "out of range"),
        ("value.secret.format([]) + '%d'.format([value.secret]) == ''", "%d does not apply to (string)"),
        ("'%s %s'.format([value.secret]) == ''", "more clauses than arguments"),
        ("math.least(value.n, value.secret) == 1", "does not apply to (string)"),
        ("partition == '3'", "compares int with string"),
    ] {
        let error = evaluate(source, &order()).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{source}: {error}");
    }
}

#[test]
fn deep_and_long_expressions_are_rejected() {
    let nested = |open: &str, close: &str, levels| format!("{}true{}", open.repeat(levels), close.repeat(levels));
    for source in [
        nested("(", ")", 4000),
        nested("[", "]", 4000),
        nested("{1:", "}", 2000),
        nested("!(", ")", 2000),
        nested("true?true:", "", 800),
        nested("", ".a", 4000),
        nested("", "+1", 4000),
        nested("(", "", 8000),
    ] {
        let error = Condition::compile(&source).unwrap_err().to_string();
        assert!(error.contains("nested deeper"), "{}: {error}", &source[..20]);
    }
    assert!(Condition::compile(&"true || ".repeat(2000)).unwrap_err().to_string().contains("longer than"));
    assert!(
        Condition::compile(&["topic.matches('a')"; 17].join(" || ")).unwrap_err().to_string().contains("at most 16")
    );
    assert_eq!(evaluate(&nested("!(", ")", 30), &Json::Null), Ok(true));
    assert_eq!(evaluate(&format!("{}true", "key.id == 1 || ".repeat(100)), &Json::Null), Ok(true));
}

#[test]
fn cost_is_bounded_for_any_record() {
    let value = json!({"list": vec![1; 2000], "text": "a".repeat(100_000)});
    for source in [
        "value.list.all(a, value.list.all(b, value.list.all(c, true))) || true".to_owned(),
        "size(value.text.replace('a', value.text)) > 0".to_owned(),
        "size(value.list.map(x, 'a').join(value.text)) > 0".to_owned(),
        "value.list.exists(x, value.text.matches('b'))".to_owned(),
        "size('%s'.format([value.list.map(x, value.text)])) > 0".to_owned(),
        format!("size([value.text]{}) > 0", ".map(s, s + s)".repeat(25)),
        format!("[[key]{}].all(x, x == x)", ".map(l, [l, l, l])".repeat(25)),
    ] {
        let error = evaluate(&source, &value).unwrap_err().to_string();
        assert!(error.contains("more than 1000000 steps"), "{source}: {error}");
    }
    let squares = format!("[decimal(key.id)]{}[0] > 0", ".map(d, d * d)".repeat(20));
    assert!(evaluate(&squares, &value).unwrap_err().to_string().contains("more than 1000 digits"));
    let deep = (0..200).fold(json!(1), |inner, _| json!([inner]));
    assert!(evaluate("value == value", &deep).unwrap_err().to_string().contains("nested deeper"));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn decimals_agree_with_integer_arithmetic(a: i64, b: i64, shift in 0..64u32, scale in 0..6u32) {
        let b = b >> shift;
        let number = |unscaled: i128, scale: u32| Decimal::parse(&format!("{unscaled}e-{scale}")).unwrap();
        let (left, right) = (number(a.into(), scale), Decimal::from(b));
        let aligned = i128::from(b) * 10i128.pow(scale);
        prop_assert_eq!(left.compare(&right), i128::from(a).cmp(&aligned));
        for (found, expected) in [
            (left.plus(&right), i128::from(a) + aligned),
            (left.minus(&right), i128::from(a) - aligned),
            (left.times(&right), i128::from(a) * i128::from(b)),
        ] {
            prop_assert_eq!(found.unwrap().to_string(), number(expected, scale).to_string());
        }
    }

    #[test]
    fn any_sequence_of_tokens_has_a_result_or_an_error(tokens in prop::collection::vec(prop::sample::select(vec![
        "value", ".n", ".items", "(", ")", "[", "]", "{", "}", ":", "?", ",", "-", "!", "+", "/", "==", "&&", " in ", "1", "1.5",
        "'é'", "'", "\\", "`", "b'\\x", "null", ".map(x,", "x", "has(", ".?", "[?", "\n", "é",
    ]), 1..10)) {
        if let Err(error) = evaluate(&tokens.concat(), &order()) {
            // The message of a parser that panicked.
            prop_assert!(!error.to_string().contains("not valid CEL"));
        }
    }
}
