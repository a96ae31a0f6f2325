//! Stops the tables whose keys cannot be sent (invariant 16).
//!
//! Every record has its table's key, so only a hash can hide a key column. A target identifies rows by that hash. So the hashes of
//! each table's earlier records are stored, and a table whose hashes would differ stops until the user confirms that.
//!
//! A stopped table is not captured. With `preset=changes`, it therefore returns with a truncation and all its rows. A stop lasts as
//! long as the task, because the stream does not decide again on a table that it skips.

use super::{
    handle::ID,
    rules::QualifiedName,
    table::{Name, SeenTable, live},
    tables::Tables,
    treatment::{Omission, Treatment},
};
use crate::{
    mask::Mask,
    pattern::{KeyColumns, Patterns},
    source_partition::partition,
};
use levada_connector_api::{
    Config, Diagnostic, DiagnosticKind, Preset, Remedy, SourceOffset, SourcePartition, verify::StoredOffsets,
};
use levada_java_compat::regex::split_list;
use levada_table_sync::{TableRecord, resync_remedy};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const CONFIRMATIONS: &str = "masking.rehash.list";
/// The key under which the worker passes the patterns of the hashes whose salts it has taken from a config provider.
const PROVIDED_SALTS: &str = "levada.provided.salts";
/// Stands for a salt that was the text of a placeholder.
const PLACEHOLDER_SALT: u32 = 0;

/// A column of a table that is reviewed.
pub(super) struct ReviewedColumn<'a> {
    pub name: &'a str,
    pub treatment: &'a Treatment,
    pub is_key: bool,
}

/// The fingerprints of a table's hashes. They have no column names, so a rename leaves them as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Hashes {
    /// Those in its key, in ascending order.
    key: Vec<u32>,
    all: BTreeSet<u32>,
}

impl Hashes {
    fn of(columns: &[ReviewedColumn<'_>]) -> Self {
        let mut hashes = Self::default();
        for column in columns.iter().filter(|column| column.is_key || column.treatment.is_sent) {
            let Some(hash) = column.treatment.mask.as_ref().filter(|mask| mask.is_hash()) else { continue };
            hashes.key.extend(column.is_key.then(|| hash.fingerprint()));
            hashes.all.insert(hash.fingerprint());
        }

        hashes.key.sort_unstable();
        hashes
    }

    /// Why records with these hashes cannot follow the `earlier` ones.
    fn conflict(&self, earlier: &Self) -> Option<Stop> {
        if self.key != earlier.key {
            return Some(Stop::OtherKey);
        }

        // A hash that is only added or only removed changes no other.
        let is_replaced = !self.all.is_subset(&earlier.all) && !earlier.all.is_subset(&self.all);
        is_replaced.then_some(Stop::OtherSalt)
    }
}

/// What is known of the records under one table name. It is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Sent {
    name: Name,
    /// `None` if the table was stopped before its first record.
    hashes: Option<Hashes>,
    /// The entry of `masking.rehash.list` that confirms other hashes.
    awaited_entry: Option<String>,
}

/// Why a table is stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Stop {
    /// A key column has a rule of this family of keys, which is no hash.
    RuleOnKey {
        column: String,
        family: &'static str,
    },
    /// `column.include.list` omits a key column that has no hash.
    UnlistedKey {
        column: String,
    },
    /// A key column may have the values of a hidden column.
    SuspectedKey {
        column: String,
    },
    UnresolvedSalt {
        column: String,
    },
    OtherKey,
    OtherSalt,
}

impl Stop {
    fn of_column(column: &ReviewedColumn<'_>) -> Option<Self> {
        let ReviewedColumn { name, treatment, is_key } = *column;
        let column = name.to_owned();

        if is_key && !treatment.fits_key() {
            return Some(match (treatment.omission, &treatment.mask) {
                (Some(Omission::Suspected), _) => Self::SuspectedKey { column },
                (None, Some(mask)) => Self::RuleOnKey { column, family: mask.family() },
                (None, None) => Self::UnlistedKey { column },
                (Some(Omission::Excluded), _) => Self::RuleOnKey { column, family: "column.exclude.list" },
            });
        }

        let is_unresolved = treatment.mask.as_ref().is_some_and(Mask::has_unresolved_salt);
        (is_unresolved && (is_key || treatment.is_sent)).then_some(Self::UnresolvedSalt { column })
    }

