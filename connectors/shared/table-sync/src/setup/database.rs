//! What a connector registers so that `levada mirror` can use its database: URL schemes, default keys and a survey.
//!
//! Only the surveys, [`SourceSlot::observe`], [`SourceSlot::is_dropped`] and [`SourceSlot::release`] do I/O, and they block.

use super::{
    survey::{DatabaseIdentity, SourceSurvey, SourceTable, TargetSurvey},
    url::{self, Parser},
};
use crate::cutover::{CutoverSource, CutoverTarget};
use levada_connector_api::{Config, Diagnostic, Gauge, Result, SourceOffset};
use serde::{Deserialize, Serialize};
use std::fmt::Debug;

/// The kind under which a source's verification returns a geometry as four bytes of SRID and well-known binary, in hexadecimal digits.
pub const SRID_AND_WKB: &str = "srid and wkb";

/// Translates between URLs and the keys of a connector.
pub trait Endpoint: Debug + Sync {
    /// The schemes of its URLs.
    fn schemes(&self) -> &'static [&'static str];
    /// The forms of its URLs, for an error message.
    fn usage(&self) -> &'static str;
    /// The keys that the URL `scheme:rest` describes.
    fn keys(&self, parser: Parser<'_>, scheme: &str, rest: &str) -> url::Result<Config>;
    /// The address in a configuration, without credentials and parameters. `None` if it is another connector's configuration.
    fn address(&self, config: &Config) -> Option<String>;
    /// Why the connector would ignore a security setting of a stored configuration. A mirror rejects that.
    fn ignored_security(&self, _config: &Config) -> Option<String> {
        None
    }
}

/// A database that a mirror can read.
pub trait SourceDatabase: Endpoint {
    /// The name of the database in a configuration.
    fn database(&self, config: &Config) -> String;
    /// Whether a database has schemas. Otherwise its own name qualifies its tables.
    fn has_schemas(&self) -> bool;
    /// The keys that distinguish this mirror from others on the server. `target` is the target's address.
    fn defaults(&self, mirror: &str, target: &str) -> Config;
    /// The further defaults that depend on the server.
    fn server_defaults(&self, _survey: &SourceSurvey) -> Config {
        Config::new()
    }
    /// A sentence that says what a table without a usable key costs the source, if anything.
    fn keyless_cost(&self) -> Option<&'static str> {
        None
    }
    /// What the database's developers should learn once, when a source is created. It is about no present state.
    fn creation_advice(&self) -> Option<&'static str> {
        None
    }
    /// The SQL with which an administrator prepares the database for a stored configuration, if there is such a script.
    fn preparation(&self, _stored: &Config, _request: &Preparation) -> Result<Option<String>> {
        Ok(None)
    }
    /// Describes the database. Nothing is changed, and no table is read.
    fn survey(&self, config: &Config) -> Result<SourceSurvey>;
    /// Its side of a cutover, if it supports one.
    fn cutover(&self) -> Option<&dyn CutoverSource> {
        None
    }
    /// What the source keeps on its server, if anything.
    fn slot(&self) -> Option<&dyn SourceSlot> {
        None
    }
}

/// What the script of [`SourceDatabase::preparation`] installs, besides the role and its access.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Preparation {
    /// The source's role, instead of the configuration's.
    pub role: Option<String>,
    /// Whether it installs functions through which the role publishes tables.
    pub functions: bool,
    /// The schemas whose tables they accept. Without these and without patterns, the configuration decides.
    pub schemas: Vec<String>,
    /// Regular expressions for further schemas, also future ones.
    pub schema_patterns: Vec<String>,
    /// Whether it installs an event trigger that keeps published tables writable.
    pub event_trigger: bool,
}

/// The state of a slot, as it is found without its source's task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlotObservation {
    /// The slot's name.
    pub name: String,
    /// The bytes of log that the server keeps for it.
    pub retained_bytes: u64,
    /// Whether its changes are gone.
    pub is_lost: bool,
    /// The gauges that a running task would report. Each has the label `slot`.
    pub gauges: Vec<Gauge>,
    /// The finding, if it is lost, is about to be, or burdens the server.
    pub risk: Option<Diagnostic>,
}

