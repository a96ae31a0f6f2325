//! Decides how many snapshots a table keeps and when its files are rewritten, unless a user has chosen that. Pure.
//!
//! A property that has the value which the sink stores, or has stored in an earlier release, is not a user's choice
//! unless the configuration has that property too.

use crate::config::Settings;
use levada_iceberg::{DEFAULT_MAX_SNAPSHOTS, DELETED_PERCENT, DeletedShare, MAIN_BRANCH, MAX_SNAPSHOTS, TableMetadata};
use std::{collections::BTreeMap, time::Duration};

/// From this commit interval, half an hour has so few snapshots that they do not slow the commits.
const LONG_INTERVAL: Duration = Duration::from_secs(60);
/// Half an hour for a running query, and a minute for the commit that replaces its snapshot.
const LONG_GRACE_MS: i64 = 31 * 60_000;

/// What releases up to 0.4.0 have stored in a current table.
const FORMER_DELETED_PERCENT: &str = "2";

/// S3 Tables keeps snapshots for five days by default, but Glue rejects metadata above 20 MB. This many take about a third.
const S3_TABLES_SNAPSHOTS: u64 = 5000;
/// S3 Tables expires no snapshot of a table that has one of these properties.
const RETENTION_PROPERTIES: [&str; 2] = ["history.expire.max-snapshot-age-ms", "history.expire.min-snapshots-to-keep"];

/// Whether the sink expires a table's snapshots. On S3 Tables, the user's settings in the service apply as long as they can.
pub(super) fn expires(metadata: &TableMetadata, settings: &Settings) -> bool {
    if !settings.keys.expire || !settings.catalog.is_s3_tables() {
        return settings.keys.expire;
    }

    // A tag or a further branch stops the service too.
    let has_retention = RETENTION_PROPERTIES.iter().any(|key| metadata.properties.contains_key(*key));
    let has_other_ref = metadata.refs.keys().any(|name| name != MAIN_BRANCH);
    has_retention || has_other_ref || metadata.snapshots.len() as u64 > S3_TABLES_SNAPSHOTS
}

/// What suits the tables of one mode.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Defaults {
    /// The snapshots that a table with a long commit interval keeps beyond the last half hour.
    snapshots: Option<u64>,
    deleted_share: Option<DeletedShare>,
}

impl Defaults {
    /// The table's properties decide.
    pub(super) const OF_TABLE: Self = Self { snapshots: None, deleted_share: None };

    /// A history's earlier snapshots hold hardly any other files, so it keeps those of a busy half hour also when it is idle.
    pub(super) const HISTORY: Self = Self { snapshots: Some(30), deleted_share: None };

    /// With 2 %, a query of a few columns takes DuckDB up to twice as long as without deletes. But a busy table would
    /// write 50 rows for each update.
    pub(super) const CURRENT: Self =
        Self { snapshots: Some(1), deleted_share: Some(DeletedShare { young_percent: 20, old_percent: 2 }) };
}

/// The values for the fields of [`levada_iceberg::Maintenance`].
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Policy {
    pub grace_ms: i64,
    pub max_snapshots: Option<u64>,
    pub deleted_share: Option<DeletedShare>,
}

impl Policy {
    pub(super) fn of(properties: &BTreeMap<String, String>, defaults: Defaults, settings: &Settings) -> Self {
        let is_chosen = |key: &str, default: &str| {
            let is_configured =
                settings.create_properties.contains_key(key) || settings.write_properties.contains_key(key);
            is_configured || properties.get(key).is_some_and(|value| value != default)
        };

        let is_long = settings.keys.commit_interval >= LONG_INTERVAL;
        let keeps_half_hour = is_long && !is_chosen(MAX_SNAPSHOTS, DEFAULT_MAX_SNAPSHOTS);

        let max_snapshots = if settings.catalog.is_s3_tables() {
            Some(S3_TABLES_SNAPSHOTS)
        } else {
            defaults.snapshots.filter(|_| keeps_half_hour)
        };
        Self {
            grace_ms: if is_long { LONG_GRACE_MS } else { 60_000 },
            max_snapshots,
            deleted_share: defaults.deleted_share.filter(|_| !is_chosen(DELETED_PERCENT, FORMER_DELETED_PERCENT)),
        }
    }

