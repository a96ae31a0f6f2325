//! Keys of the initial snapshot.

use levada_connector_api::{ConfigEnum, ConnectorConfig};

/// `snapshot.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum SnapshotMode {
    #[config(name = "initial")]
    Initial,
    #[config(name = "initial_only")]
    InitialOnly,
    #[config(name = "no_data")]
    NoData,
    #[config(name = "always")]
    Always,
    #[config(name = "when_needed")]
    WhenNeeded,
    #[config(name = "recovery")]
    Recovery,
    #[config(name = "configuration_based")]
    ConfigurationBased,
}

/// `snapshot.locking.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum LockingMode {
    #[config(name = "minimal")]
    Minimal,
    #[config(name = "minimal_percona")]
    MinimalPercona,
    #[config(name = "minimal_percona_no_table_locks")]
    MinimalPerconaNoTableLocks,
    #[config(name = "tables")]
    Tables,
    #[config(name = "extended")]
    Extended,
    #[config(name = "none")]
    None,
}

/// The initial snapshot.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
pub(crate) struct InitialConfig {
    /// When a snapshot is taken: `initial`, `initial_only`, `no_data`, `always`, `when_needed` or `configuration_based`.
    /// `recovery` resumes from the stored offset.
    #[config(key = "snapshot.mode", default = "initial", importance = "high", group = "Snapshot")]
    pub mode: SnapshotMode,
    /// How the initial snapshot finds its binlog position. `minimal` blocks writes for a moment if the server is a busy
    /// MySQL. `extended` blocks them until the snapshot ends. `none` and the Percona modes never do, so on MySQL some
    /// changes can be both in the snapshot and in the stream. `tables`, which is specific to Levada, is like `minimal` but locks only
    /// the tables to read. A mirror never locks more than those.
    #[config(key = "snapshot.locking.mode", default = "minimal", group = "Snapshot")]
    pub locking: LockingMode,
    /// Has no effect: rows are always streamed.
    #[config(key = "snapshot.fetch.size", importance = "low", group = "Snapshot")]
    pub fetch_size: Option<i32>,
    /// Has no effect: rows are always streamed.
    #[config(key = "min.row.count.to.stream.results", importance = "low", group = "Snapshot")]
    pub min_rows_to_stream: Option<i32>,
}
