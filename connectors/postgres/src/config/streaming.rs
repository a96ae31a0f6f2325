//! Keys of slot, publication and acknowledgement.

use super::{
    enums::{FlushMode, MismatchStrategy, PublicationMode, RetainedPolicy},
    stream_params::check_stream_params,
};
use levada_connector_api::ConnectorConfig;
use levada_java_compat::regex::{PatternList, split_list};
use std::time::Duration;

/// Slot, publication, acknowledgement.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
pub(crate) struct StreamingConfig {
    /// Logical decoding plug-in. `pgoutput` is always used, regardless of this value.
    #[config(key = "plugin.name", default = "decoderbufs", one_of("pgoutput", "decoderbufs"), group = "Streaming")]
    pub plugin: String,
    /// Name of the replication slot. It is created if it does not exist.
    #[config(key = "slot.name", default = "debezium", check = check_slot, group = "Streaming")]
    pub slot_name: String,
    /// Whether to drop the replication slot when the task stops. For tests only: changes made while the task is stopped
    /// are lost.
    #[config(key = "slot.drop.on.stop", default = "false", group = "Streaming")]
    pub slot_drop_on_stop: bool,
    /// Whether the replication slot is a failover slot, which is synchronized to standbys. Setting the key also changes
    /// an existing slot. With `preset=changes`, a new slot is one by default if the server has a physical slot or
    /// `synchronized_standby_slots`. Requires PostgreSQL 17 or later.
    #[config(key = "slot.failover", default = "false", group = "Streaming")]
    pub slot_failover: bool,
    /// Options for the logical decoding plug-in, as `a=b;c=d`. `streaming=off` makes the server keep large transactions
    /// on its own disk until they commit; other values of `streaming`, and `proto_version`, have no effect. `messages`
    /// and `origin` are passed to the server.
    #[config(key = "slot.stream.params", importance = "low", check = check_stream_params, group = "Streaming")]
    pub slot_stream_params: Option<String>,
    /// Maximum number of retries while the replication slot is in use by another connection.
    #[config(key = "slot.max.retries", default = "6", min = 0, importance = "low", group = "Streaming")]
    pub slot_max_retries: i32,
    /// Delay between retries while the replication slot is in use.
    #[config(key = "slot.retry.delay.ms", default = "10000", importance = "low", group = "Streaming")]
    pub slot_retry_delay: Duration,
    /// Maximum time, in seconds, that creating the replication slot waits for running transactions.
    #[config(key = "create.slot.command.timeout", default = "90", min = 1, importance = "low", group = "Streaming")]
    pub create_slot_timeout_seconds: i64,
    /// Maximum bytes of WAL that the slot may retain on the server; 0 for no limit.
    #[config(key = "slot.retained.max.bytes", default = "0", min = 0, group = "Streaming")]
    pub retained_max: i64,
    /// What to do when the replication slot retains more WAL than `slot.retained.max.bytes`: `alert` reports it,
    /// `pause` fails the task, and `drop` fails the task and drops the slot. `pause` and `drop` act only once the slot
    /// has stopped advancing.
    #[config(key = "slot.retained.policy", default = "alert", group = "Streaming")]
    pub retained_policy: RetainedPolicy,
    /// Whether the slot keeps the changes after the cluster's last checkpoint, so that a restore loses none. It holds
    /// back at most 1 GiB, three checkpoint intervals, and half of `max_slot_wal_keep_size` or of
    /// `slot.retained.max.bytes`. Specific to Levada.
    #[config(key = "slot.hold.for.checkpoints", default = "true", importance = "low", group = "Streaming")]
    pub holds_for_checkpoints: bool,
    /// Directory to which large transactions are spilled until they commit. By default, the node's data directory.
    #[config(key = "transaction.spill.directory", importance = "low", group = "Local files")]
    pub spill_directory: Option<String>,
    /// Name of the PostgreSQL publication from which changes are streamed.
    #[config(key = "publication.name", default = "dbz_publication", check = check_publication, group = "Streaming")]
    pub publication_name: String,
    /// How a missing publication is created: `all_tables` for all tables, `filtered` for the captured tables, or
    /// `no_tables` as an empty publication. With `disabled`, a missing publication is an error. `captured` is specific to
    /// Levada. It is like `filtered`, but adds tables only to a publication that it has created, and stops a new table that
    /// already has rows unless `snapshot.new.tables` reads them.
    #[config(key = "publication.autocreate.mode", default = "captured", group = "Streaming")]
    pub publication_mode: PublicationMode,
    /// With `publication.autocreate.mode=filtered`, whether a table is kept out of the publication, and reported, while the
    /// server would reject its updates and deletes, as it does without a replica identity. Specific to Levada.
    #[config(key = "publication.exclude.unwritable.tables", default = "false", group = "Streaming")]
    pub unpublishes: bool,
    /// Name of the publication that was created for this connector alone. With a preset, tables that are not captured are removed
    /// from it. `levada mirror` sets it, and leaves it empty if the publication existed. Specific to Levada.
    #[config(key = "publication.owned", importance = "low", group = "Streaming")]
    pub owned_publication: Option<String>,
    /// Whether to create the publication with `publish_via_partition_root`, so that changes to partitions are reported
    /// as changes to the root table.
    #[config(key = "publish.via.partition.root", default = "false", group = "Streaming")]
    pub via_partition_root: bool,
    /// Replica identities to set on tables at startup, as `schema.table:FULL,...`. The identity is `FULL`, `DEFAULT`,
    /// `NOTHING` or `INDEX name`.
    #[config(key = "replica.identity.autoset.values", check = check_identities, group = "Streaming")]
    pub replica_identity: Option<PatternList>,
    /// Whether a source that publishes its tables one by one sets `REPLICA IDENTITY FULL` on those that its role owns and that
    /// have no key, until they get one. That takes a short exclusive lock. A mirror always sets it. Specific to Levada.
    #[config(key = "replica.identity.autoset.keyless", default = "true", group = "Streaming")]
    pub identifies_keyless: bool,
    /// Whether the LSN of the stored offset is confirmed to the replication slot: `connector` and
    /// `connector_and_driver` confirm it, and `manual` never does.
    #[config(key = "lsn.flush.mode", default = "connector", group = "Streaming")]
    pub flush_mode: FlushMode,
    /// Older form of `lsn.flush.mode`: `false` is equivalent to `manual`.
    #[config(key = "flush.lsn.source", default = "true", importance = "low", group = "Streaming")]
    pub flush_lsn_source: bool,
    /// Has no effect: confirming an LSN to the server does not block.
    #[config(key = "lsn.flush.timeout.ms", default = "30000", importance = "low", group = "Streaming")]
    pub flush_timeout: Duration,
    /// Has no effect: confirming an LSN to the server does not block.
    #[config(
        key = "lsn.flush.timeout.action",
        default = "fail",
        one_of("fail", "warn", "ignore"),
        importance = "low",
        group = "Streaming"
    )]
    pub flush_timeout_action: String,
    /// What to do when the stored offset and the position of the replication slot differ. With `no_validation`, a gap
    /// fails the task. `trust_offset` resumes from the offset, `trust_slot` from the slot, and `trust_greater_lsn` from
    /// the greater of the two; changes in the gap are skipped.
    #[config(key = "offset.mismatch.strategy", default = "no_validation", group = "Streaming")]
    pub mismatch: MismatchStrategy,
    /// Whether to advance the replication slot to the stored offset by SQL at startup. Has no effect: streaming starts
    /// from the stored offset anyway.
    #[config(key = "slot.seek.to.known.offset.on.start", default = "false", importance = "low", group = "Streaming")]
    pub slot_seek: bool,
    /// Interval between replication status updates, which report the stored position to the server.
    #[config(key = "status.update.interval.ms", default = "10000", importance = "low", group = "Streaming")]
    pub status_interval: Duration,
    /// Interval between reads of the replication slot's xmin for the `source.xmin` field; 0 disables them.
    #[config(key = "xmin.fetch.interval.ms", default = "0", importance = "low", group = "Streaming")]
    pub xmin_interval: Duration,
    /// Delay between the end of the snapshot and the start of streaming.
    #[config(key = "streaming.delay.ms", default = "0", importance = "low", group = "Streaming")]
    pub streaming_delay: Duration,
    /// Maximum records per poll. A poll also ends at about 256 KiB.
    #[config(key = "max.batch.size", default = "2048", min = 1, group = "Queue")]
    pub max_batch: i32,
    /// Maximum number of records that have been read from the database and are queued for writing to Kafka.
    /// `max.queue.size.in.bytes` is usually reached first.
    #[config(key = "max.queue.size", default = "8192", min = 1, group = "Queue")]
    pub max_queue: i32,
    /// Maximum bytes of records that have been read from the database and are queued for writing to Kafka; 0 means 2
    /// MiB.
    #[config(key = "max.queue.size.in.bytes", default = "0", min = 0, group = "Queue")]
    pub max_queue_bytes: i64,
    /// Has no effect: a poll returns as soon as records are available.
    #[config(key = "poll.interval.ms", default = "500", importance = "low", group = "Queue")]
    pub poll_interval: Duration,
    /// Maximum number of retries after the connection is lost; -1 for no limit.
    #[config(key = "errors.max.retries", default = "-1", min = -1, importance = "low", group = "Streaming")]
    pub max_retries: i32,
    /// Has no effect: the worker retries after 300 ms and doubles the delay each time, up to
    /// `errors.retry.delay.max.ms`, or 10 s if that is not set.
    #[config(key = "retriable.restart.connector.wait.ms", default = "10000", importance = "low", group = "Streaming")]
    pub retry_wait: Duration,
}