/// The objects with which a server keeps its log for a source.
pub trait SourceSlot: Sync {
    /// Whether a stored configuration is that of a source whose slot stays while it does not run.
    fn is_kept_by(&self, stored: &Config) -> bool;
    /// Inspects a source's slot in one short session. `None` if it does not exist.
    fn observe(&self, config: &Config) -> Result<Option<SlotObservation>>;
    /// Whether the slot is gone from all hosts of the configuration. A host that does not respond may still have it.
    fn is_dropped(&self, config: &Config) -> Result<bool>;
    /// The observation for a source that has a position, and whose slot does not exist.
    fn missing(&self, config: &Config) -> SlotObservation;
    /// The gauge in the task's progress that has the bytes of that log.
    fn gauge(&self) -> &'static str;
    /// The error for a new mirror whose slot exists. No advice of this trait destroys what one of the `others` uses.
    fn conflict(&self, config: &Config, others: &[Config]) -> Diagnostic;
    /// The error if it cannot share its objects with one of the `others`. The configurations are stored ones.
    fn sharing_conflict(&self, config: &Config, others: &[Config]) -> Option<Diagnostic>;
    /// Whether one of the source's offsets is a position in another database.
    fn is_foreign(&self, offset: &SourceOffset, database: &DatabaseIdentity) -> bool;
    /// What happens to the objects when the stored configuration changes, and the tables `left_out` are no longer selected.
    fn after_edit(
        &self,
        before: &Config,
        after: &Config,
        left_out: &[SourceTable],
        others: &[Config],
    ) -> Vec<Diagnostic>;
    /// What stays on the server when a connector is deleted, whether or not it is a mirror's. `None` for other classes.
    fn after_deletion(&self, config: &Config, others: &[Config]) -> Option<Diagnostic>;
    /// The objects of a stored source, and which of them its removal may drop. `mirror` is the name of its mirror, if it has one.
    fn objects(&self, mirror: Option<&str>, config: &Config, others: &[Config]) -> Vec<ServerObject>;
    /// The keys that determine those objects. None of them is a secret.
    fn naming_keys(&self) -> &'static [&'static str];
    /// Drops the droppable `objects` of a stopped source, which may be none. Returns those of them that remain, in whole or
    /// on some host, and what an administrator has installed for the source.
    fn release(&self, config: &Config, objects: &[ServerObject]) -> Result<Vec<ServerObject>>;
    /// A sentence that says how a user finds them, once the source's configuration is gone.
    fn manual_release(&self, mirror: &str) -> String;
}

/// Something that a source keeps on its server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerObject {
    /// What it is.
    pub kind: ServerObjectKind,
    /// Its name.
    pub name: String,
    /// Whose it is.
    pub ownership: Ownership,
    /// The report if it stays, with the statement that drops it if that is safe.
    pub report: Diagnostic,
}

/// The kinds of [`ServerObject`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerObjectKind {
    /// A replication slot.
    Slot,
    /// A publication.
    Publication,
}

/// Whose a [`ServerObject`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ownership {
    /// It was recorded as created for this source, or has the name that its preset derives. Only such an object is droppable.
    Own,
    /// Another connector may use it too.
    Shared,
    /// A user or another program may have created it.
    Unknown,
}

/// A database that a mirror can write.
pub trait TargetDatabase: Endpoint {
    /// Whether its tables can have the source's indexes.
    fn has_indexes(&self) -> bool {
        true
    }
    /// The key with which the sink takes over tables that have rows.
    fn adoption_key(&self) -> &'static str;
    /// Whether the sink can write several tables in one transaction.
    fn has_transactions(&self) -> bool {
        false
    }
    /// The keys that name the copies. The first one takes the result of [`Self::name_format`].
    fn naming_keys(&self) -> &'static [&'static str];
    /// The format of the copies' names, unless the sink's default is right. `prefix` may be empty.
    fn name_format(&self, prefix: &str, source_has_schemas: bool) -> url::Result<Option<String>>;
    /// Describes the tables that the sink would write. Nothing is changed.
    fn survey(&self, config: &Config, tables: &[SourceTable]) -> Result<TargetSurvey>;
    /// Its side of a cutover, if it supports one.
    fn cutover(&self) -> Option<&dyn CutoverTarget> {
        None
    }
}

/// The configuration of a mirror's connector, with the entries that have a value.
pub fn keys<const N: usize>(class: &str, entries: [(&str, Option<String>); N]) -> Config {
    let first = [("connector.class", Some(class.to_owned())), ("preset", Some("mirror".to_owned()))];
    first.into_iter().chain(entries).filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

/// The address in the keys of a Debezium-compatible source.
pub fn source_address(scheme: &str, config: &Config, database: &str) -> String {
    let get = |key: &str| config.get(key).map(|value| value.trim());
    let port = get("database.port").map(|port| format!(":{port}")).unwrap_or_default();
    format!("{scheme}://{}{port}/{database}", get("database.hostname").unwrap_or_default())
}

/// Whether a configuration's class, under any of its names, has this lowercase word.
pub fn has_class(config: &Config, word: &str) -> bool {
    config.get("connector.class").is_some_and(|class| class.to_ascii_lowercase().contains(word))
}
