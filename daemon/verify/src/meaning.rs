//! Compares values by their meaning: each has one normal form, however its database prints it. There is no tolerance.

use crate::{arrays, json};
use levada_connector_api::{java_text::days_from_civil, verify::Kind};
use levada_table_sync::setup::database::SRID_AND_WKB;
use std::io::Write as _;

const DAY_NANOS: i128 = 86_400_000_000_000;

/// The normal form of `text`. Text that does not have the form of its kind stays as it is.
#[inline]
pub(crate) fn normal<'a>(kind: &Kind, text: &'a [u8], out: &'a mut Vec<u8>) -> &'a [u8] {
    match kind {
        Kind::Text | Kind::Bytes | Kind::Other(_) | Kind::Array(_) => text,
        Kind::PaddedText => &text[..text.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1)],
        _ => {
            // No database prints this byte first, so a normal form never equals unparsed text.
            out.clear();
            out.push(0xff);
            if parse(kind, text, out).is_some() { out } else { text }
        }
    }
}

fn parse(kind: &Kind, bytes: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let text = || std::str::from_utf8(bytes).ok();
    let mut float = |number: f64| out.extend(if number.is_nan() { f64::NAN } else { number }.to_le_bytes());
    match kind {
        Kind::Float32 => float(text()?.parse::<f32>().ok()?.into()),
        Kind::Float64 => float(text()?.parse().ok()?),
        Kind::Number => json::number(bytes, out)?,
        Kind::Boolean => out.push(match bytes {
            b"t" | b"true" | b"1" => 1,
            b"f" | b"false" | b"0" => 0,
            _ => return None,
        }),
        Kind::Timestamp | Kind::LocalTimestamp => {
            out.extend_from_slice(&epoch_nanos(bytes)?.to_le_bytes());
        }
        Kind::Time => out.extend(clock(text()?)?.to_le_bytes()),
        Kind::Interval => interval(text()?, out)?,
        Kind::Json => {
            // Sinks store a document that readers would reject as a JSON string with its text.
            let start = out.len();
            if json::document(bytes, out).is_none() {
                out.truncate(start);
                json::document(&serde_json::to_vec(text()?).ok()?, out)?;
            }
        }
        _ => return None,
    }
    Some(())
}

/// The nanoseconds since 1970 of a date or a timestamp.
#[inline]
pub(crate) fn epoch_nanos(text: &[u8]) -> Option<i128> {
    usual_timestamp(text).or_else(|| timestamp(std::str::from_utf8(text).ok()?))
}

/// The nanoseconds of `[-]H[:MM[:SS[.F]]]`.
fn clock(text: &str) -> Option<i128> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text.trim_start_matches('+')), |rest| (-1, rest));
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let mut nanos = i128::from(fraction.parse::<u32>().ok()?) * 10_i128.pow(9_u32.checked_sub(fraction.len() as u32)?);
    let mut parts = whole.split(':');
    for (seconds, part) in [3600, 60, 1].into_iter().zip(&mut parts) {
        nanos += i128::from(part.parse::<u64>().ok()?) * seconds * 1_000_000_000;
    }
    parts.next().is_none().then_some(sign * nanos)
}

/// The fast path of [`timestamp`], for `2024-01-31 10:00:00[.5][Z|+00]`.
fn usual_timestamp(text: &[u8]) -> Option<i128> {
    let number = |digits: &[u8]| {
        digits.iter().try_fold(0, |sum, digit| digit.is_ascii_digit().then(|| sum * 10 + i64::from(digit - b'0')))
    };
    let (head, rest) = text.split_first_chunk::<19>()?;
    if !matches!([head[4], head[7], head[10], head[13], head[16]], [b'-', b'-', b' ' | b'T', b':', b':']) {
        return None;
    }
    let nanos = match rest.strip_suffix(b"Z").or_else(|| rest.strip_suffix(b"+00")).unwrap_or(rest) {
        [] => 0,
        [b'.', digits @ ..] if (1..=9).contains(&digits.len()) => number(digits)? * 10_i64.pow(9 - digits.len() as u32),
        _ => return None,
    };
    let pair = |at: usize| number(&head[at..at + 2]);
    let (month, day) = pair(5).zip(pair(8)).filter(|date| matches!(date, (1..=12, 1..=31)))?;
    let hours = days_from_civil(number(&head[..4])?, month, day) * 24 + pair(11)?;
    Some(i128::from((hours * 60 + pair(14)?) * 60 + pair(17)?) * 1_000_000_000 + i128::from(nanos))
}

