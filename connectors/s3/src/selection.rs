//! Which objects are read, and to which topic they belong.

use levada_java_compat::regex::JavaRegex;
use levada_store::Listed;
use ring::digest::{SHA256, digest};
use std::{iter, sync::Arc};

/// The number of lanes for objects that belong to no topic partition.
pub(crate) const LANES: u64 = 8;
/// What follows the offset in the names of objects with keys, headers and timestamps.
pub(crate) const SIDECAR_INFIXES: [&str; 3] = [".keys.", ".headers.", ".timestamps."];

/// Which objects are read.
#[derive(Clone, Debug)]
pub(crate) enum Selection {
    /// Those that a sink has written to `DIR/TOPIC/ENCODED/TOPIC+PARTITION+OFFSET.EXT`.
    Restore {
        /// The directories to read, below the prefix and with a trailing delimiter; all if there are none.
        folders: Vec<String>,
        /// Between directories.
        directory_delimiter: String,
        /// Between the parts of a file's name.
        file_delimiter: String,
        /// The part of a file name after the offset.
        extension: String,
        /// Encoded partition of null values.
        tombstones: String,
    },
    /// Those that match a topic's expression; the first that matches counts.
    Topics(Vec<(Arc<str>, JavaRegex)>),
    /// Those that match an expression with groups `topic`, `partition` and `start_offset`.
    Template {
        /// The expression.
        names: Box<JavaRegex>,
        /// Topic of all records; without it, the one in the names.
        topic: Option<Arc<str>>,
    },
}

/// An object that is to be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Selected {
    /// Topic of its records.
    pub topic: Arc<str>,
    /// Their partition, where it is known.
    pub partition: Option<i32>,
    /// Name of its lane.
    pub lane: String,
    /// Its order in the lane. Ties are broken by key.
    pub order: i64,
    /// The prefix that its key shares with its sidecar objects for keys, headers and timestamps.
    pub stem: Option<String>,
    /// Whether it has the keys of null values.
    pub tombstones: bool,
}

impl Selection {
    /// Classifies an object; `None` if it is not to be read. `prefix` is the prefix of all keys.
    pub(crate) fn select(&self, prefix: &str, object: &Listed) -> Option<Selected> {
        if levada_connector_file_sink::sink::Folders::is_internal(&object.key) {
            return None;
        }

        match self {
            Self::Restore { folders, directory_delimiter, file_delimiter, extension, tombstones } => {
                let path = object.key.strip_prefix(prefix)?;
                if !folders.is_empty() && !folders.iter().any(|folder| path.starts_with(folder)) {
                    return None;
                }
                let (topic, rest) = path.split_once(directory_delimiter)?;
                let (directory, file) = rest.rsplit_once(directory_delimiter).unwrap_or(("", rest));
                let numbers = file.strip_prefix(topic)?.strip_prefix(file_delimiter)?;
                let (partition, suffix) = numbers.split_once(file_delimiter)?;
                let digits = suffix.find(|c: char| !c.is_ascii_digit()).unwrap_or(suffix.len());
                let (offset, suffix) = suffix.split_at(digits);
                let tombstones = directory == tombstones && suffix.starts_with(".keys.");
                let values =
                    suffix.starts_with(extension) && !SIDECAR_INFIXES.iter().any(|name| suffix.starts_with(name));
                if !tombstones && !values {
                    return None;
                }
                let partition: i32 = partition.parse().ok()?;
                Some(Selected {
                    topic: topic.into(),
                    partition: Some(partition),
                    lane: format!("{topic}-{partition}"),
                    order: offset.parse().ok()?,
                    stem: object.key.strip_suffix(suffix).map(str::to_owned),
                    tombstones,
                })
            }
            Self::Topics(rules) => {
                let matches = |names: &JavaRegex| names.matches(&object.key).unwrap_or(false);
                let (topic, _) = rules.iter().find(|(_, names)| matches(names))?;
                Some(spread(Arc::clone(topic), None, object))
            }
            Self::Template { names, topic } => {
                let groups = without_extensions(&object.key).find_map(|name| names.groups(name).ok()?)?;
                let group = |name| groups.name(name);
                let named = group("topic");
                let topic = topic.clone().or_else(|| named.map(Arc::from))?;
                let partition = group("partition").and_then(|number| number.parse::<i32>().ok());
                let mut selected = spread(Arc::clone(&topic), partition, object);
                if let (Some(partition), Some(offset)) =
                    (partition, group("start_offset").and_then(|text| text.parse().ok()))
                {
                    // Offsets are in order only within the topic that the objects were written from.
                    let origin = named.unwrap_or(&topic);
                    (selected.lane, selected.order) = (format!("{origin}-{partition}"), offset);
                }
                Some(selected)
            }
        }
    }

