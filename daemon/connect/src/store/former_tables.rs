//! What stays known about a CDC source's tables once its offsets are removed. It is a stored format.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// The last table of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct FormerTable {
    /// Its qualified name, unless it was gone or another table has had that name since. Releases up to 0.6.0 do not store it.
    pub name: Option<String>,
}

impl<'de> Deserialize<'de> for FormerTable {
    /// Also reads the number that those releases have stored in its place.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self { name: Value::deserialize(deserializer)?.as_str().map(str::to_owned) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_record_of_an_earlier_release_has_topics_without_names() {
        let tables: Vec<FormerTable> = serde_json::from_value(json!([u64::MAX, null, "public.orders"])).unwrap();

        assert_eq!(serde_json::to_value(tables).unwrap(), json!([null, null, "public.orders"]));
    }
}
