//! The members of a document that a filter reads, and a parser of JSON that skips all others. Pure.

use serde::de::{Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::{Map, Value as Json};
use std::fmt;

/// The parts of a document that are needed. Only an object can be selected in part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// The whole document.
    All,
    /// These members of an object.
    Members(Vec<(String, Selection)>),
}

impl Selection {
    /// Selects the members to which these paths of names lead. `None` if there is no path.
    pub fn of_paths(paths: &[Vec<&str>]) -> Option<Self> {
        if paths.is_empty() {
            return None;
        }

        let mut selection = Self::Members(Vec::new());
        for path in paths {
            selection.add(path);
        }
        Some(selection)
    }

    fn add(&mut self, path: &[&str]) {
        let Self::Members(members) = self else { return };
        let Some((name, rest)) = path.split_first() else {
            *self = Self::All;
            return;
        };

        let index = members.iter().position(|(known, _)| known == name).unwrap_or(members.len());
        if index == members.len() {
            members.push(((*name).to_owned(), Self::Members(Vec::new())));
        }
        members[index].1.add(rest);
    }

    /// What is selected of an object's member, if anything.
    pub(super) fn member(&self, name: &str) -> Option<&Self> {
        match self {
            Self::All => Some(self),
            Self::Members(members) => members.iter().find(|(known, _)| known == name).map(|(_, selection)| selection),
        }
    }

    /// At least the selected parts of a document. `None` if it is not valid JSON.
    pub(super) fn parse(&self, json: &[u8]) -> Option<Json> {
        let json = std::str::from_utf8(json).ok()?;
        let mut parser = serde_json::Deserializer::from_str(json);
        let selected = Selected(self).deserialize(&mut parser).and_then(|selected| parser.end().map(|()| selected));

        // A document is also rejected if it has another value where the selection expects an object.
        selected.or_else(|_| serde_json::from_str(json)).ok()
    }
}

/// Builds the selected parts of an object, or a null.
struct Selected<'a>(&'a Selection);

impl<'de> DeserializeSeed<'de> for Selected<'_> {
    type Value = Json;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Json, D::Error> {
        match self.0 {
            Selection::All => Json::deserialize(deserializer),
            Selection::Members(_) => deserializer.deserialize_option(self),
        }
    }
}

impl<'de> Visitor<'de> for Selected<'_> {
    type Value = Json;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_none<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Json, D::Error> {
        deserializer.deserialize_map(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Json, A::Error> {
        let mut members = Map::new();
        while let Some(member) = object.next_key_seed(Name(self.0))? {
            match member {
                Some((name, selection)) => {
                    members.insert(name, object.next_value_seed(Selected(selection))?);
                }
                None => {
                    object.next_value::<IgnoredAny>()?;
                }
            }
        }
        Ok(Json::Object(members))
    }
}

/// Reads a member's name, and copies it only if the member is selected.
struct Name<'a>(&'a Selection);

impl<'de, 'a> DeserializeSeed<'de> for Name<'a> {
    type Value = Option<(String, &'a Selection)>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<'a> Visitor<'_> for Name<'a> {
    type Value = Option<(String, &'a Selection)>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a name")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.member(name).map(|selection| (name.to_owned(), selection)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(paths: &[&str], json: &str) -> Option<String> {
        let paths: Vec<Vec<&str>> = paths.iter().map(|path| path.split_terminator('.').collect()).collect();
        Some(Selection::of_paths(&paths)?.parse(json.as_bytes())?.to_string())
    }

    #[test]
    fn builds_only_the_selected_members() {
        let json = r#"{"a":{"b":1.50,"c":[2]},"d":null,"e":"x"}"#;

        assert_eq!(parsed(&["a.b", "d.f", "g"], json).unwrap(), r#"{"a":{"b":1.50},"d":null}"#);
        assert_eq!(parsed(&["a.b", "a", "a.z"], json).unwrap(), r#"{"a":{"b":1.50,"c":[2]}}"#);
        assert_eq!(parsed(&["e", ""], json).unwrap(), json);
        assert_eq!(parsed(&["a"], r#"{"a":1,"\u0061":2}"#).unwrap(), r#"{"a":2}"#);
    }

    #[test]
    fn keeps_another_value_in_place_of_an_object() {
        for json in [r#"{"a":1.5}"#, r#"{"a":[{"c":1}]}"#, r#"{"a":"b"}"#, "[1]", "7"] {
            assert_eq!(parsed(&["a.b"], json).unwrap(), json);
        }
    }

    #[test]
    fn rejects_an_error_in_a_skipped_member() {
        for json in [r#"{"a":1,"b":tru}"#, r#"{"a":1} x"#, "{\"a\":1,\"b\":\"\u{1}\"}"] {
            assert_eq!(parsed(&["a"], json), None, "{json}");
        }
    }
}
