//! Registers schemas, looks them up, and checks their compatibility.

use crate::{
    Change, Content, Level, Mode, Parsed, Record, Reference, RegistryError, Result, SchemaType, SchemaVersion, State,
    Subject, Which, error::ParseError, state::Entry,
};
use levada_schema_core::{MAX_PROBLEMS, Problem};
use std::{
    fmt::Display,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    ops::ControlFlow,
    sync::Arc,
};

/// Largest schema, in bytes.
const LARGEST: usize = 1 << 20;

/// A schema to register.
#[derive(Clone, Debug, Default)]
pub struct Registration {
    /// The schema. Without a text, the latest version's text is reused with new metadata or rules.
    pub content: Content,
    /// The id to keep, in mode IMPORT.
    pub id: Option<i32>,
    /// The requested version.
    pub version: Option<i32>,
    /// Whether the schema is normalized; `None` uses the settings.
    pub normalize: Option<bool>,
}

/// The result of a compatibility check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checked {
    /// Whether the schema may be registered.
    pub is_compatible: bool,
    /// The reasons why it is incompatible.
    pub messages: Vec<String>,
}

impl State {
    /// Registers a schema under a subject, unless the subject already has it.
    pub fn register(&self, subject: &Subject, new: Registration) -> Result<Change<SchemaVersion>> {
        let allowed = self.check_mode(subject, &new);
        let mut content = new.content;
        if content.schema.is_empty() {
            let latest = self.version(subject, Which::Latest, false).map_err(|_| {
                RegistryError::InvalidSchema("Empty schema; and there is no version to take it from".to_owned())
            })?;
            let (metadata, rule_set) = (content.metadata.take(), content.rule_set.take());
            content = (*latest.content).clone();
            (content.metadata, content.rule_set) = (metadata.or(content.metadata), rule_set.or(content.rule_set));
        }
        let normalize = self.normalizes(subject, new.normalize);
        let (mut content, parsed) = self.prepare(content, normalize)?;
        if let Some(known) = self.find(subject, &content, normalize, false)
            && new.id.is_none_or(|id| id == known.id)
        {
            return Ok(Change { records: Vec::new(), response: known });
        }
        // Producers register their schema at every start, so registering a known schema succeeds in every mode.
        let importing = allowed?;
        if !importing {
            self.complete_new(subject, &mut content, &parsed)?;
            let checked = self.compare(subject, &content, &parsed, None);
            if !checked.is_compatible {
                let (subject, level) = (subject.to_string(), self.level(Some(subject)));
                return Err(RegistryError::Incompatible { subject, level, details: checked.messages });
            }
        }
        let id = match new.id {
            Some(id) => self.imported(subject, id, &content)?,
            None => self.id_of(subject.context(), &content).unwrap_or_else(|| self.next_id(subject.context())),
        };
        let next = self.next_version(subject);
        let version = match new.version.filter(|version| *version > 0) {
            Some(wanted) if wanted != next && !importing => {
                return Err(RegistryError::InvalidSchema(format!(
                    "Version is not one more than previous version: {wanted}"
                )));
            }
            wanted => wanted.unwrap_or(next),
        };
        if self.entries(subject.as_str()).any(|(at, old)| at == version && old.id != id) {
            return Err(RegistryError::NotPermitted(format!(
                "Version {version} of {subject} has another id; import under another version, or delete the version permanently"
            )));
        }
        let mut records = vec![Record::schema(subject.as_str(), version, id, &content, false)];
        // A soft-deleted version with the same schema is deleted permanently, and the schema gets a new version.
        let former = self.entries(subject.as_str()).filter(|(at, old)| old.deleted && old.id == id && *at != version);
        records.extend(former.map(|(at, _)| Record::no_schema(subject.as_str(), at)));
        let response =
            SchemaVersion { subject: subject.to_string(), version, id, content: Arc::new(content), deleted: false };
        Ok(Change { records, response })
    }

    fn next_version(&self, subject: &Subject) -> i32 {
        self.entries(subject.as_str()).next_back().map_or(1, |(version, _)| version.saturating_add(1))
    }

    /// Checks a schema that is neither known nor imported, and adds what it inherits from the latest version.
    fn complete_new(&self, subject: &Subject, content: &mut Content, parsed: &Parsed) -> Result<()> {
        parsed.check_new().map_err(|cause| invalid(content.schema_type, cause))?;
        if let Ok(latest) = self.version(subject, Which::Latest, false) {
            content.inherit(&latest.content, self.next_version(subject));
        }
        Ok(())
    }

