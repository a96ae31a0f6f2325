//! What one cell can mean, and its value in a column of a known type.

use super::{
    amount::{Amount, Currency, Style},
    number::{Number, has_leading_zero},
    time::{date_readings, time_of_day},
};
use crate::typing::{Kind, decimal_value, iso_time};
use levada_connector_api::Value;
use std::{fmt, sync::Arc};

/// A longer cell is always text.
const MAX_TYPED_BYTES: usize = 64;
const DAY_MICROS: i64 = 86_400_000_000;

/// What a file says about a cell besides its text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// Nothing. If it is empty, it is null.
    #[default]
    Plain,
    /// It had quotes. If it is empty, it is an empty string in a column of text.
    Quoted,
    /// A worksheet stores it as a number.
    SheetNumber,
    /// A worksheet stores it as text, so it is not a number.
    SheetText,
}

/// A cell of a table.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cell<'a> {
    /// Its text.
    pub text: &'a str,
    /// How the file stores it.
    pub origin: Origin,
}

/// How a column writes the values that have two readings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    /// `1,234.5` or `12/31/2026`.
    American,
    /// `1.234,5` or `31/12/2026`.
    European,
}

/// What is known about the decimal mark of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DecimalMark {
    /// The user has declared it.
    Declared(char),
    /// `1.234` has a fraction, and `1,2` may be a list, as in files that are separated by commas.
    #[default]
    LikelyPoint,
    /// Both are common, as in files that are separated by semicolons.
    Unknown,
    /// Neither is the default, and `1,2` may be a list, as in files that are separated by tabs.
    Unstated,
}

/// Whether currencies, parentheses and spaces may belong to a number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Amounts {
    /// Such cells are text.
    #[default]
    Unread,
    /// They are numbers if their column can hardly be anything else.
    Detected,
    /// The user has declared that the column has numbers.
    Declared,
}

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ColumnType {
    /// The type of its values.
    pub kind: Kind,
    /// Its notation, if cells have shown it.
    pub notation: Option<Notation>,
    /// The currency that its numbers have had.
    pub currency: Option<Currency>,
}

impl ColumnType {
    /// A column of strings.
    pub const TEXT: Self = Self { kind: Kind::Text, notation: None, currency: None };
}

/// The cells that are odd, although they have a [value](CellParser::value) of their column's type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exclusion {
    /// Those whose meaning depends on the notation.
    pub(super) ambiguous: bool,
    /// The numbers that a double would round.
    pub(super) rounded: bool,
}

/// Parses dates in the formats that the user has declared.
pub trait DateParser: fmt::Debug + Send + Sync {
    /// Has the result of [`iso_time`].
    fn parse_date(&self, text: &str) -> Option<(Kind, i64)>;
}

/// The meaning of a cell in one notation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Meaning {
    Null,
    Boolean(bool),
    Number(Number, Style),
    Time(Kind, i64),
    /// It looks like a date, but is not one in this notation.
    UnreadDate,
    /// It would be a number if amounts were read.
    UnreadAmount,
    /// Digits with a leading zero.
    Code,
    /// Text without a digit, such as `n/a`.
    Word,
    Text,
}

impl Meaning {
    #[inline]
    pub(super) fn is_typed(&self) -> bool {
        matches!(self, Self::Boolean(_) | Self::Number(..) | Self::Time(..))
    }
}

/// The meanings of a cell.
pub(super) enum Readings {
    One(Meaning),
    Two { american: Meaning, european: Meaning },
}

impl Readings {
    #[inline]
    fn meaning(&self, notation: Option<Notation>) -> &Meaning {
        match self {
            Self::Two { european, .. } if notation == Some(Notation::European) => european,
            Self::One(meaning) | Self::Two { american: meaning, .. } => meaning,
        }
    }
}

/// How the cells of a file are read.
#[derive(Clone, Debug, Default)]
pub struct CellParser {
    /// The decimal mark.
    pub decimal_mark: DecimalMark,
    /// Whether amounts are numbers.
    pub amounts: Amounts,
    /// The declared date formats.
    pub dates: Option<Arc<dyn DateParser>>,
    /// The strings that stand for null.
    pub null_values: Vec<String>,
}

