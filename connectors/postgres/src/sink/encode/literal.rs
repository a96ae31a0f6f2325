//! Applies the checks against rounding to each value within the text of an array, a composite or a range.

use super::{ColumnType, EncodeError, Exact, exact};
use crate::datatype::C_MONEY_SCALE;
use levada_connector_api::{Schema, SchemaType};

/// The parts of a type that could round or truncate a value.
#[derive(Clone, Debug)]
pub(in crate::sink) enum Literal {
    Scalar(Exact),
    /// An amount, which the sink's sessions read with two decimal places.
    Money,
    Array(Box<Literal>),
    Composite(Vec<Option<Literal>>),
    /// A range or a multirange.
    Range(Box<Literal>),
}

impl Literal {
    /// The check for a scalar type or an array of one. `None` if it changes no value.
    pub(in crate::sink) fn of(kind: &ColumnType) -> Option<Self> {
        match &kind.element {
            Some(element) => Self::of(element).map(Box::new).map(Self::Array),
            None if kind.is(&["money"]) => Some(Self::Money),
            None => exact::of(&Schema::new(SchemaType::String), kind).map(Self::Scalar),
        }
    }

    /// Whether any part is `money`.
    pub(in crate::sink) fn has_money(&self) -> bool {
        match self {
            Self::Scalar(_) => false,
            Self::Money => true,
            Self::Array(inner) | Self::Range(inner) => inner.has_money(),
            Self::Composite(attributes) => attributes.iter().flatten().any(Self::has_money),
        }
    }

    /// Malformed text may pass, because the server rejects it.
    pub(super) fn check(&self, text: &[u8]) -> Result<(), EncodeError> {
        match self {
            Self::Scalar(rule) if keeps_digits(*rule, text) == Some(true) => Ok(()),
            Self::Scalar(rule) => exact::check(*rule, false, text),
            Self::Money => exact::check(Exact::Scale(C_MONEY_SCALE.into()), false, text),
            Self::Array(element) => {
                // The dimensions may precede the first brace.
                let start = memchr::memchr(b'{', text).unwrap_or(0);
                let items = split(&text[start..], b"{,}").map(<[u8]>::trim_ascii);
                items.filter(|item| !item.eq_ignore_ascii_case(b"NULL")).try_for_each(|item| element.check_quoted(item))
            }
            Self::Composite(attributes) => split(text.trim_ascii().get(1..).unwrap_or_default(), b",)")
                .zip(attributes)
                .try_for_each(|(value, attribute)| attribute.as_ref().map_or(Ok(()), |it| it.check_quoted(value))),
            // What precedes the first bracket is a brace, or the word `empty`.
            Self::Range(bound) => split(text, b"[(,)]").skip(1).try_for_each(|value| bound.check_quoted(value)),
        }
    }

    fn check_quoted(&self, text: &[u8]) -> Result<(), EncodeError> {
        let (mut bytes, mut value, mut is_quoted) = (text.iter().copied().peekable(), Vec::new(), false);
        while let Some(byte) = bytes.next() {
            match byte {
                b'\\' => value.extend(bytes.next()),
                b'"' if !is_quoted || bytes.next_if_eq(&b'"').is_none() => is_quoted = !is_quoted,
                _ => value.push(byte),
            }
        }
        self.check(&value)
    }
}

/// Splits at the `separators` that are neither quoted nor escaped.
fn split<'a>(text: &'a [u8], separators: &'static [u8]) -> impl Iterator<Item = &'a [u8]> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    text.split(move |byte| {
        if std::mem::take(&mut is_escaped) {
            return false;
        }
        is_escaped = *byte == b'\\';
        is_quoted ^= *byte == b'"';
        !is_quoted && separators.contains(byte)
    })
}

/// Whether a stored float agrees with `text` in all of its digits. PostgreSQL has usually printed that text, and for some floats
/// it chooses other digits than Rust does.
fn keeps_digits(rule: Exact, text: &[u8]) -> Option<bool> {
    let text = std::str::from_utf8(text).ok()?.trim();
    let stored = match rule {
        Exact::Real => f64::from(text.parse::<f32>().ok()?),
        Exact::Double => text.parse().ok()?,
        _ => return None,
    };
    let digits = |text: &str| {
        let mantissa = text.chars().take_while(|c| !matches!(c, 'e' | 'E'));
        mantissa.filter(char::is_ascii_digit).collect::<String>().trim_matches('0').to_owned()
    };
    let given = digits(text);
    let precision = given.len().checked_sub(1).filter(|precision| *precision < 17)?;
    Some(digits(&format!("{stored:.precision$e}")) == given)
}
