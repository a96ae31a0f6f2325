//! What a chain does to tombstones, nulls, fields, marks and topic names, so that a pipeline can be checked before a record
//! arrives.

use super::{
    Class, Transform, aliases, below, debezium, find,
    predicate::{self, Predicate},
};
use levada_connector_api::{Config, Schema, SchemaType, SourceRecord, Value};
use levada_table_format::records::{DeleteLimit, RefillMark};
use std::sync::Arc;

const REPLACE_NULL: &str = "replace.null.with.default";

/// The effects of one link of a chain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// Whether a tombstone is known to leave the link as a tombstone.
    pub keeps_tombstones: bool,
    /// Whether change events may not leave the link as change events.
    pub consumes_events: bool,
    /// Whether it is known to replace a change event with its row.
    pub flattens_events: bool,
    /// Whether it turns a delete event into a tombstone.
    pub deletes_become_tombstones: bool,
    /// If it replaces a null in a row's field with the default, the connector's key that must be `false` to prevent this.
    pub replaces_nulls: Option<String>,
    /// Whether it may change a record's topic.
    pub may_route: bool,
    /// What it may do to the fields of a row.
    pub fields: FieldChange,
    /// How the announcements and the end markers of a source pass it.
    pub passage: Passage,
}

/// What may happen to the fields of a row. Each value includes the earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum FieldChange {
    /// Only their values may change.
    None,
    /// A field may get another type, or be removed.
    Types,
    /// A field may be added or renamed.
    #[default]
    Names,
}

/// How a record that stands for a whole table passes a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Passage {
    /// It skips the link, which keeps the topics, the keys and the marked truncations.
    Bypassed,
    /// The link is applied to it, and routes or drops it like all other records of its topic.
    Followed,
    /// It cannot pass, because the link may change keys, route by a record's content, or lose a truncation or its mark.
    #[default]
    Blocked,
}

/// Whether a source with these links can mark its refills and announce its tables.
pub fn passes_marks(links: &[Effects]) -> bool {
    links.iter().all(|link| link.passage != Passage::Blocked)
}

/// Whether a record is the change event that empties its table.
pub fn is_truncation(record: &SourceRecord) -> bool {
    record.key.is_null() && debezium::operation(record) == Some("t")
}

/// The effects of each link of a connector's chain. Runs no plugin code.
pub fn effects(config: &Config) -> Vec<Effects> {
    let unknown = || Effects { consumes_events: true, may_route: true, ..Effects::default() };
    aliases(config, "transforms").into_iter().map(|alias| of_link(config, alias).unwrap_or_else(unknown)).collect()
}

fn of_link(config: &Config, alias: &str) -> Option<Effects> {
    let prefix = format!("transforms.{alias}.");
    let own = below(config, &prefix);
    let class = find(own.get("type")?.trim())?;
    let is = |key: &str, value: &str| own.get(key).is_some_and(|given| given.trim().eq_ignore_ascii_case(value));
    let guard = guard(config, alias);
    let skips_tombstones = matches!(guard, Some((Predicate::RecordIsTombstone, true)));

    let mut transform = class.source(&own).ok()?;
    let tombstone = transform.apply(SourceRecord::new("topic", Value::Null));

    let has_guard = own.get("predicate").is_some_and(|alias| !alias.trim().is_empty());
    let (fields, unguarded) = of_class(&class, &own);
    let (fields, passage) = match (&guard, unguarded) {
        // The predicate is a plugin's.
        (None, _) if has_guard => (fields, Passage::Blocked),
        // The link gets neither rows nor truncations.
        (Some((Predicate::RecordIsTombstone, false)), _) => (FieldChange::None, Passage::Bypassed),
        (Some((predicate, _)), Passage::Followed) if !predicate.reads_only_topic() => (fields, Passage::Blocked),
        (_, Passage::Bypassed) if !keeps_marked_truncation(&mut *transform) => (fields, Passage::Blocked),
        _ => (fields, unguarded),
    };

    let unwraps = class.name == debezium::UNWRAP;
    let replaces_nulls = class.config_def().key(REPLACE_NULL).is_some() && (unwraps || class.name.ends_with("$Value"));
    Some(Effects {
        keeps_tombstones: skips_tombstones || matches!(tombstone, Ok(Some(record)) if record.value.is_null()),
        consumes_events: unwraps,
        flattens_events: unwraps || class.name.ends_with(".DebeziumTransform"),
        deletes_become_tombstones: unwraps && debezium::deletes_become_tombstones(&own),
        replaces_nulls: (replaces_nulls && is(REPLACE_NULL, "true")).then(|| format!("{prefix}{REPLACE_NULL}")),
        may_route: class.name.contains("Route")
            || class.name.contains("ExtractTopic")
            || own.contains_key("route.by.field"),
        fields,
        passage,
    })
}

