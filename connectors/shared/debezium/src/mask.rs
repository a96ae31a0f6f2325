//! `column.mask.*` and `column.truncate.*`: hides values before they leave the process.

use crate::pattern::{Patterns, check_patterns};
use levada_connector_api::{Config, Str, Value, config::KeyError};
use levada_java_compat::regex::split_list;
use levada_table_format::records::MaskKind;
use ring::digest;
use std::borrow::Cow;

/// What is done to the values of a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mask {
    /// Asterisks, also for null.
    Fixed(String),
    /// Null, for a column whose type cannot hold asterisks or a part of a value.
    Null,
    /// At most this many UTF-16 code units.
    Truncate(usize),
    /// A digest in hexadecimal digits.
    Hash {
        /// Digest.
        algorithm: Algorithm,
        /// Put before the value.
        salt: String,
        /// Whether the value is digested as Java serializes it, as Debezium's first version does.
        serialized: bool,
        /// The number of digits that are kept, unless all are.
        length: Option<usize>,
    },
}

/// A digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the names of the digests")]
pub enum Algorithm {
    Sha1,
    Sha256,
    Sha384,
    Sha512,
}

impl Algorithm {
    fn named(name: &str) -> Option<Self> {
        Some(match name.to_ascii_uppercase().as_str() {
            "SHA-1" | "SHA1" | "SHA" => Self::Sha1,
            "SHA-256" => Self::Sha256,
            "SHA-384" => Self::Sha384,
            "SHA-512" => Self::Sha512,
            _ => return None,
        })
    }

    fn ring(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha1 => &digest::SHA1_FOR_LEGACY_USE_ONLY,
            Self::Sha256 => &digest::SHA256,
            Self::Sha384 => &digest::SHA384,
            Self::Sha512 => &digest::SHA512,
        }
    }
}

/// The masks of a configuration. Truncations come last, so that none replaces a stricter rule (invariant 16).
#[derive(Clone, Debug, Default)]
pub(crate) struct Masks(Vec<(Patterns, Mask)>);

impl Masks {
    /// Parses the mask keys of a configuration.
    pub(crate) fn new(config: &Config) -> Self {
        let found = config.iter().filter_map(|(key, value)| {
            let mask = mask(key)?.ok()?;
            Some((Patterns::new(&split_list(value)), mask))
        });
        let mut masks: Vec<_> = found.collect();
        masks.sort_by_key(|(_, mask)| if let Mask::Truncate(max) = mask { Some(*max) } else { None });
        Self(masks)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn matches_by_wildcard(&self, name: &str) -> bool {
        self.0.iter().any(|(patterns, _)| patterns.matches_by_wildcard(name))
    }

    /// The mask of `schema.table.column`.
    pub(crate) fn of(&self, name: &str) -> Option<&Mask> {
        self.0.iter().find(|(patterns, _)| patterns.matches(name)).map(|(_, mask)| mask)
    }
}

/// Lists the masks of a configuration as pairs of key family and pattern list. The key itself is not returned, because
/// it may contain a salt.
pub(crate) fn families(config: &Config) -> impl Iterator<Item = (&'static str, &str)> {
    config.iter().filter_map(|(key, patterns)| Some((mask(key)?.ok()?.family(), patterns.as_str())))
}

/// Validates the mask keys.
pub fn check(config: &Config) -> Vec<KeyError> {
    let wrong = |(key, value): (&String, &String)| {
        let reason = match mask(key)? {
            Err(reason) => reason,
            Ok(_) => check_patterns(value).err()?,
        };
        Some(KeyError::invalid(key, value, &reason))
    };
    config.iter().filter_map(wrong).collect()
}

/// The mask that a key stands for; `None` for other keys.
fn mask(key: &str) -> Option<Result<Mask, String>> {
    let number = |text: &str| text.parse::<usize>().map_err(|_| format!("\"{text}\" is not a number of characters"));
    if let Some(count) = key.strip_prefix("column.mask.with.").and_then(|key| key.strip_suffix(".chars")) {
        return Some(number(count).map(|count| Mask::Fixed("*".repeat(count.min(65_535)))));
    }
    if let Some(count) = key.strip_prefix("column.truncate.to.").and_then(|key| key.strip_suffix(".chars")) {
        return Some(number(count).map(Mask::Truncate));
    }
    let rest = key.strip_prefix("column.mask.hash.")?;
    let (serialized, rest) = match rest.strip_prefix("v2.") {
        Some(rest) => (false, rest),
        None => (true, rest),
    };
    let (name, salt) = rest.split_once(".with.salt.")?;
    let known = Algorithm::named(name)
        .ok_or_else(|| format!("\"{name}\" is not a supported digest; use SHA-1, SHA-256, SHA-384 or SHA-512"));
    Some(known.map(|algorithm| Mask::Hash { algorithm, salt: salt.to_owned(), serialized, length: None }))
}

impl Mask {
    /// The family of its key.
    pub(crate) fn family(&self) -> &'static str {
        match self {
            Self::Fixed(_) | Self::Null => "column.mask.with.(d+).chars",
            Self::Truncate(_) => "column.truncate.to.(d+).chars",
            Self::Hash { serialized: true, .. } => "column.mask.hash.([^.]+).with.salt.(.+)",
            Self::Hash { .. } => "column.mask.hash.v2.([^.]+).with.salt.(.+)",
        }
    }