    /// Spares the snapshots that were replaced after a moment of this age, for up to half an hour (invariant 19).
    pub(super) fn keeping_moment(self, age_ms: Option<i64>) -> Self {
        let spared_ms = age_ms.map_or(0, |age_ms| age_ms.saturating_sub(1).min(LONG_GRACE_MS));
        Self { grace_ms: self.grace_ms.max(spared_ms), ..self }
    }

    /// Spares the snapshots that were replaced after a time of this age, however long the catalog holds it (invariant 24).
    pub(super) fn keeping_served(self, age_ms: Option<i64>) -> Self {
        Self { grace_ms: self.grace_ms.max(age_ms.unwrap_or(0)), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::testkit::config;

    #[test]
    fn a_users_choice_wins_but_a_stored_default_does_not() {
        const UPSERT: &str = "iceberg.tables.upsert-mode-enabled";
        let current = [
            ("preset", "changes"),
            (UPSERT, "true"),
            ("iceberg.tables.dynamic-enabled", "true"),
            ("iceberg.tables.name-template", "${topic}"),
            ("iceberg.tables.debezium-enabled", "false"),
            ("iceberg.catalog.type", "hadoop"),
            ("iceberg.catalog.warehouse", "/warehouse"),
        ];

        for (stored, key, expected) in [
            (["100", "2"], (UPSERT, "true"), (Some(1), true)),
            (["500", "5"], (UPSERT, "true"), (None, false)),
            (["100", "2"], (UPSERT, "false"), (Some(30), false)),
            (["100", "2"], ("iceberg.control.commit.interval-ms", "59000"), (None, true)),
            (["100", "2"], ("iceberg.tables.auto-create-props.levada.history.max-snapshots", "100"), (None, true)),
            (["100", "2"], ("iceberg.tables.auto-create-props.levada.history.max-snapshots", "500"), (None, true)),
            (["100", "2"], ("iceberg.tables.auto-create-props.levada.rewrite.deleted-percent", "2"), (Some(1), false)),
            (["100", "2"], ("iceberg.tables.write-props.levada.rewrite.deleted-percent", "9"), (Some(1), false)),
        ] {
            let settings = Settings::read(&config(current.into_iter().chain([key]))).unwrap();
            let names = [MAX_SNAPSHOTS, DELETED_PERCENT].map(str::to_owned);
            let defaults = if settings.keys.upsert { Defaults::CURRENT } else { Defaults::HISTORY };
            let policy = Policy::of(&names.into_iter().zip(stored.map(str::to_owned)).collect(), defaults, &settings);
            assert_eq!((policy.max_snapshots, policy.deleted_share.is_some()), expected, "{stored:?}, {key:?}");
        }
    }

    #[test]
    fn a_moment_keeps_what_was_replaced_after_it_for_half_an_hour() {
        let grace_ms = |age_ms| {
            Policy { grace_ms: 60_000, max_snapshots: None, deleted_share: None }.keeping_moment(age_ms).grace_ms
        };

        assert_eq!([None, Some(-5), Some(1000)].map(grace_ms), [60_000; 3]);
        assert_eq!(grace_ms(Some(600_001)), 600_000);
        assert_eq!(grace_ms(Some(i64::MAX)), LONG_GRACE_MS);
    }

    #[test]
    fn a_held_moment_keeps_what_was_replaced_after_it_without_a_limit() {
        let policy = Policy { grace_ms: 60_000, max_snapshots: None, deleted_share: None };

        assert_eq!(policy.keeping_served(Some(100 * LONG_GRACE_MS)).grace_ms, 100 * LONG_GRACE_MS);
    }
}
