//! The definition of a configuration key, and the validation of its values.
//!
//! `[node]` and `[worker]` are declared with these definitions, and the broker's table is converted to them, so that
//! help, suggestions and type checks are the same for all three.

use std::{borrow::Cow, fmt};

/// The table of `levada.toml` that a key belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Table {
    /// The process itself.
    Node,
    /// The log and its Kafka listener.
    Broker,
    /// The Connect worker and its REST listener.
    Worker,
}

impl Table {
    /// All tables, in the order they are shown.
    pub(crate) const ALL: [Self; 3] = [Self::Node, Self::Broker, Self::Worker];

    /// The name in files, flags and (upper-case) the environment.
    pub fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Broker => "broker",
            Self::Worker => "worker",
        }
    }

    /// The table of that name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|table| table.name() == name)
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The type and constraints of a value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// `true` or `false`.
    Boolean,
    /// An integer within inclusive bounds.
    Integer(i64, i64),
    /// A number within inclusive bounds.
    Number(f64, f64),
    /// Any text.
    Text,
    /// Any non-empty string.
    NonEmpty,
    /// Comma-separated strings.
    List,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// A comma-separated list of these words.
    ListOf(&'static [&'static str]),
    /// The name is a prefix, and all keys under it are passed on unchanged.
    Prefix,
    /// An Apache Kafka key that has no effect. The string, unless empty, describes what applies instead.
    NoEffect(&'static str),
    /// An Apache Kafka key that has no effect, and whose value must match Levada's behaviour. The string gives the
    /// reason.
    Guarded(Harmless, &'static str),
}

impl Kind {
    /// Whether such a key has an effect.
    pub(crate) fn is_used(self) -> bool {
        !matches!(self, Self::NoEffect(_) | Self::Guarded(..))
    }
}

/// The values of an unused key that are safe to ignore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harmless {
    /// These, in any case.
    Values(&'static [&'static str]),
    /// Lists of one element or none.
    OneElement,
    /// Lists that are empty or contain this element.
    With(&'static str),
}

impl Harmless {
    /// Whether `value` is safe to ignore.
    pub fn contains(self, value: &str) -> bool {
        match self {
            Self::Values(values) => values.iter().any(|harmless| harmless.eq_ignore_ascii_case(value)),
            Self::OneElement => split_list(value).count() <= 1,
            Self::With(element) => value.is_empty() || split_list(value).any(|found| found == element),
        }
    }
}

/// One key.
#[derive(Clone, Debug)]
pub struct KeyDef {
    /// Table.
    pub table: Table,
    /// Kafka's, Connect's or our name, without the table; ends with a dot for [`Kind::Prefix`].
    pub name: Cow<'static, str>,
    /// The type and constraints of a value.
    pub kind: Kind,
    /// The default; `None` leaves the key unset.
    pub default: Option<Cow<'static, str>>,
    /// The documentation.
    pub doc: Cow<'static, str>,
}

impl KeyDef {
    /// `table.name`.
    pub(crate) fn full_name(&self) -> String {
        format!("{}.{}", self.table, self.name)
    }

    /// The value in its canonical case. Kafka reads many values case-insensitively.
    pub(crate) fn canonical(&self, value: &str) -> String {
        let Kind::OneOf(words) = self.kind else { return value.to_owned() };
        words
            .iter()
            .find(|word| word.eq_ignore_ascii_case(value))
            .map_or_else(|| value.to_owned(), |word| (*word).into())
    }

    /// Validates a value. The error describes what is expected.
    pub(crate) fn check(&self, value: &str) -> Result<(), String> {
        let value = value.trim();
        match self.kind {
            Kind::Text | Kind::List | Kind::Prefix | Kind::NoEffect(_) => Ok(()),
            Kind::Guarded(harmless, _) if harmless.contains(value) => Ok(()),
            Kind::Guarded(_, reason) => Err(reason.to_owned()),
            Kind::Boolean if matches!(value.to_ascii_lowercase().as_str(), "true" | "false") => Ok(()),
            Kind::Boolean => Err("must be true or false".into()),
            Kind::NonEmpty if !value.is_empty() => Ok(()),
            Kind::NonEmpty => Err("must not be empty".into()),
            Kind::Integer(min, max) => match value.parse::<i64>() {
                Ok(number) if (min..=max).contains(&number) => Ok(()),
                _ => Err(format!("must be a whole number {}", bounds(min, max))),
            },
            Kind::Number(min, max) => match value.parse::<f64>() {
                Ok(number) if (min..=max).contains(&number) => Ok(()),
                _ => Err(format!("must be a number from {min} to {max}")),
            },
            Kind::OneOf(words) if words.contains(&value) => Ok(()),
            Kind::OneOf(words) => Err(format!("must be one of {}", words.join(", "))),
            Kind::ListOf(words) => match split_list(value).find(|word| !words.contains(word)) {
                None => Ok(()),
                Some(word) => Err(format!("must be a list of {}; `{word}` is none of them", words.join(", "))),
            },
        }
    }
}

/// The elements of a comma-separated list, trimmed, without empty ones.
pub(crate) fn split_list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn bounds(min: i64, max: i64) -> String {
    match (min, max) {
        (min, i64::MAX) => format!("of at least {min}"),
        (i64::MIN, max) => format!("of at most {max}"),
        (min, max) => format!("from {min} to {max}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(kind: Kind) -> KeyDef {
        KeyDef { table: Table::Node, name: "k".into(), kind, default: None, doc: "".into() }
    }

    #[test]
    fn a_value_is_checked_and_the_error_says_what_fits() {
        assert!(key(Kind::Boolean).check("TRUE").is_ok());
        assert_eq!(key(Kind::Boolean).check("yes").unwrap_err(), "must be true or false");
        assert!(key(Kind::Integer(0, i64::MAX)).check(" 5 ").is_ok());
        assert_eq!(key(Kind::Integer(0, i64::MAX)).check("abc").unwrap_err(), "must be a whole number of at least 0");
        assert_eq!(key(Kind::Integer(1, 9)).check("10").unwrap_err(), "must be a whole number from 1 to 9");
        assert!(key(Kind::Number(0.0, 1.0)).check("1.5").is_err());
        assert_eq!(key(Kind::OneOf(&["a", "b"])).check("c").unwrap_err(), "must be one of a, b");
        assert!(key(Kind::ListOf(&["a", "b"])).check("b, a").is_ok());
        assert!(key(Kind::ListOf(&["a", "b"])).check("a,x").unwrap_err().contains("`x`"));
        assert!(key(Kind::NonEmpty).check(" ").is_err());
        assert_eq!(key(Kind::OneOf(&["Info"])).canonical("INFO"), "Info");
        let guarded = |harmless| key(Kind::Guarded(harmless, "can't be kept"));
        assert!(guarded(Harmless::Values(&["true"])).check("True").is_ok());
        assert_eq!(guarded(Harmless::Values(&["true"])).check("false").unwrap_err(), "can't be kept");
        assert!(guarded(Harmless::OneElement).check("1@a:1,2@b:1").is_err());
        assert!(guarded(Harmless::With("broker")).check("controller, broker").is_ok());
    }
}