    /// The message for a listing of which nothing is selected; `example` is one of its keys.
    pub(crate) fn mismatch(&self, example: &str) -> String {
        let fix = match self {
            Self::Restore { .. } => {
                "topics.dir, folders, format.class and the delimiters must match the sink's object names; other objects need mode=GENERIC"
            }
            Self::Topics(_) => "an expression of topic.regex.list must match the whole key",
            Self::Template { .. } => {
                "file.name.template must match the whole key after aws.s3.prefix or azure.blob.prefix"
            }
        };
        format!("none of the listed objects is read, such as {example:?}: {fix}")
    }
}

/// The key, and then the key without each further extension, as in `.jsonl.gz`.
fn without_extensions(key: &str) -> impl Iterator<Item = &str> {
    iter::successors(Some(key), |key| {
        key.rsplit_once('.').filter(|(_, last)| !last.contains('/')).map(|(stem, _)| stem)
    })
    .take(4)
}

fn spread(topic: Arc<str>, partition: Option<i32>, object: &Listed) -> Selected {
    let lane = (hash(&object.key) % LANES).to_string();
    Selected { topic, partition, lane, order: object.modified, stem: None, tombstones: false }
}

/// The first eight bytes of the SHA-256 of `text`. Stored offsets depend on this number, so no release may change it.
pub(crate) fn hash(text: &str) -> u64 {
    digest(&SHA256, text.as_bytes()).as_ref().iter().take(8).fold(0, |sum, byte| (sum << 8) | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_behind_stored_lanes_is_fixed() {
        assert_eq!(hash("abc"), 0xba78_16bf_8f01_cfea);
    }

    #[test]
    fn objects_of_a_sink_are_known_by_their_names() {
        let restore = Selection::Restore {
            folders: vec!["a.b/".into(), "t/".into()],
            directory_delimiter: "/".into(),
            file_delimiter: "+".into(),
            extension: ".json".into(),
            tombstones: "tombstone".into(),
        };
        let select = |key: &str| {
            let object = Listed { key: key.into(), size: Some(1), version: String::new(), modified: 5 };
            let found = restore.select("topics/", &object)?;
            Some((found.lane, found.order, found.stem.unwrap(), found.tombstones))
        };
        let stem = "topics/a.b/year=2024/day=1/a.b+12+0000000042";
        let expected = ("a.b-12".to_owned(), 42, stem.to_owned(), false);
        assert_eq!(select(&format!("{stem}.json.gz")), Some(expected));
        for other in [".keys.json", ".headers.json", ".avro", ""] {
            assert_eq!(select(&format!("{stem}{other}")), None, "{other}");
        }
        assert_eq!(select("topics/t/readme.json"), None);
        assert_eq!(select("topics/tt/p/tt+0+0.json"), None, "it is not in a listed folder");
        assert!(select("topics/t/tombstone/t+0+0000000001.keys.avro").unwrap().3);
    }

    #[test]
    fn a_template_accepts_trailing_extensions() {
        let names = JavaRegex::new(r"(?P<topic>[\w.-]+)-(?P<partition>\d+)-(?P<start_offset>\d+)").unwrap();
        let template = Selection::Template { names: Box::new(names), topic: None };
        let select = |key: &str| {
            let object = Listed { key: key.into(), size: Some(1), version: String::new(), modified: 5 };
            template.select("", &object).map(|found| (found.lane, found.order))
        };
        for key in ["a.b-0-00001", "a.b-0-00001.gz", "a.b-0-00001.avro.gz"] {
            assert_eq!(select(key), Some(("a.b-0".to_owned(), 1)), "{key}");
        }
        assert_eq!(["t-0-1x", "t-0-1.d/readme"].map(select), [None, None]);
    }

    #[test]
    fn a_given_topic_wins_over_that_of_the_names() {
        let names = JavaRegex::new(r"^in/(?P<topic>\w+)-(?P<partition>\d+)-(?P<start_offset>\d+)\.jsonl$").unwrap();
        let object = Listed { key: "in/prod-0-7.jsonl".into(), size: Some(1), version: String::new(), modified: 5 };
        let select = |topic: Option<&str>| {
            let template = Selection::Template { names: Box::new(names.clone()), topic: topic.map(Arc::from) };
            let found = template.select("", &object).unwrap();
            (found.topic.to_string(), found.lane, found.order)
        };
        assert_eq!(select(None), ("prod".to_owned(), "prod-0".to_owned(), 7));
        assert_eq!(select(Some("staging")), ("staging".to_owned(), "prod-0".to_owned(), 7));
    }
}