    pub(crate) fn is_hash(&self) -> bool {
        matches!(self, Self::Hash { .. })
    }

    /// Whether its salt has a placeholder that no config provider has resolved. Such a salt is no secret.
    pub(crate) fn has_unresolved_salt(&self) -> bool {
        let Self::Hash { salt, .. } = self else { return false };
        let placeholder = salt.split_once("${").and_then(|(_, rest)| rest.split_once('}'));
        placeholder.is_some_and(|(inner, _)| inner.contains(':'))
    }

    /// Adjusts it to a column's declared length. `None` if it changes no value of that column.
    pub(crate) fn fitted(self, length: Option<usize>) -> Option<Self> {
        match self {
            Self::Hash { algorithm, salt, serialized, .. } => Some(Self::Hash { algorithm, salt, serialized, length }),
            Self::Fixed(mut text) => {
                text.truncate(length.filter(|length| *length > 0).unwrap_or(usize::MAX));
                Some(Self::Fixed(text))
            }
            Self::Truncate(max) if length.is_some_and(|length| length <= max) => None,
            mask => Some(mask),
        }
    }

    /// Distinguishes it from other masks, in every release.
    pub(crate) fn fingerprint(&self) -> u32 {
        let text = match self {
            Self::Fixed(text) => format!("fixed {}", text.len()),
            Self::Null => "null".to_owned(),
            Self::Truncate(max) => format!("truncate {max}"),
            Self::Hash { algorithm, salt, serialized, .. } => {
                format!("hash {} {serialized} {salt}", algorithm.ring().output_len())
            }
        };
        crate::fingerprint::of_text(&text) as u32
    }

    /// The parameter that the column's schema gets.
    pub fn parameter(&self) -> (&'static str, String) {
        match self {
            Self::Truncate(max) => ("truncateLength", max.to_string()),
            _ => ("masked", "true".to_owned()),
        }
    }

    /// Its kind, as an announcement names it.
    pub fn kind(&self) -> MaskKind {
        match self {
            Self::Fixed(_) | Self::Null => MaskKind::Constant,
            Self::Truncate(_) => MaskKind::Truncation,
            Self::Hash { .. } => MaskKind::Hash,
        }
    }

    /// The masked value. No value of any type passes unchanged (invariant 16).
    pub fn apply(&self, value: Value) -> Value {
        match (self, value) {
            (Self::Fixed(text), _) => Value::string(text.clone()),
            (Self::Truncate(max), Value::String(text)) => Value::String(truncated(text, *max)),
            (Self::Null | Self::Truncate(_), _) | (_, Value::Null) => Value::Null,
            (Self::Hash { algorithm, salt, serialized, length }, value) => {
                let text = hashed_text(&value);

                let mut context = digest::Context::new(algorithm.ring());
                context.update(salt.as_bytes());
                if *serialized {
                    context.update(&java_header(&text));
                }
                context.update(text.as_bytes());

                let mut hex = hex::encode(context.finish().as_ref());
                hex.truncate(length.filter(|length| *length > 0).unwrap_or(usize::MAX));
                Value::string(hex)
            }
        }
    }
}

