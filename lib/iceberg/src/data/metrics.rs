//! Counts and bounds of a column. A bound that is too tight would make readers lose rows.

use crate::{Metrics, Type, literal, properties::MetricsMode};
use bytes::Bytes;
use levada_connector_api::Value;

/// What was seen in a column so far.
#[derive(Default)]
pub(super) struct Statistics {
    pub bytes: i64,
    pub values: i64,
    pub nulls: i64,
    pub nans: i64,
    range: Option<[Value; 2]>,
}

impl Statistics {
    /// Widens the range to these two values, which are not NaN.
    pub(super) fn include(&mut self, kind: &Type, [least, greatest]: [Value; 2]) {
        let order = |left: &Value, right: &Value| literal::compare(kind, left, right);
        self.range = Some(match self.range.take() {
            Some([lower, upper]) => [std::cmp::min_by(lower, least, order), std::cmp::max_by(upper, greatest, order)],
            None => [least, greatest],
        });
    }

    pub(super) fn report(&self, id: i32, kind: &Type, mode: MetricsMode, metrics: &mut Metrics) {
        metrics.column_sizes.push((id, self.bytes));
        if mode == MetricsMode::None {
            return;
        }
        metrics.value_counts.push((id, self.values));
        metrics.null_value_counts.push((id, self.nulls));
        if matches!(kind, Type::Float | Type::Double) {
            metrics.nan_value_counts.push((id, self.nans));
        }
        // Java compares UUIDs as signed numbers and other readers as bytes, so no bounds are right for all of them.
        if let (MetricsMode::Truncate(length), Some([least, greatest]), false) =
            (mode, &self.range, *kind == Type::Uuid)
        {
            metrics.lower_bounds.push((id, lower_bound(kind, least, length)));
            metrics.upper_bounds.extend(upper_bound(kind, greatest, length).map(|bound| (id, bound)));
        }
    }
}

fn lower_bound(kind: &Type, least: &Value, length: usize) -> Bytes {
    match (kind, least) {
        (_, Value::String(text)) => Bytes::copy_from_slice(literal::prefix(text, length).as_bytes()),
        (Type::Binary, Value::Bytes(bytes)) => Bytes::copy_from_slice(&bytes[..bytes.len().min(length)]),
        _ => literal::to_bytes(least),
    }
}

/// A shortened bound is rounded up. There is none if that is impossible.
fn upper_bound(kind: &Type, greatest: &Value, length: usize) -> Option<Bytes> {
    match (kind, greatest) {
        (_, Value::String(text)) if literal::prefix(text, length).len() < text.len() => {
            let mut bound = literal::prefix(text, length).to_owned();
            loop {
                // Increment the last character. A `char` range skips the surrogate code points.
                if let Some(next) = (bound.pop()?..=char::MAX).nth(1) {
                    bound.push(next);
                    return Some(bound.into());
                }
            }
        }
        (Type::Binary, Value::Bytes(bytes)) if bytes.len() > length => {
            let last = bytes[..length].iter().rposition(|byte| *byte != u8::MAX)?;
            Some([&bytes[..last], &[bytes[last] + 1]].concat().into())
        }
        _ => Some(literal::to_bytes(greatest)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortened_upper_bounds_are_rounded_up() {
        for (text, expected) in [
            ("ab", Some("ab")),
            ("abc", Some("ac")),
            ("a\u{7f}c", Some("a\u{80}")),
            ("a\u{d7ff}c", Some("a\u{e000}")),
            ("a\u{10ffff}c", Some("b")),
            ("\u{10ffff}\u{10ffff}c", None),
        ] {
            assert_eq!(upper_bound(&Type::String, &Value::string(text), 2).as_deref(), expected.map(str::as_bytes));
        }
        let binary = |bytes: &'static [u8]| upper_bound(&Type::Binary, &Value::Bytes(bytes.into()), 2).map(Vec::from);
        assert_eq!(binary(&[1, 255]), Some(vec![1, 255]));
        assert_eq!(binary(&[1, 255, 0]), Some(vec![2]));
        assert_eq!(binary(&[255, 255, 0]), None);
    }
}