    /// The version of a subject that has this schema.
    pub fn look_up(
        &self,
        subject: &Subject,
        content: Content,
        normalize: Option<bool>,
        with_deleted: bool,
    ) -> Result<SchemaVersion> {
        if !self.entries(subject.as_str()).any(|(_, entry)| with_deleted || !entry.deleted) {
            return Err(RegistryError::NoSubject(subject.to_string()));
        }
        let normalize = self.normalizes(subject, normalize);
        let (content, _) = self.prepare(content, normalize)?;
        self.find(subject, &content, normalize, with_deleted).ok_or_else(|| RegistryError::NoSchema(String::new()))
    }

    /// Checks a schema's compatibility with one version, or with those that the subject's level requires.
    pub fn check(
        &self,
        subject: &Subject,
        which: Option<Which>,
        content: Content,
        normalize: Option<bool>,
    ) -> Result<Checked> {
        let (mut content, parsed) = self.prepare(content, self.normalizes(subject, normalize))?;
        self.complete_new(subject, &mut content, &parsed)?;
        let one = match which {
            None => None,
            Some(which) => match (self.version(subject, which, false), which) {
                (Ok(version), _) => Some(version.version),
                // The first version is always compatible.
                (Err(_), Which::Latest) => return Ok(Checked { is_compatible: true, messages: Vec::new() }),
                (Err(error), Which::Number(_)) => return Err(error),
            },
        };
        Ok(self.compare(subject, &content, &parsed, one))
    }

    fn compare(&self, subject: &Subject, content: &Content, parsed: &Parsed, one: Option<i32>) -> Checked {
        let level = self.level(Some(subject));
        let mut messages = Vec::new();
        if level != Level::None {
            for (version, old) in self.compared(subject, content, level, one) {
                let flow = self.against(version, old, content, parsed, level, &mut messages);
                if flow.is_break() || messages.len() >= MAX_PROBLEMS {
                    break;
                }
            }
        }
        Checked { is_compatible: messages.is_empty(), messages }
    }

    /// The versions that a new one is compared with, the newest first.
    fn compared(&self, subject: &Subject, content: &Content, level: Level, one: Option<i32>) -> Vec<(i32, &Entry)> {
        let group = self.setting(Some(subject), |settings| settings.group().map(str::to_owned));
        let property =
            |content: &Content| Some(content.metadata.as_ref()?.get("properties")?.get(group.as_ref()?)?.clone());
        let wanted = property(content);
        let live = self.entries(subject.as_str()).rev().filter(|(_, entry)| !entry.deleted);
        let mut live = live.filter(|(_, entry)| group.is_none() || property(&entry.content) == wanted);
        match one {
            Some(number) => live.filter(|(version, _)| *version == number).collect(),
            None if level.is_transitive() => live.collect(),
            None => live.next().into_iter().collect(),
        }
    }