/// Nanoseconds since 1970 in UTC.
fn timestamp(text: &str) -> Option<i128> {
    let (text, is_bc) = text.strip_suffix(" BC").map_or((text, false), |rest| (rest, true));
    let text = text.strip_suffix('Z').unwrap_or(text);
    let (date, time) = text.split_once([' ', 'T']).unwrap_or((text, "0"));
    let mut parts = date.rsplitn(3, '-').map(|part| part.parse::<i32>().ok().map(i64::from));
    let (day, month, year) = (parts.next()??, parts.next()??, parts.next()??);
    if !(1..=12).contains(&month) || !(1..=31).contains(&day) {
        return None;
    }
    let (time, offset) = time.find(['+', '-']).map_or((time, "0"), |at| time.split_at(at));
    let days = days_from_civil(if is_bc { 1 - year } else { year }, month, day);
    Some(i128::from(days) * DAY_NANOS + clock(time)? - clock(offset)?)
}

/// Months, and the rest in nanoseconds.
fn interval(text: &str, out: &mut Vec<u8>) -> Option<()> {
    let (mut months, mut nanos, mut words) = (0, 0, text.split(' '));
    while let Some(word) = words.next() {
        if word.contains(':') {
            nanos += clock(word)?;
            continue;
        }
        let count = i128::from(word.parse::<i64>().ok()?);
        match words.next()?.trim_end_matches('s') {
            "year" => months += 12 * count,
            "mon" => months += count,
            "day" => nanos += count * DAY_NANOS,
            _ => return None,
        }
    }
    write!(out, "{months} {nanos}").ok()
}

/// Compares a source's value with what becomes of it in the target.
#[derive(Default)]
pub(crate) struct Comparer(Vec<u8>, Vec<u8>);

impl Comparer {
    /// Whether the target's value means something else. `None` if the two types cannot be compared, like a date and a number.
    #[inline]
    pub(crate) fn is_altered(&mut self, from: &Kind, source: &[u8], to: &Kind, target: &[u8]) -> Option<bool> {
        use Kind::{
            Array, Boolean, Bytes, Float32, Float64, Interval, Json, LocalTimestamp, Number, Other, PaddedText, Text,
            Time, Timestamp,
        };
        if let (Other(one), Other(other)) = (from, to)
            && let Some((source, target)) = money(one, source).zip(money(other, target))
        {
            return Some(normal(&Number, &source, &mut self.0) != normal(&Number, &target, &mut self.1));
        }
        if source == target && (from == to || !matches!(to, Float32 | Float64)) {
            return Some(false);
        }
        let shortest = match (from, to, std::str::from_utf8(target)) {
            (Float32, ..) | (Float64, Float64, _) => None,
            (_, Float32, Ok(text)) => {
                text.parse::<f32>().ok().filter(|number| number.is_finite()).map(|number| format!("{number:e}"))
            }
            (_, Float64, Ok(text)) => {
                text.parse::<f64>().ok().filter(|number| number.is_finite()).map(|number| format!("{number:e}"))
            }
            _ => None,
        };
        let target = shortest.as_ref().map_or(target, String::as_bytes);
        let kind = match (from, to) {
            (Number | Float32 | Float64, Number | Float32 | Float64 | Text)
            | (Boolean, Boolean | Number | Text)
            | (Timestamp, Timestamp)
            | (Time, Time | Text)
            | (Interval, Interval)
            | (Json, Json | Text)
            | (PaddedText, PaddedText | Text)
            | (Bytes, Bytes) => from,
            (Text, Text | PaddedText | Number) => to,
            (Other(one), Other(other)) if one == other => from,
            (Array(one), Array(other)) if one == other => from,
            (Array(element), _) => return self.is_list_altered(element, source, target),
            (Other(name), _) if name == SRID_AND_WKB => return lacks_srid(source, to, target).then_some(true),
            (Other(name), Number | Text) if name.starts_with("money(") => {
                let amount = money(name, source)?;
                return Some(normal(&Number, &amount, &mut self.0) != normal(&Number, target, &mut self.1));
            }
            // The zone is not known here, but no zone changes the fraction of a second.
            (Timestamp, LocalTimestamp) => {
                let fraction = |text| Some(timestamp(std::str::from_utf8(text).ok()?)?.rem_euclid(1_000_000_000));
                return (fraction(source)? != fraction(target)?).then_some(true);
            }
            _ => return None,
        };
        // Some targets have no negative zero, and SQL takes it for zero.
        let is_zero = |text| std::str::from_utf8(text).is_ok_and(|text| text.parse() == Ok(0.0_f64));
        if matches!(kind, Float32 | Float64) && is_zero(source) && is_zero(target) {
            return Some(false);
        }
        let differs = normal(kind, source, &mut self.0) != normal(kind, target, &mut self.1);
        if differs && *kind == Timestamp {
            return Some(date_and_clock(source).is_none_or(|parts| date_and_clock(target) != Some(parts)));
        }
        Some(differs)
    }