/// The built-in predicate of a link, and whether it is negated.
pub(crate) fn guard(config: &Config, alias: &str) -> Option<(Predicate, bool)> {
    let value = |key: &str| config.get(&format!("transforms.{alias}.{key}")).map(|value| value.trim());
    let predicate = predicate::create(&below(config, &format!("predicates.{}.", value("predicate")?))).ok()?;

    Some((predicate, value("negate").is_some_and(|text| text.eq_ignore_ascii_case("true"))))
}

/// What a built-in class does with its `own` keys, if it gets all records. A class that is not listed may do anything.
fn of_class(class: &Class, own: &Config) -> (FieldChange, Passage) {
    let is = |key: &str, value: &str| own.get(key).is_some_and(|given| given.trim().eq_ignore_ascii_case(value));
    let unless = |is_blocked: bool, passage| if is_blocked { Passage::Blocked } else { passage };
    let changes_key = class.name.ends_with("$Key");

    match simple_name(class) {
        "RegexRouter" => (FieldChange::None, Passage::Followed),
        "Filter" if class.name.starts_with("org.apache.") => (FieldChange::None, Passage::Followed),
        "ByLogicalTableRouter" if is("key.enforce.uniqueness", "false") => (FieldChange::None, Passage::Followed),

        // No sample shows which truncations a condition drops.
        "CelFilter" | "Filter" | "FilterByFieldValue" => (FieldChange::None, Passage::Blocked),

        // A preset writes one partition, whichever a link chooses.
        "DropHeaders"
        | "ExtractChangedRecordState"
        | "ExtractTimestamp"
        | "InsertHeader"
        | "PartitionRouting"
        | "TombstoneHandler" => (FieldChange::None, Passage::Bypassed),
        "HeaderFrom" if is("operation", "copy") => (FieldChange::None, Passage::Bypassed),
        "Hash" | "MaskField" => (FieldChange::None, unless(changes_key, Passage::Bypassed)),

        "Cast" | "HeaderFrom" | "SetSchemaMetadata" | "TimestampConverter" | "TimezoneConverter" => {
            (FieldChange::Types, unless(changes_key, Passage::Bypassed))
        }
        "CelSet" | "CopyValue" | "HeaderToValue" | "InsertField" | "KeyToValue" | "ReplaceField" => {
            (FieldChange::Names, unless(changes_key, Passage::Bypassed))
        }
        "ExtractNewRecordState" => {
            let routes = own.get("route.by.field").is_some_and(|field| !field.trim().is_empty());
            (FieldChange::Names, unless(routes || is("drop.fields.from.key", "true"), Passage::Bypassed))
        }
        _ => (FieldChange::Names, Passage::Blocked),
    }
}

/// Whether the truncation of a refill leaves a transform as such. One that the transform rejects
/// [skips it](crate::MarkerPath::open).
fn keeps_marked_truncation(transform: &mut dyn Transform<SourceRecord>) -> bool {
    let is_kept = |record: SourceRecord| {
        is_truncation(&record)
            && RefillMark::of(&record.headers) == Some(RefillMark::Begin)
            && RefillMark::is_unlimited(&record.headers)
    };
    transform.apply(marked_truncation()).map_or(true, |passed| passed.is_some_and(is_kept))
}

/// A sample of the truncation that begins a refill.
pub(crate) fn marked_truncation() -> SourceRecord {
    let block = Arc::new(Schema::new(SchemaType::Struct).optional());
    let time = Arc::new(Schema::new(SchemaType::Int64).optional());
    let fields = [
        ("before", Arc::clone(&block), Value::Null),
        ("after", Arc::clone(&block), Value::Null),
        ("source", Arc::clone(&block), Value::structure(Arc::clone(&block), Vec::new())),
        ("transaction", block, Value::Null),
        ("op", Arc::new(Schema::new(SchemaType::String)), Value::string("t")),
        ("ts_ms", time, Value::Int64(0)),
    ];

    let schema = Schema::structure(fields.iter().map(|(name, schema, _)| (*name, Arc::clone(schema))));
    let schema = Arc::new(Schema { name: Some(format!("topic{}", debezium::ENVELOPE)), ..schema });
    let event = Value::structure(Arc::clone(&schema), fields.into_iter().map(|(.., value)| value).collect());

    SourceRecord {
        value_schema: Some(schema),
        headers: RefillMark::begin(DeleteLimit::UNLIMITED).into(),
        ..SourceRecord::new("topic", event)
    }
}

/// The name of a class without its package, and without `$Key` or `$Value`.
pub(crate) fn simple_name(class: &Class) -> &'static str {
    class.name.rsplit('.').next().and_then(|name| name.split('$').next()).unwrap_or_default()
}

/// The keys of a built-in transform class that keep fields out of its output.
pub fn hiding_keys(class: &str) -> &'static [&'static str] {
    match find(class).as_ref().map(simple_name) {
        Some("ReplaceField") => &["exclude", "include", "blacklist", "whitelist"],
        Some("MaskField") => &["fields"],
        Some("Hash") => &["field.name"],
        _ => &[],
    }
}