    /// Adds the problems with one version. Breaks when comparing further versions would take too long.
    fn against(
        &self,
        version: i32,
        old: &Entry,
        content: &Content,
        parsed: &Parsed,
        level: Level,
        messages: &mut Vec<String>,
    ) -> ControlFlow<()> {
        if old.content.schema_type != content.schema_type {
            let (new, was) = (content.schema_type.name(), old.content.schema_type.name());
            messages.push(format!(
                "{{errorType:'SCHEMA_TYPE', description:'the type is {new}, and version {version} is {was}'}}"
            ));
            return ControlFlow::Continue(());
        }
        // A stored schema normally parses, but one written by another registry may not.
        let problems = match self.parse(&old.content) {
            Ok(old) => parsed.problems(&old, level),
            Err(cause) => {
                messages.push(format!("{{description:'version {version} can't be read: {cause}'}}"));
                return ControlFlow::Continue(());
            }
        };
        if !problems.is_empty() {
            messages.extend(problems.iter().map(ToString::to_string));
            messages.push(format!("{{oldSchemaVersion: {version}}}"));
            messages.push(format!("{{oldSchema: '{}'}}", old.content.schema));
            messages.push(format!("{{compatibility: '{level}'}}"));
        }
        if problems.iter().any(Problem::is_too_complex) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn normalizes(&self, subject: &Subject, asked: Option<bool>) -> bool {
        asked == Some(true) || self.setting(Some(subject), crate::Settings::normalizes).unwrap_or(false)
    }

    /// Parses a submitted schema, and returns it with its canonical text.
    pub fn prepare(&self, mut content: Content, normalize: bool) -> Result<(Content, Parsed)> {
        if content.schema.len() > LARGEST {
            return Err(RegistryError::TooLarge(format!("the schema has more than {LARGEST} bytes")));
        }
        for reference in content.references.iter_mut().filter(|reference| reference.version == -1) {
            reference.version = self.version(&Subject::parse(&reference.subject)?, Which::Latest, false)?.version;
        }
        let parsed = self.parse(&content).map_err(|cause| invalid(content.schema_type, cause))?;
        let text = if normalize { parsed.normalized() } else { parsed.canonical() };
        text.clone_into(&mut content.schema);
        Ok((content, parsed))
    }

    /// Parses a schema together with its references.
    pub fn parse(&self, content: &Content) -> Result<Parsed, ParseError> {
        let resolved = self.resolve(&content.references)?;
        let references: Vec<(Reference, &Content)> =
            resolved.iter().map(|(it, content)| (it.clone(), &**content)).collect();
        Ok(Parsed::parse(content, &references)?)
    }

    /// The newest version with the same schema. A schema without `metadata` or `ruleSet` also matches a version that
    /// has them.
    fn find(&self, subject: &Subject, content: &Content, normalize: bool, with_deleted: bool) -> Option<SchemaVersion> {
        let hash = text_hash(&content.schema);
        let is_equivalent = |entry: &Entry| {
            let new = content;
            let old = &entry.content;
            (old.schema_type, &old.references) == (new.schema_type, &new.references)
                && (new.metadata.is_none() || new.metadata == old.metadata)
                && (new.rule_set.is_none() || new.rule_set == old.rule_set)
                // A schema that another registry stored has that registry's canonical text.
                && (new.schema == old.schema || self.is_printed_as(entry, normalize, &new.schema, hash))
        };
        let shown = || self.entries(subject.as_str()).rev().filter(|(_, entry)| with_deleted || !entry.deleted);
        let exact = shown().find(|(_, entry)| *entry.content == *content);
        let (version, entry) = exact.or_else(|| shown().find(|(_, entry)| is_equivalent(entry)))?;
        Some(entry.version(subject.as_str(), version))
    }

    /// Whether a version prints as `text`, which has this `hash`. Each registration asks that of all versions, so only
    /// the first one parses those that differ.
    fn is_printed_as(&self, entry: &Entry, normalize: bool, text: &str, hash: u64) -> bool {
        let known = &entry.text_hashes[usize::from(normalize)];
        if known.get().is_some_and(|known| *known != hash) {
            return false;
        }

        let Ok(parsed) = self.parse(&entry.content) else { return false };
        let printed = if normalize { parsed.normalized() } else { parsed.canonical() };

        known.get_or_init(|| text_hash(printed));
        printed == text
    }

    /// Returns whether ids are being imported, and rejects what the mode does not allow.
    fn check_mode(&self, subject: &Subject, new: &Registration) -> Result<bool> {
        self.check_writable(subject)?;
        match (self.mode(Some(subject)), new.id.filter(|id| *id >= 0)) {
            (Mode::Import, Some(_)) => Ok(true),
            (Mode::Import, None) => {
                Err(RegistryError::NotPermitted(format!("Subject {subject} is in import mode: a schema needs its id")))
            }
            (_, Some(_)) => {
                let text = "is not in import mode: a schema may not bring its id; set its mode to IMPORT first";
                Err(RegistryError::NotPermitted(format!("Subject {subject} {text}")))
            }
            (_, None) => Ok(false),
        }
    }

    /// Rejects changes in a read-only mode.
    pub(crate) fn check_writable(&self, subject: &Subject) -> Result<()> {
        if let Mode::ReadOnly | Mode::ReadOnlyOverride = self.mode(Some(subject)) {
            return Err(RegistryError::NotPermitted(format!("Subject {subject} is in read-only mode")));
        }
        Ok(())
    }

    /// Checks that no other schema has an imported id.
    fn imported(&self, subject: &Subject, id: i32, content: &Content) -> Result<i32> {
        let taken = self.by_id(id, Some(subject.as_str())).ok().filter(|known| **known != *content);
        match taken {
            Some(_) if !self.uses(subject.context(), id, true).is_empty() => {
                Err(RegistryError::NotPermitted(format!("Overwrite new schema with id {id} is not permitted.")))
            }
            _ => Ok(id),
        }
    }
}

fn text_hash(text: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(text)
}

fn invalid(schema_type: SchemaType, cause: impl Display) -> RegistryError {
    RegistryError::InvalidSchema(format!("Invalid schema of type {}, details: {cause}", schema_type.name()))
}