    /// [`Self::is_altered`] for an array that has become a list.
    fn is_list_altered(&mut self, element: &Kind, source: &[u8], target: &[u8]) -> Option<bool> {
        let source = arrays::of_literal(source)?;
        let target = arrays::of_list(target)?;
        if source.len() != target.len() {
            return Some(true);
        }

        let mut verdict = Some(false);
        for pair in source.iter().zip(&target) {
            let is_same = match pair {
                (one, other) if one == other => true,
                (Some(one), Some(other)) => self.is_altered(element, one, element, other) == Some(false),
                _ => false,
            };
            if is_same {
                continue;
            }

            // A list does not say how it encodes other elements: a time may be a number, and bytes may be in Base64.
            let is_number = pair.1.as_ref().is_none_or(|text| json::number(text, &mut Vec::new()).is_some());
            match element {
                Kind::Text | Kind::PaddedText | Kind::Boolean => return Some(true),
                Kind::Number if is_number => return Some(true),
                _ => verdict = None,
            }
        }
        verdict
    }
}

/// Whether a source's value is MySQL's `0000-00-00`, with no other time than midnight.
#[inline]
pub(crate) fn is_zero_date(kind: &Kind, text: &[u8]) -> bool {
    matches!(kind, Kind::Timestamp)
        && text.starts_with(b"0000-00-00")
        && !text.iter().any(|byte| matches!(byte, b'1'..=b'9'))
}

pub(crate) fn is_epoch(text: &[u8]) -> bool {
    usual_timestamp(text) == Some(0)
}

/// The parts of a timestamp whose date need not exist, such as MySQL's `2025-00-15 10:00:00`.
fn date_and_clock(text: &[u8]) -> Option<(&str, i128)> {
    let (date, time) = std::str::from_utf8(text).ok()?.split_once([' ', 'T'])?;
    Some((date, clock(time)?))
}

/// Whether a geometry has an SRID, but its copy is PostgreSQL's `point` or only the well-known binary.
fn lacks_srid(source: &[u8], to: &Kind, target: &[u8]) -> bool {
    let Some((srid, wkb)) = source.split_first_chunk::<10>() else { return false };
    let is_bare = matches!(to, Kind::Other(name) if name == "point") || target.strip_prefix(b"\\x") == Some(wkb);
    is_bare && srid != b"\\x00000000"
}

