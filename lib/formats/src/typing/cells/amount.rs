//! Amounts as banks and accountants write them, such as `$1,234.50`, `(12.00)` and `1 234,56 €`.

use super::number::Number;
use std::fmt;

/// The signs and codes that count as a currency. Any other letters may be a unit or a part of an identifier.
const CURRENCIES: [&str; 82] = [
    "$", "€", "£", "¥", "￥", "₹", "₩", "₽", "₺", "₪", "₫", "฿", "₱", "₴", "₦", "US$", "A$", "AU$", "C$", "CA$", "HK$",
    "MX$", "NT$", "NZ$", "R$", "S$", "zł", "Kč", "kr", "kr.", "Ft", "Fr.", "lei", "円", "元", "AED", "ARS", "AUD",
    "BGN", "BRL", "CAD", "CHF", "CLP", "CNY", "COP", "CZK", "DKK", "EGP", "EUR", "GBP", "HKD", "HUF", "IDR", "ILS",
    "INR", "ISK", "JPY", "KES", "KRW", "MXN", "MYR", "NGN", "NOK", "NZD", "PEN", "PHP", "PKR", "PLN", "RON", "RSD",
    "RUB", "SAR", "SEK", "SGD", "THB", "TRY", "TWD", "UAH", "USD", "VND", "ZAR", "Rs.",
];
/// After these signs, three digits that follow a comma are usually thousands.
const COMMA_FOR_THOUSANDS: [&str; 6] = ["$", "US$", "£", "¥", "₹", "₩"];
const MINUS: [char; 2] = ['-', '\u{2212}'];

/// The sign or the code of a currency, as the cells have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Currency(u8);

impl Currency {
    /// The inverse of its `Display`.
    pub fn named(name: &str) -> Option<Self> {
        CURRENCIES.iter().position(|known| *known == name).map(|index| Self(index as u8))
    }

    fn name(self) -> &'static str {
        CURRENCIES[usize::from(self.0)]
    }
}

impl fmt::Display for Currency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// How far a cell's text shows that it is a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    /// Digits, with at most a decimal point.
    Plain,
    /// It has separators, as the list `100,200` has too.
    Separated,
    /// An integer with spaces, as a phone number has too.
    Spaced,
    /// An integer in parentheses, like a footnote, or with a minus after it.
    Bracketed,
    /// It can hardly be anything else.
    Clear,
    /// It has a currency.
    Money(Currency),
}

impl Style {
    /// The style of a number with separators, whose decimal mark is `mark`.
    pub(super) fn of_separated(text: &str, mark: char, number: Number) -> Self {
        let whole = text.split(mark).next().unwrap_or_default();
        let has_short_group = whole.find(['.', ',']).is_some_and(|first_group| first_group < 3);
        let is_address = text.matches('.').count() == 3;

        let is_clear = number.scale == 2 || text.starts_with(MINUS) || (has_short_group && !is_address);
        if is_clear { Self::Clear } else { Self::Separated }
    }
}

/// A cell that has been divided into its digits and what surrounds them.
pub(super) struct Amount {
    /// With a leading minus if it is negative.
    digits: String,
    currency: Option<Currency>,
    is_bracketed: bool,
    has_plus: bool,
}

impl Amount {
    /// `None` unless only signs, parentheses and one currency surround the digits.
    pub(super) fn of(text: &str) -> Option<Self> {
        let mut start = text.find(|letter: char| letter.is_ascii_digit())?;
        let end = text.rfind(|letter: char| letter.is_ascii_digit())? + 1;
        if text[..start].ends_with("$.") {
            start -= 1;
        }
        let (before, digits, after) = (&text[..start], &text[start..end], &text[end..]);

        let is_mark = |letter: char| letter.is_whitespace() || "()+".contains(letter) || MINUS.contains(&letter);
        let currency = match (before.trim_matches(is_mark), after.trim_matches(is_mark)) {
            ("", "") => None,
            (name, "") | ("", name) => Some(Currency::named(name)?),
            _ => return None,
        };

        // `EUR12` is as likely an identifier.
        let touches_letter =
            before.ends_with(char::is_alphabetic) || after.starts_with(|c: char| c.is_ascii_alphabetic());
        if touches_letter && !digits.contains(['.', ',']) {
            return None;
        }

        let marks = |side: &str| side.replace(MINUS, "-").replace(|letter| !"()+-".contains(letter), "");
        let (is_negative, is_bracketed) = match (marks(before).as_str(), marks(after).as_str()) {
            ("" | "+", "") => (false, false),
            ("-", "") => (true, false),
            ("(", ")") | ("", "-") => (true, true),
            _ => return None,
        };

        let sign = if is_negative { "-" } else { "" };
        Some(Self { digits: format!("{sign}{digits}"), currency, is_bracketed, has_plus: before.contains('+') })
    }

    /// Its number with this decimal mark.
    pub(super) fn read(&self, mark: char) -> Option<(Number, Style)> {
        let number = Number::parse_formatted(&self.digits.replace(' ', "\u{a0}"), mark)?;

        let style = match self.currency {
            Some(currency) => Style::Money(currency),
            None if number.scale == 2 => Style::Clear,
            // Phone numbers begin with a plus.
            None if self.has_plus => return None,
            None if self.is_bracketed => Style::Bracketed,
            None => Style::Spaced,
        };
        Some((number, style))
    }
}

/// Whether a cell is written like `$1,234`, as in the countries that have a decimal point.
pub(super) fn is_english_amount(text: &str) -> bool {
    let unsigned = text.trim_start_matches([' ', '(', '+', '-', '\u{2212}']);
    text.contains(',') && COMMA_FOR_THOUSANDS.iter().any(|sign| unsigned.starts_with(sign))
}