impl StreamingConfig {
    /// Whether the connector confirms positions to the server. Otherwise the user advances the slot.
    pub(crate) fn confirms(&self) -> bool {
        self.flush_mode != FlushMode::Manual && self.flush_lsn_source
    }
}

fn check_identities(list: &str) -> Result<(), String> {
    split_list(list).iter().filter(|entry| !entry.is_empty()).try_for_each(|entry| identity(entry).map(drop))
}

/// Parses an entry of `replica.identity.autoset.values` into the table pattern and the SQL after REPLICA IDENTITY.
pub(crate) fn identity(entry: &str) -> Result<(&str, String), String> {
    let wrong = || format!("\"{entry}\" must be schema.table:FULL, DEFAULT, NOTHING or INDEX name");
    let (table, identity) = entry.rsplit_once(':').ok_or_else(wrong)?;
    crate::pattern::check_patterns(table)?;
    let identity = identity.trim();
    match identity.split_once(' ') {
        Some((word, index)) if word.eq_ignore_ascii_case("INDEX") => {
            Ok((table, format!("USING INDEX {}", crate::quoting::identifier(index.trim()))))
        }
        _ => {
            let known = ["FULL", "DEFAULT", "NOTHING"].into_iter().find(|known| known.eq_ignore_ascii_case(identity));
            known.map(|known| (table, known.to_owned())).ok_or_else(wrong)
        }
    }
}

fn check_slot(name: &str) -> Result<(), String> {
    let fine = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    if (1..=63).contains(&name.len()) && name.chars().all(fine) {
        return Ok(());
    }
    Err("it must be 1 to 63 lower-case letters, digits and '_'".to_owned())
}

fn check_publication(name: &str) -> Result<(), String> {
    if (1..=63).contains(&name.len()) {
        return Ok(());
    }
    Err("it must have 1 to 63 bytes".to_owned())
}
