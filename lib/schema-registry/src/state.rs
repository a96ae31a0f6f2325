//! The state that the topic describes: subjects with their versions, ids, settings and modes.

use crate::{Content, Mode, Record, Reference, RegistryError, Result, Settings, Subject, subject::context_of};
use serde_json::{Map, Value as Json};
use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, OnceLock},
};

/// Maximum number of schemas that one schema may refer to, directly or not (invariant 9).
const MAX_REFERENCES: usize = 1000;

/// A decision: the records to append, and the response to return afterwards.
#[derive(Clone, Debug, PartialEq)]
pub struct Change<T> {
    /// The records in order; empty if nothing changes.
    pub records: Vec<Record>,
    /// The response to the request.
    pub response: T,
}

/// A schema as a version of a subject.
#[derive(Clone, Debug, PartialEq)]
pub struct SchemaVersion {
    /// Subject.
    pub subject: String,
    /// Version, from 1.
    pub version: i32,
    /// The schema's id, which is the same under every subject.
    pub id: i32,
    /// The schema.
    pub content: Arc<Content>,
    /// Whether it is soft-deleted.
    pub deleted: bool,
}

/// One version of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Which {
    /// The latest version.
    Latest,
    /// The version with this number.
    Number(i32),
}

impl Which {
    /// `latest`, or a number from 1.
    pub fn parse(text: &str) -> Result<Self> {
        match text.parse::<i32>() {
            Ok(-1) => Ok(Self::Latest),
            Ok(number) if number > 0 => Ok(Self::Number(number)),
            _ if text == "latest" => Ok(Self::Latest),
            _ => Err(RegistryError::InvalidVersion(text.to_owned())),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub id: i32,
    pub content: Arc<Content>,
    pub deleted: bool,
    /// The hashes of its canonical and its normalized text, once known. Clones of the state share them.
    pub text_hashes: Arc<[OnceLock<u64>; 2]>,
}

/// The ids of a context.
#[derive(Clone, Debug, Default)]
struct Ids {
    last: i32,
    schemas: BTreeMap<i32, Arc<Content>>,
    /// Ids by the schema's GUID.
    by_guid: HashMap<String, i32>,
}

/// The registry's state, replayed from its topic.
#[derive(Clone, Debug, Default)]
pub struct State {
    pub(crate) subjects: BTreeMap<String, BTreeMap<i32, Entry>>,
    /// Keyed by subject. The global settings have the empty name.
    pub(crate) configs: HashMap<String, Settings>,
    pub(crate) modes: HashMap<String, Mode>,
    contexts: BTreeMap<String, Ids>,
    /// New schemas get ids above this one, in every context.
    reserved_ids: i32,
}

impl State {
    /// An empty registry that assigns no id up to `reserved_ids`, because records that it does not know of may have them.
    pub fn with_reserved_ids(reserved_ids: i32) -> Self {
        Self { reserved_ids, ..Self::default() }
    }

    /// The highest id of all contexts.
    pub fn highest_id(&self) -> i32 {
        self.contexts.values().map(|ids| ids.last).max().unwrap_or(0)
    }

    /// Applies the next record of the topic. Unknown records are skipped.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>) {
        let object = |bytes: &[u8]| match serde_json::from_slice(bytes) {
            Ok(Json::Object(object)) => Some(object),
            _ => None,
        };
        let Some(key) = object(key) else { return };
        let value = value.and_then(object);
        let subject = text_field(&key, "subject").unwrap_or_default();
        match key.get("keytype").and_then(Json::as_str) {
            Some("SCHEMA") => {
                let version = int_field(&key, "version");
                let Some(version) = version else { return };
                match value {
                    Some(value) => self.put(subject, version, &value),
                    None => self.remove(&subject, version),
                }
            }
            Some("DELETE_SUBJECT") => {
                let last = value.as_ref().and_then(|value| int_field(value, "version")).unwrap_or(0);
                for (_, entry) in self.subjects.get_mut(&subject).into_iter().flat_map(|it| it.range_mut(..=last)) {
                    entry.deleted = true;
                }
            }
            Some("CLEAR_SUBJECT") => {
                let deleted: Vec<i32> = self.entries(&subject).filter(|(_, it)| it.deleted).map(|(at, _)| at).collect();
                for version in deleted {
                    self.remove(&subject, version);
                }
            }
            Some("CONFIG") => match value {
                Some(mut value) => {
                    value.shift_remove("subject");
                    self.configs.insert(subject, Settings(value));
                }
                None => {
                    self.configs.remove(&subject);
                }
            },
            Some("MODE") => {
                match value.as_ref().and_then(|value| value.get("mode")?.as_str()).and_then(Mode::parse) {
                    Some(mode) => self.modes.insert(subject, mode),
                    None => self.modes.remove(&subject),
                };
            }
            Some("NOOP") => {
                let reserved = value.as_ref().and_then(|value| int_field(value, "reservedId"));
                self.reserved_ids = self.reserved_ids.max(reserved.unwrap_or(0));
                let mark = value.and_then(|value| text_field(&value, "context").zip(int_field(&value, "lastId")));
                if let Some((context, id)) = mark {
                    let ids = self.contexts.entry(context).or_default();
                    ids.last = ids.last.max(id);
                }
            }
            _ => {}
        }
    }

    /// Records with the current values of all that a record with this key can change. The last has the key itself.
    pub(crate) fn current_records(&self, key: &[u8]) -> Vec<Record> {
        let Ok(Json::Object(key)) = serde_json::from_slice(key) else { return Vec::new() };
        let subject = key.get("subject").and_then(Json::as_str);
        let name = subject.unwrap_or_default();
        let schema = |version: i32| match self.subjects.get(name).and_then(|versions| versions.get(&version)) {
            Some(entry) => Record::schema(name, version, entry.id, &entry.content, entry.deleted),
            None => Record::no_schema(name, version),
        };
        match key.get("keytype").and_then(Json::as_str) {
            Some("SCHEMA") => int_field(&key, "version").map(schema).into_iter().collect(),
            Some("DELETE_SUBJECT") => self
                .entries(name)
                .map(|(version, _)| schema(version))
                .chain([Record::delete_subject(name, 0)])
                .collect(),
            Some("CONFIG") => vec![Record::config(subject, self.configs.get(name).map(|settings| &settings.0))],
            Some("MODE") => vec![Record::mode(subject, self.modes.get(name).map(|mode| mode.name()))],
            Some("NOOP") => {
                let context = name.trim_matches(':');
                vec![Record::last_id(context, self.last_id(context))]
            }
            _ => Vec::new(),
        }
    }

    fn put(&mut self, subject: String, version: i32, value: &Map<String, Json>) {
        let (Some(id), Some(content)) = (int_field(value, "id"), Content::from_json(value)) else { return };
        let ids = self.contexts.entry(context_of(&subject).to_owned()).or_default();
        ids.last = ids.last.max(id);
        // Schemas that many subjects share are kept once.
        let known = ids.schemas.get(&id).filter(|known| ***known == content).cloned();
        let content = known.unwrap_or_else(|| Arc::new(content));
        ids.schemas.insert(id, Arc::clone(&content));
        ids.by_guid.entry(content.guid()).or_insert(id);
        let deleted = value.get("deleted").and_then(Json::as_bool).unwrap_or(false);
        let entry = Entry { id, content, deleted, text_hashes: Arc::default() };
        self.subjects.entry(subject).or_default().insert(version, entry);
    }

    /// Removes a version, and its id if no other version has it.
    fn remove(&mut self, subject: &str, version: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else { return };
        let Some(removed) = versions.remove(&version) else { return };
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        let context = context_of(subject);
        if self.uses(context, removed.id, true).is_empty()
            && let Some(ids) = self.contexts.get_mut(context)
        {
            ids.schemas.remove(&removed.id);
            ids.by_guid.retain(|_, id| *id != removed.id);
        }
    }

    /// The versions of a subject in order.
    pub(crate) fn entries(&self, subject: &str) -> impl DoubleEndedIterator<Item = (i32, &Entry)> {
        self.subjects.get(subject).into_iter().flatten().map(|(version, entry)| (*version, entry))
    }

    pub(crate) fn has_versions(&self, subject: Option<&Subject>) -> bool {
        match subject {
            Some(subject) if !subject.is_context() => self.entries(subject.as_str()).next().is_some(),
            Some(context) => self.subjects.keys().any(|name| context_of(name) == context.context()),
            None => !self.subjects.is_empty(),
        }
    }

    /// The names of all subjects that have a version, optionally including soft-deleted ones.
    pub fn subjects(&self, with_deleted: bool) -> impl Iterator<Item = &str> {
        let shown = move |(_, versions): &(&String, &BTreeMap<i32, Entry>)| {
            versions.values().any(|entry| with_deleted || !entry.deleted)
        };
        self.subjects.iter().filter(shown).map(|(name, _)| name.as_str())
    }

    /// All versions of a subject; empty where there is no such subject.
    pub fn versions(&self, subject: &Subject) -> Vec<SchemaVersion> {
        self.entries(subject.as_str()).map(|(version, entry)| entry.version(subject.as_str(), version)).collect()
    }

    /// One version of a subject.
    pub fn version(&self, subject: &Subject, which: Which, with_deleted: bool) -> Result<SchemaVersion> {
        let mut shown = self.entries(subject.as_str()).filter(|(_, entry)| with_deleted || !entry.deleted).peekable();
        if shown.peek().is_none() {
            return Err(RegistryError::NoSubject(subject.to_string()));
        }
        let found = match which {
            Which::Latest => shown.next_back(),
            Which::Number(number) => shown.find(|(version, _)| *version == number),
        };
        let missing = match which {
            Which::Latest => -1,
            Which::Number(number) => number,
        };
        let (version, entry) = found.ok_or(RegistryError::NoVersion(missing))?;
        Ok(entry.version(subject.as_str(), version))
    }

    /// The schema with an id. `subject` only selects the context, so schemas of other subjects are found too.
    pub fn by_id(&self, id: i32, subject: Option<&str>) -> Result<Arc<Content>> {
        let find = |context: &str| self.contexts.get(context)?.schemas.get(&id).cloned();
        let found = find(subject.map_or(".", context_of)).or_else(|| find("."));
        found.ok_or_else(|| RegistryError::NoSchema(format!(" {id}")))
    }

    /// The schema with a GUID.
    pub fn by_guid(&self, guid: &str) -> Result<Arc<Content>> {
        let find = |ids: &Ids| ids.schemas.get(ids.by_guid.get(guid)?).cloned();
        self.contexts.values().find_map(find).ok_or_else(|| RegistryError::NoSchema(format!(" {guid}")))
    }

    /// The id that a schema already has in a context.
    pub(crate) fn id_of(&self, context: &str, content: &Content) -> Option<i32> {
        let ids = self.contexts.get(context)?;
        let id = *ids.by_guid.get(&content.guid())?;
        if ids.schemas.get(&id)?.schema_type == content.schema_type {
            return Some(id);
        }
        // The guid leaves out the type, and one text can be both an Avro schema and a JSON Schema.
        ids.schemas.iter().find(|(_, known)| ***known == *content).map(|(id, _)| *id)
    }

    /// The id that a schema has in the first context that knows it.
    pub fn id_of_schema(&self, content: &Content) -> Option<i32> {
        let guid = content.guid();
        self.contexts.values().find_map(|ids| ids.by_guid.get(&guid).copied())
    }

    pub(crate) fn next_id(&self, context: &str) -> i32 {
        self.last_id(context).max(self.reserved_ids).saturating_add(1)
    }

    /// The highest id.
    pub fn last_id(&self, context: &str) -> i32 {
        self.contexts.get(context).map_or(0, |ids| ids.last)
    }

    /// The subjects and versions that have the schema with an id.
    pub fn uses(&self, context: &str, id: i32, with_deleted: bool) -> Vec<(&str, i32)> {
        let of_context = self.subjects.iter().filter(|(subject, _)| context_of(subject) == context);
        let versions = of_context.flat_map(|(subject, versions)| versions.iter().map(move |it| (subject, it)));
        let same = versions.filter(|(_, (_, entry))| entry.id == id && (with_deleted || !entry.deleted));
        same.map(|(subject, (version, _))| (subject.as_str(), *version)).collect()
    }

    /// The ids of the schemas that refer to a version.
    pub fn referenced_by(&self, subject: &str, version: i32) -> Vec<i32> {
        let refers = |entry: &&Entry| {
            let references = &entry.content.references;
            !entry.deleted && references.iter().any(|it| it.subject == subject && it.version == version)
        };
        let mut ids: Vec<i32> =
            self.subjects.values().flat_map(BTreeMap::values).filter(refers).map(|entry| entry.id).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// Names of the contexts.
    pub fn contexts(&self) -> Vec<&str> {
        let others = self.contexts.keys().map(String::as_str).filter(|context| *context != ".");
        std::iter::once(".").chain(others).collect()
    }

    /// Each referenced schema once, after its own references.
    pub fn resolve(&self, references: &[Reference]) -> Result<Vec<(Reference, Arc<Content>)>> {
        let mut found = Vec::new();
        let mut open: Vec<(Reference, bool)> = references.iter().rev().map(|it| (it.clone(), false)).collect();
        while let Some((reference, done)) = open.pop() {
            let known = |(other, _): &(Reference, _)| *other == reference;
            if found.iter().any(known) {
                continue;
            }
            let subject = Subject::parse(&reference.subject)?;
            let version = self.version(&subject, Which::Number(reference.version), true).map_err(|_| {
                let Reference { name, subject, version } = &reference;
                let text = "is not registered; register it first";
                RegistryError::InvalidSchema(format!("the reference {name}: version {version} of {subject} {text}"))
            })?;
            if done {
                found.push((reference, version.content));
                continue;
            }
            if open.len() + found.len() > MAX_REFERENCES {
                let text = format!("the schema uses more than {MAX_REFERENCES} others");
                return Err(RegistryError::InvalidSchema(text));
            }
            open.push((reference, true));
            open.extend(version.content.references.iter().rev().map(|it| (it.clone(), false)));
        }
        Ok(found)
    }
}

impl Entry {
    pub(crate) fn version(&self, subject: &str, version: i32) -> SchemaVersion {
        let Self { id, content, deleted, .. } = self;
        SchemaVersion { subject: subject.to_owned(), version, id: *id, content: Arc::clone(content), deleted: *deleted }
    }
}

pub(crate) fn text_field(object: &Map<String, Json>, key: &str) -> Option<String> {
    object.get(key)?.as_str().map(str::to_owned)
}

fn int_field(object: &Map<String, Json>, key: &str) -> Option<i32> {
    object.get(key)?.as_i64()?.try_into().ok()
}