    fn describe(&self, table: &Name) -> String {
        const HASH: &str = "column.mask.hash.v2.SHA-256.with.salt.SALT";

        match self {
            Self::RuleOnKey { column, .. } => format!(
                "column {table}.{column} is in the key of every record, and only a hash hides a key and keeps its rows \
                 distinct; take the column out of its rule and add it to {HASH}, with a secret in place of SALT, or choose \
                 another key with message.key.columns"
            ),
            Self::UnlistedKey { column } => format!(
                "column.include.list omits column {table}.{column}, which is in the key of every record; add the column to that \
                 list, or hide it with {HASH}, with a secret in place of SALT, or choose another key with message.key.columns"
            ),
            Self::SuspectedKey { column } => format!(
                "its key column {table}.{column} may have the values of a masked or excluded column; add it to {HASH}, with a \
                 secret in place of SALT, or to masking.exempt.list to send it in clear"
            ),
            Self::UnresolvedSalt { column } => format!(
                "the salt of column {table}.{column} names a config provider that this node lacks; add it to config.providers"
            ),
            Self::OtherKey => {
                "its earlier records have a key with another hash or without one, so its targets would get each row under a \
                 second key; restore the earlier rule, or confirm the change"
                    .to_owned()
            }
            Self::OtherSalt => {
                "its earlier records were hashed with another salt or digest, so equal values would no longer have equal hashes; \
                 restore the earlier salt, or confirm the change"
                    .to_owned()
            }
        }
    }
}

/// What a source's configuration says about keys.
#[derive(Debug, Default)]
struct Settings {
    /// A mirror does without a key that has a hidden column, and replaces a copy whose masks have changed.
    is_enabled: bool,
    is_change_log: bool,
    publishes_roots: bool,
    key_columns: KeyColumns,
    provided_salts: Patterns,
    /// The entries of `masking.rehash.list`.
    confirmations: Vec<String>,
}

/// The stopped tables of a source, and the hashes of its records. By default, it stops none.
#[derive(Debug, Default)]
pub(super) struct KeyGuard {
    settings: Settings,
    /// The qualified names of the tables that may have had records.
    earlier: BTreeSet<String>,
    /// Whether the source continues from the position of a program that has stored nothing about its tables.
    is_takeover: bool,
    /// By qualified name. A table of `earlier` without an entry had no hash.
    sent: BTreeMap<String, Sent>,
    stops: BTreeMap<String, Stop>,
    unstored: BTreeSet<String>,
}

fn partition_of(prefix: &str, table: &str) -> SourcePartition {
    let mut partition = partition(prefix);
    partition.insert(ID.to_owned(), table.into());
    partition
}

impl KeyGuard {
    pub(super) fn new(raw: &Config) -> Self {
        let value = |key: &str| raw.get(key).map_or("", |value| value.trim());
        let entries = value(CONFIRMATIONS).split(',').map(str::trim).filter(|entry| !entry.is_empty());

        let settings = Settings {
            is_enabled: !Preset::Mirror.is_selected(raw),
            is_change_log: Preset::Changes.is_selected(raw),
            publishes_roots: value("publish.via.partition.root").eq_ignore_ascii_case("true"),
            key_columns: KeyColumns::parse(value("message.key.columns")).unwrap_or_default(),
            provided_salts: Patterns::new(&split_list(value(PROVIDED_SALTS))),
            confirmations: entries.map(str::to_owned).collect(),
        };
        Self { settings, ..Self::default() }
    }