/// The amount of PostgreSQL's `money`. Its kind's name has the decimal places of the database's locale, and its text is that of
/// the C locale, which puts two of the stored digits after the point.
fn money(kind: &str, text: &[u8]) -> Option<Vec<u8>> {
    let places = kind.strip_prefix("money(")?.strip_suffix(')')?;
    let digits = text.iter().copied().filter(|byte| byte.is_ascii_digit() || *byte == b'-');
    Some(digits.chain(*b"e-").chain(places.bytes()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_equal_exactly_if_they_mean_the_same() {
        let cases = [
            (Kind::Number, "1.50", "15e-1", "1.51"),
            (Kind::Number, "100", "100.0", "10"),
            (Kind::Number, "-0.0", "0", "0.01"),
            (Kind::Number, "0.00120", "12E-4", "0.012"),
            (Kind::Number, "010.01", "1001e-2", "10.1"),
            (Kind::Number, "-.5", "-0.50", ".5"),
            (Kind::Number, "1200.", "0.12e+4", "1200.0.0"),
            (Kind::Number, "0e7", "00.00", "."),
            (Kind::Number, "12345678901234567890.1", "12345678901234567890.10", "12345678901234567890.2"),
            (Kind::Float32, "1.1", "1.100000023841858", "1.1000001"),
            (Kind::Float64, "NaN", "-NaN", "Infinity"),
            (Kind::Boolean, "t", "1", "f"),
            (Kind::PaddedText, "a  ", "a", " a"),
            (Kind::Timestamp, "2024-03-01T00:30:00.500Z", "2024-02-29 19:00:00.5-05:30", "2024-03-01 00:30:00.500001"),
            (Kind::Timestamp, "0001-01-01 BC", "0000-01-01T00:00:00Z", "0001-01-01"),
            (Kind::Time, "10:00:00", "10:00:00.000", "-10:00:00"),
            (Kind::Interval, "1 year 1 day", "12 mons 24:00:00", "1 year -1 days"),
            (
                Kind::Json,
                r#"{"b":[1.0,null],"a":"\u00e9"}"#,
                r#"{"a": "é", "b": [1, null]}"#,
                r#"{"a":"é","b":["1",null]}"#,
            ),
            (Kind::Json, r#"{"a":1,"a":{"y":2,"x":3}}"#, r#"{"a":{"x":3,"y":2}}"#, r#"{"a":1}"#),
            (Kind::Json, "[12345678901234567890]", "[ 12345678901234567890 ]", "[12345678901234567891]"),
        ];
        for (kind, one, same, other) in cases {
            let form = |text: &str| normal(&kind, text.as_bytes(), &mut Vec::new()).to_vec();
            assert_eq!(form(one), form(same), "{one}");
            assert_ne!(form(one), form(other), "{one}");
        }
    }

    #[test]
    fn only_a_date_without_any_information_is_a_zero_date() {
        let dates = ["0000-00-00", "0000-00-00 00:00:00.000", "0000-00-00 10:00:00", "2025-00-15"];

        assert_eq!(dates.map(|date| is_zero_date(&Kind::Timestamp, date.as_bytes())), [true, true, false, false]);
        assert!(!is_zero_date(&Kind::Text, b"0000-00-00"));
    }

    #[test]
    fn an_array_is_compared_with_a_list_by_its_elements() {
        let cases = [
            (Kind::Text, r#"{a,"b,\"\\","",NULL,"NULL"}"#, r#"["a", "b,\"\\","",null,"NULL"]"#, Some(false)),
            (Kind::Text, "{}", "[]", Some(false)),
            (Kind::Text, "{a,b}", r#"["a,b"]"#, Some(true)),
            (Kind::Text, "{1.0}", r#"["1"]"#, Some(true)),
            (Kind::Text, "{NULL}", r#"["NULL"]"#, Some(true)),
            (Kind::Text, "{{a}}", r#"[["a"]]"#, None),
            (Kind::Number, "{1.50}", "[1.5]", Some(false)),
            (Kind::Number, "{1.55}", "[1.5]", Some(true)),
            (Kind::Timestamp, "{1970-01-02}", "[1]", None),
        ];
        for (element, array, list, expected) in cases {
            let kind = Kind::Array(Box::new(element));
            let verdict = Comparer::default().is_altered(&kind, array.as_bytes(), &Kind::Json, list.as_bytes());
            assert_eq!(verdict, expected, "{array}");
        }
    }

    #[test]
    fn rounding_counts_as_altered_and_a_wider_type_does_not() {
        let altered = |from, source: &str, to, target: &str| {
            Comparer::default().is_altered(&from, source.as_bytes(), &to, target.as_bytes())
        };
        assert_eq!(altered(Kind::Number, "1.005", Kind::Number, "1.01"), Some(true));
        let long = "0.12345678901234567891";
        assert_eq!(altered(Kind::Number, long, Kind::Float64, long), Some(true));
        assert_eq!(altered(Kind::Number, "1.10", Kind::Float64, "1.1"), Some(false));
        assert_eq!(altered(Kind::Float32, "1.1", Kind::Float64, "1.100000023841858"), Some(false));
        assert_eq!(altered(Kind::Float64, "-0", Kind::Float64, "0"), Some(false));
        assert_eq!(altered(Kind::Float64, "-1e-300", Kind::Float64, "0"), Some(true));
        assert_eq!(altered(Kind::Timestamp, "1970-01-02", Kind::Number, "1"), None);
        let yen = |text| altered(Kind::Other("money(0)".to_owned()), "-$19.80", Kind::Text, text);
        assert_eq!((yen("-1980"), yen("-19.80")), (Some(false), Some(true)));
        let local = |text| altered(Kind::Timestamp, "2024-01-01 10:00:00.123456", Kind::LocalTimestamp, text);
        assert_eq!(local("2024-01-01 11:00:00.123"), Some(true));
        assert_eq!(local("2024-01-01 11:00:00.123456"), None);
    }
}
