//! JSON pointers (RFC 6901) into unparsed JSON text, so that no number is rounded.

use serde_json::value::RawValue;
use std::fmt;

/// A pointer. `/` alone means the whole document, as in castorm's connector, and not a field without a name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pointer(Vec<String>);

impl fmt::Display for Pointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps: Vec<_> = self.0.iter().map(|step| step.replace('~', "~0").replace('/', "~1")).collect();
        write!(f, "/{}", steps.join("/"))
    }
}

impl Pointer {
    pub(crate) fn new(steps: Vec<String>) -> Self {
        Self(steps)
    }

    /// The pointer to what `inner` selects within this one's value.
    pub(crate) fn join(&self, inner: &Self) -> Self {
        Self([&self.0[..], &inner.0[..]].concat())
    }

    /// The name of the selected member.
    pub(crate) fn name(&self) -> &str {
        self.0.last().map_or("", String::as_str)
    }

    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        match text.strip_prefix('/') {
            None if text.is_empty() => Ok(Self::default()),
            Some("") => Ok(Self::default()),
            None => Err(format!("{text:?} is not a JSON pointer; it must begin with /, as in /data/items")),
            Some(steps) => Ok(Self(steps.split('/').map(|step| step.replace("~1", "/").replace("~0", "~")).collect())),
        }
    }

    /// Validates a pointer in the configuration.
    pub(crate) fn check(text: &str) -> Result<(), String> {
        Self::parse(text).map(drop)
    }

    /// The pointer to the value that contains the selected one, unless that is the whole document.
    pub(crate) fn parent(&self) -> Option<Self> {
        self.0.split_last().map(|(_, steps)| steps).filter(|steps| !steps.is_empty()).map(|steps| Self(steps.to_vec()))
    }

    /// Whether it selects the whole document.
    pub(crate) fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// The value that the pointer selects.
    pub(crate) fn find<'a>(&self, root: &'a RawValue) -> Option<&'a RawValue> {
        self.0.iter().try_fold(root, |value, step| {
            if let Some(mut items) = items(value) {
                return items.nth(step.parse().ok()?);
            }
            let mut parts = parts(value.get().strip_prefix('{')?);
            let is_step = |name: &str| match name.get(1..name.len() - 1) {
                Some(plain) if !plain.contains('\\') => plain == step,
                _ => serde_json::from_str::<String>(name).is_ok_and(|name| name == *step),
            };
            // The last of several fields with one name counts.
            let fields = std::iter::from_fn(|| parts.next().zip(parts.next()));
            fields.filter(|(name, _)| is_step(name.get())).last().map(|(_, value)| value)
        })
    }

    /// The selected value as text, with strings unquoted. `None` if it is null or missing.
    pub(crate) fn text(&self, root: &RawValue) -> Option<String> {
        let found = self.find(root)?.get();
        match found.as_bytes().first()? {
            b'"' => serde_json::from_str(found).ok(),
            b'n' => None,
            _ => Some(found.to_owned()),
        }
    }
}

/// Iterates over the items of an array; `None` for any other value.
pub(crate) fn items(value: &RawValue) -> Option<impl Iterator<Item = &RawValue>> {
    value.get().strip_prefix('[').map(parts)
}

/// Iterates over the members of an object. Any other value has none.
pub(crate) fn members(value: &RawValue) -> impl Iterator<Item = (String, &RawValue)> {
    let mut parts = parts(value.get().strip_prefix('{').unwrap_or("}"));
    std::iter::from_fn(move || Some((serde_json::from_str(parts.next()?.get()).ok()?, parts.next()?)))
}

/// The values, or the names and values, that follow the opening bracket of valid JSON.
fn parts(mut rest: &str) -> impl Iterator<Item = &RawValue> {
    std::iter::from_fn(move || {
        rest = rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        if rest.starts_with([']', '}']) {
            return None;
        }
        let part: &RawValue = serde_json::Deserializer::from_str(rest).into_iter().next()?.ok()?;
        rest = rest.get(part.get().len()..)?;
        Some(part)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pointers_select_values() {
        let text = r#" {"a": {"b/c": [1, 2.50, 12345678901234567890123]}, "~": null, "s": "x\u00e9", "t": true} "#;
        let root: &RawValue = serde_json::from_str(text).unwrap();
        let text = |pointer: &str| Pointer::parse(pointer).unwrap().text(root);
        assert_eq!(text("/a/b~1c/1").as_deref(), Some("2.50"));
        assert_eq!(text("/a/b~1c/2").as_deref(), Some("12345678901234567890123"));
        assert_eq!((text("/s").as_deref(), text("/t").as_deref()), (Some("xé"), Some("true")));
        assert_eq!((text("/~0"), text("/a/x"), text("/a/b~1c/9"), text("/s/x")), (None, None, None, None));
        assert!(text("/").unwrap().starts_with('{') && text("").unwrap().ends_with('}'));
        assert!(Pointer::parse("a.b").is_err());
    }
}