    /// Replaces the state by that in a source's offsets, from which the `tables` were restored.
    pub(super) fn load(&mut self, prefix: &str, offsets: &StoredOffsets, tables: &Tables, follows_columns: bool) {
        *self = Self { settings: std::mem::take(&mut self.settings), ..Self::default() };

        for (stored, offset) in offsets.iter().filter(|(_, offset)| !offset.is_empty()) {
            if let Some(table) = stored.get(ID).and_then(serde_json::Value::as_str)
                && *stored == partition_of(prefix, table)
                && let Ok(sent) = serde_json::from_value(offset.clone().into())
            {
                self.sent.insert(table.to_owned(), sent);
            }
        }

        let records: Vec<_> = TableRecord::all(offsets).filter(|record| record.server == prefix).collect();
        let own = partition(prefix);
        let has_position = offsets.iter().any(|(stored, offset)| *stored == own && !offset.is_empty());
        self.is_takeover = has_position && records.is_empty() && self.sent.is_empty();
        self.earlier = records.into_iter().filter(|record| !record.is_unwritten).map(|record| record.table).collect();

        // The histories and the tables are bounded, so the entries are too (invariant 9).
        let is_forgotten =
            |table: &String, sent: &mut Sent| !self.earlier.contains(table) && tables.holder(&sent.name).is_none();
        self.unstored = self.sent.extract_if(.., is_forgotten).map(|(table, _)| table).collect();

        self.note_placeholder_salts(tables);

        // Without a column rule, a source may review no table.
        if !follows_columns {
            for name in self.sent.values().map(|sent| sent.name.clone()).collect::<Vec<_>>() {
                self.review(&name, &[]);
            }
        }
    }

    /// The releases that stored no hashes also resolved no placeholder in a salt.
    fn note_placeholder_salts(&mut self, tables: &Tables) {
        for table in tables.by_id.values().filter(|table| self.earlier.contains(&table.name.to_string())) {
            let mut matched = live(&table.columns).filter_map(|column| column.matched.as_ref());
            if matched.any(|name| self.settings.provided_salts.matches(name)) {
                let hashes = Some(Hashes { key: Vec::new(), all: BTreeSet::from([PLACEHOLDER_SALT]) });
                let sent = Sent { name: table.name.clone(), hashes, awaited_entry: None };
                self.sent.entry(table.name.to_string()).or_insert(sent);
            }
        }
    }

    /// Called once every table that existed at the start has been reviewed.
    pub(super) fn end_takeover(&mut self) {
        self.is_takeover = false;
    }

    /// The names in the key of a table's events. `None` for a partition whose rows have the key of its root.
    pub(super) fn event_key(&self, table: &SeenTable) -> Option<Vec<String>> {
        let name = format!("{}.{}", table.namespace, table.name);
        if table.is_partition && self.settings.publishes_roots && !self.earlier.contains(&name) {
            return None;
        }

        let exists = |wanted: &&String| table.columns.iter().any(|column| column.name == **wanted);
        let chosen = self.settings.key_columns.of(&name).unwrap_or_default();
        let chosen: Vec<_> = chosen.iter().filter(exists).cloned().collect();
        Some(if chosen.is_empty() { table.key.clone() } else { chosen })
    }