/// The text of a value that is hashed. Hashes are keys in targets, so it must be the same in every release. An integer has
/// the same text in every width, so that a foreign key's hash equals that of its key.
fn hashed_text(value: &Value) -> Cow<'_, str> {
    let list = |values: &mut dyn Iterator<Item = &Value>| values.map(hashed_text).collect::<Vec<_>>().join(",");

    Cow::Owned(match value {
        Value::String(text) => return Cow::Borrowed(text.as_str()),
        Value::Null => String::new(),
        Value::Boolean(flag) => u8::from(*flag).to_string(),
        Value::Int8(number) => number.to_string(),
        Value::Int16(number) => number.to_string(),
        Value::Int32(number) => number.to_string(),
        Value::Int64(number) => number.to_string(),
        Value::Float32(number) => number.to_string(),
        Value::Float64(number) => number.to_string(),
        Value::Bytes(bytes) => hex::encode(bytes),
        Value::Array(items) => list(&mut items.iter()),
        Value::Map(entries) => list(&mut entries.iter().flat_map(|(key, value)| [key, value])),
        Value::Struct(fields) => list(&mut fields.values.iter()),
    })
}

/// The header that Java's object serialization writes before a string. Java's modified UTF-8 encodes NUL and
/// supplementary characters differently, but here they are hashed as standard UTF-8.
fn java_header(text: &str) -> Vec<u8> {
    let mut header = vec![0xac, 0xed, 0, 5];
    match u16::try_from(text.len()) {
        Ok(length) => {
            header.push(0x74);
            header.extend_from_slice(&length.to_be_bytes());
        }
        Err(_) => {
            header.push(0x7c);
            header.extend_from_slice(&(text.len() as u64).to_be_bytes());
        }
    }
    header
}

fn truncated(text: Str, max: usize) -> Str {
    let mut units = 0;
    for (at, c) in text.char_indices() {
        units += c.len_utf16();
        if units > max {
            return text.slice(0, at).unwrap_or_default();
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masks(key: &str, value: &str) -> Masks {
        Masks::new(&Config::from_iter([(key.to_owned(), value.to_owned())]))
    }

    #[test]
    fn applies_each_kind_of_mask() {
        let fixed = masks("column.mask.with.5.chars", "s.t.c").of("s.t.c").unwrap().clone().fitted(None).unwrap();
        assert_eq!(fixed.apply(Value::Null), Value::string("*****"));
        let cut = masks("column.truncate.to.3.chars", "s.t.c");
        assert_eq!(
            cut.of("s.t.c").unwrap().clone().fitted(None).unwrap().apply(Value::string("a😀b")),
            Value::string("a😀")
        );
        assert!(cut.of("s.t.c").unwrap().clone().fitted(Some(3)).is_none(), "nothing can be longer");
        let hash = masks("column.mask.hash.v2.SHA-256.with.salt.s", "s.t.c")
            .of("s.t.c")
            .unwrap()
            .clone()
            .fitted(Some(8))
            .unwrap();
        // SHA-256 of "sabc".
        assert_eq!(hash.apply(Value::string("abc")), Value::string("cf0bbce2"));
        assert!(masks("column.mask.with.5.chars", "s.t.c").of("s.t.d").is_none());
    }

    #[test]
    fn a_hash_takes_any_type_and_a_truncation_releases_no_other_than_strings() {
        let hash = masks("column.mask.hash.v2.SHA-256.with.salt.s", "c").of("c").unwrap().clone();

        assert_eq!(hash.apply(Value::Int32(17)), hash.apply(Value::string("17")));
        assert_eq!(hash.apply(Value::Int64(17)), hash.apply(Value::string("17")));
        assert_eq!(hash.apply(Value::Bytes(vec![0xab].into())), hash.apply(Value::string("ab")));
        assert_eq!(hash.apply(Value::Null), Value::Null);
        assert_eq!(Mask::Truncate(9).apply(Value::Int32(17)), Value::Null);
    }

    #[test]
    fn reports_unknown_digests() {
        let config = Config::from_iter([("column.mask.hash.MD4.with.salt.x".to_owned(), "a".to_owned())]);
        assert_eq!(check(&config).len(), 1);
    }
}