impl CellParser {
    /// The string of a cell in a column of text; `None` for null.
    #[inline]
    pub fn text<'a>(&self, cell: Cell<'a>) -> Option<&'a str> {
        let is_missing = cell.text.is_empty() && cell.origin != Origin::Quoted;
        if is_missing || self.is_null_value(cell.text) { None } else { Some(cell.text) }
    }

    /// The value of a cell; `None` if it is not of this type.
    pub fn value(&self, cell: Cell, column: ColumnType) -> Option<Value> {
        let readings = self.read(cell);

        Some(match (readings.meaning(column.notation), column.kind) {
            (_, Kind::Text) => self.text(cell).map_or(Value::Null, Value::string),
            (Meaning::Null, _) => Value::Null,
            (&Meaning::Boolean(yes), Kind::Boolean) => Value::Boolean(yes),
            (Meaning::Number(number, _), Kind::Integer) => Value::Int64(number.integer()?),
            (Meaning::Number(number, _), Kind::Double) => Value::Float64(number.double),
            (Meaning::Number(number, _), Kind::Decimal(scale)) => decimal_value(number.at_scale(scale)?),
            (&Meaning::Time(Kind::Date, days), Kind::Date) => Value::Int32(i32::try_from(days).ok()?),
            (Meaning::Time(Kind::Date, days), Kind::LocalTimestamp) => Value::Int64(days.checked_mul(DAY_MICROS)?),
            (&Meaning::Time(found, micros), kind) if found == kind => Value::Int64(micros),
            _ => return None,
        })
    }

    /// Whether a cell of a column with odd cells is one of the excluded ones.
    #[inline]
    pub fn excludes(&self, cell: Cell, column: ColumnType, exclusion: Exclusion) -> bool {
        exclusion != Exclusion::default() && self.is_among(cell, column, exclusion)
    }

    #[inline(never)]
    fn is_among(&self, cell: Cell, column: ColumnType, exclusion: Exclusion) -> bool {
        let readings = self.read(cell);
        if exclusion.ambiguous && matches!(readings, Readings::Two { .. }) {
            return true;
        }
        exclusion.rounded
            && matches!(readings.meaning(column.notation), Meaning::Number(number, _) if !number.is_double())
    }

    #[inline]
    fn is_null_value(&self, text: &str) -> bool {
        self.null_values.iter().any(|null| null == text.trim_ascii())
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "each of its few callers needs only a part of the large result")]
    pub(super) fn read(&self, cell: Cell) -> Readings {
        let text = cell.text.trim_ascii();
        if text.is_empty() || self.is_null_value(text) {
            return Readings::One(Meaning::Null);
        }
        if text.len() > MAX_TYPED_BYTES {
            return Readings::One(Meaning::Text);
        }

        // Declared formats precede numbers, because of `yyyyMMdd`. They have only milliseconds, unlike `iso_time`.
        if let Some(declared) = self.dates.as_ref().and_then(|dates| dates.parse_date(text)) {
            let exact = iso_time(text).filter(|(kind, micros)| *kind != Kind::Date && micros % 1000 != 0);
            let (kind, time) = exact.unwrap_or(declared);
            return Readings::One(Meaning::Time(kind, time));
        }

        let may_be_number = cell.origin != Origin::SheetText || self.amounts == Amounts::Declared;
        if may_be_number && let Some((number, has_point)) = Number::parse(text) {
            let american = Meaning::Number(number, Style::Plain);
            if !has_point || self.decimal_mark == DecimalMark::Declared('.') || cell.origin == Origin::SheetNumber {
                return Readings::One(american);
            }

            let thousands = number.as_thousands(text);
            let european = thousands
                .map_or(Meaning::Text, |number| Meaning::Number(number, Style::of_separated(text, ',', number)));
            return match self.decimal_mark {
                DecimalMark::Declared(_) => Readings::One(european),
                _ => Readings::Two { american, european },
            };
        }

        let is_true = text.eq_ignore_ascii_case("true");
        if is_true || text.eq_ignore_ascii_case("false") {
            return Readings::One(Meaning::Boolean(is_true));
        }

        match iso_time(text) {
            Some((kind, time)) => Readings::One(Meaning::Time(kind, time)),
            None => self.read_other(text, may_be_number),
        }
    }

    /// Reads a cell that is not a plain number, a boolean or in ISO 8601.
    #[inline(never)]
    fn read_other(&self, text: &str, may_be_number: bool) -> Readings {
        if !text.bytes().any(|byte| byte.is_ascii_digit()) {
            return Readings::One(Meaning::Word);
        }
        if let Some(micros) = time_of_day(text) {
            return Readings::One(Meaning::Time(Kind::Time, micros));
        }

        let date =
            |date: Option<(Kind, i64)>| date.map_or(Meaning::UnreadDate, |(kind, time)| Meaning::Time(kind, time));
        let [american, european] = match date_readings(text) {
            // Beside declared formats, a detected one could swap days and months within a column.
            Some([one, other]) if one != other && self.dates.is_some() => [Meaning::UnreadDate; 2],
            Some(dates) => dates.map(date),
            None if has_leading_zero(text.as_bytes()) => [Meaning::Code; 2],
            None => self.read_number(text, may_be_number),
        };

        if american == european { Readings::One(american) } else { Readings::Two { american, european } }
    }

    /// Reads a number with separators, or an amount, in both notations. Only a currency overrides `may_be_number`.
    fn read_number(&self, text: &str, may_be_number: bool) -> [Meaning; 2] {
        let marks = if let DecimalMark::Declared(mark) = self.decimal_mark { [mark; 2] } else { ['.', ','] };
        let meaning = |read: Option<(Number, Style)>| {
            read.map_or(Meaning::Text, |(number, style)| Meaning::Number(number, style))
        };

        // A plus usually marks an integer as a phone number, but it must not rule out one reading of `+1,200`.
        let has_two_readings = |rest: &&str| {
            rest.starts_with(|first: char| first.is_ascii_digit())
                && rest.contains(',')
                && ['.', ','].iter().all(|mark| Number::parse_formatted(rest, *mark).is_some())
        };
        let text = text.strip_prefix('+').filter(has_two_readings).unwrap_or(text);

        let separated = marks.map(|mark| {
            Number::parse_formatted(text, mark).map(|number| (number, Style::of_separated(text, mark, number)))
        });
        if separated != [None; 2] {
            return if may_be_number { separated.map(meaning) } else { [Meaning::Text; 2] };
        }

        let Some(amount) = Amount::of(text) else { return [Meaning::Text; 2] };
        let is_allowed = |(_, style): &(Number, Style)| may_be_number || matches!(style, Style::Money(_));
        let [american, european] = marks.map(|mark| amount.read(mark).filter(is_allowed));

        if self.amounts == Amounts::Unread {
            let is_clear = matches!(american.or(european), Some((_, Style::Clear | Style::Money(_))));
            return [if is_clear { Meaning::UnreadAmount } else { Meaning::Text }; 2];
        }
        [american, european].map(meaning)
    }
}