    /// Takes a captured table before its rows are sent. `columns` may lack those without a rule.
    pub(super) fn review(&mut self, name: &Name, columns: &[ReviewedColumn<'_>]) {
        let table = name.to_string();
        if !self.settings.is_enabled || self.stops.contains_key(&table) {
            return;
        }

        let had_records = self.is_takeover || self.earlier.contains(&table);
        let unhashed = || Sent { name: name.clone(), hashes: had_records.then(Hashes::default), awaited_entry: None };
        let mut sent = self.sent.get(&table).cloned().unwrap_or_else(unhashed);

        let hashes = Hashes::of(columns);
        let stop = columns.iter().find_map(Stop::of_column).or_else(|| self.unconfirmed(&hashes, &mut sent));
        if let Some(stop) = stop {
            self.stops.insert(table.clone(), stop);
            self.sent.insert(table.clone(), sent);
            // The sources publish their reports whenever they store an offset of this module.
            self.unstored.insert(table);
            return;
        }

        self.earlier.insert(table.clone());
        let has_changed = if hashes.all.is_empty() {
            self.sent.remove(&table).is_some()
        } else {
            let sent = Sent { name: name.clone(), hashes: Some(hashes), awaited_entry: None };
            self.sent.insert(table.clone(), sent.clone()) != Some(sent)
        };
        self.unstored.extend(has_changed.then_some(table));
    }

    /// The conflict of `hashes` with those that were `sent`, unless the user has confirmed it. The entry for that is chosen only
    /// when the table stops, so that its rows cannot continue under new keys without a truncation.
    fn unconfirmed(&self, hashes: &Hashes, sent: &mut Sent) -> Option<Stop> {
        let conflict = hashes.conflict(sent.hashes.as_ref()?)?;
        let is_listed = |entry: &String| self.settings.confirmations.contains(entry);
        if sent.awaited_entry.as_ref().is_some_and(is_listed) {
            return None;
        }

        if sent.awaited_entry.is_none() {
            let table = sent.name.to_string().replace(',', "_");
            let numbers = 1..=self.settings.confirmations.len() + 1;
            sent.awaited_entry = numbers.map(|number| format!("{table}:{number}")).find(|entry| !is_listed(entry));
        }
        Some(conflict)
    }

    pub(super) fn is_stopped(&self, (namespace, table): QualifiedName<'_>) -> bool {
        !self.stops.is_empty() && self.stops.contains_key(&format!("{namespace}.{table}"))
    }

    /// The offsets that have changed since the last call.
    pub(super) fn take_unstored(&mut self, prefix: &str) -> Vec<(SourcePartition, SourceOffset)> {
        let offset = |table: &String| serde_json::to_value(self.sent.get(table)?).ok()?.as_object().cloned();
        let tables = std::mem::take(&mut self.unstored);
        tables.iter().map(|table| (partition_of(prefix, table), offset(table).unwrap_or_default())).collect()
    }

    fn stopped(&self) -> impl Iterator<Item = (&Sent, &Stop)> {
        self.stops.iter().filter_map(|(table, stop)| Some((self.sent.get(table)?, stop)))
    }

    /// The errors of a configuration with the rules that have stopped tables, each with its family of keys.
    pub(super) fn rejections(&self) -> impl Iterator<Item = (&'static str, Diagnostic)> {
        self.stopped().filter_map(|(sent, stop)| {
            let Stop::RuleOnKey { family, .. } = stop else { return None };
            Some((*family, Diagnostic::note(stop.describe(&sent.name)).with_table(sent.name.to_string())))
        })
    }

    /// The notes about an include list that has stopped tables. They reject only a save that changes the list.
    pub(super) fn unlisted_keys(&self) -> impl Iterator<Item = Diagnostic> {
        self.stopped().filter(|(_, stop)| matches!(stop, Stop::UnlistedKey { .. })).map(|(sent, stop)| {
            Diagnostic::note(stop.describe(&sent.name))
                .with_kind(DiagnosticKind::INEFFECTIVE_MASK)
                .with_key("column.include.list")
                .with_table(sent.name.to_string())
        })
    }

    /// A report for each stopped table, unless its name `has_ended`.
    pub(super) fn diagnostics(&self, connector: Option<&str>, has_ended: impl Fn(&Name) -> bool) -> Vec<Diagnostic> {
        let report = |(sent, stop): (&Sent, &Stop)| {
            let name = &sent.name;
            let mut report = Diagnostic::degraded(format!("table {name} is stopped: {}", stop.describe(name)))
                .with_kind(DiagnosticKind::TABLE_STOPPED)
                .with_table(name.to_string());

            match (stop, connector) {
                (Stop::OtherKey | Stop::OtherSalt, Some(connector)) => {
                    report.remedies = self.confirmation(sent, connector);
                }
                (_, Some(connector)) if !self.settings.is_change_log => {
                    let instruction = "Correct that, and then send the rows that it has missed with";
                    report.remedies.push(resync_remedy(instruction, Some(connector), &name.to_string(), None));
                }
                _ => {}
            }
            report
        };
        self.stopped().filter(|(sent, _)| !has_ended(&sent.name)).map(report).collect()
    }

    /// The steps that resume a table with other hashes.
    fn confirmation(&self, sent: &Sent, connector: &str) -> Vec<Remedy> {
        let entries: Vec<_> = self.settings.confirmations.iter().chain(&sent.awaited_entry).cloned().collect();
        let set = |instruction: &str| Remedy::set(instruction, connector, &[(CONFIRMATIONS, &entries.join(","))]);
        if self.settings.is_change_log {
            return vec![set("Drop the table in any SQL target. Then, to replace its rows in all targets, run")];
        }

        let resync = resync_remedy("Then send its rows with", Some(connector), &sent.name.to_string(), None);
        vec![set("Once the sinks have caught up, drop the table in each target, and run"), resync.into_next_step()]
    }
}
