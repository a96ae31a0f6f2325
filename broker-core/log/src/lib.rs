//! The log: partitions as directories of segment files in Kafka's on-disk format (`kafka-dump-log` reads them), made
//! durable by group-committed syncs and recovered after a crash. It enforces invariants 1, 2 (its durable half), 4, 5
//! and 9 for what is on disk.
//!
//! # Use
//! [`LogManager::open`] opens the log directories and recovers every partition. The manager creates, finds and deletes
//! each [`PartitionLog`], runs retention, compaction and checkpoints after [`LogManager::start_background`], and ends
//! with [`LogManager::shutdown`].
//!
//! - **Append:** [`PartitionLog::validate`], then [`PartitionLog::reserve`], where a slow disk applies backpressure,
//!   then [`PartitionLog::append`] and [`PartitionLog::wait_durable`]. A [`LogObserver`] is notified of the progress.
//! - **Read:** [`PartitionLog::read`] returns whole batches, as slices of the tail cache or as a range of a file.
//!   [`PartitionLog::materialise`] reads such a range into memory.
//! - **Transactions:** [`PartitionLog::guard_transaction`], [`PartitionLog::last_stable_offset`] and
//!   [`PartitionLog::aborted_transactions`].
//! - **Replication:** [`PartitionLog::begin_term`], [`PartitionLog::end_offset_for_epoch`],
//!   [`PartitionLog::truncate_to`] and [`PartitionLog::set_high_watermark`].
//! - **Tiered storage:** [`TieredLog`]. The records from [`PartitionLog::log_start_offset`] to
//!   [`PartitionLog::local_start_offset`] are only in the object store, which this crate never calls.
//!
//! # The components of a partition's log
//! `partition_log::components` builds them. Each refers only to components above it in this table.
//!
//! | Component | Owns |
//! |---|---|
//! | `PartitionContext` | location, topic id, settings, observer, the closed flag |
//! | `LogOffsets` | log start, local start and end, high watermark, checkpointed recovery point, truncation count |
//! | `Tiering` | how far the log is uploaded, and `tier-checkpoint` |
//! | `SegmentList` | the segments, and their list on disk |
//! | `EpochCache` | leader epochs and the current term |
//! | `Transactions` | open transactions and the last stable offset |
//! | `Syncer` | durable offsets, their waiters, and what the next sync must cover |
//! | `Writer` | the writer lock, producer state, segment rolls |
//! | `ChunkWriter`, `Appender`, `AppendQueue` | the append path: writing, staging, queueing |
//! | `Validator`, `Reader`, `TimestampSearch`, `Scrubber`, `TailCopier` | no lock: they read published state |
//! | `Retention`, `Cleaner`, `Truncator` | removal of records: oldest, superseded, newest. The `Cleaner` also merges segments. |
//!
//! # Rules
//! - The writer lock is held over every change of the segment list, on disk threads only. Readers never take it: they
//!   see the published segment list, sizes and offsets.
//! - A partition has at most one append job and one sync job in flight. A write is published in this order: indexes,
//!   leader epochs, transactions, segment size, tail cache, log end offset, observer, responses.
//! - Under the fsync policy, `durable_end_offset` moves only after the sync of every file and directory entry below it
//!   (invariant 1). A failed sync takes the log directory offline and is never retried.
//!
//! # Lock order
//! A thread that holds a lock takes only locks further down this list.
//!
//! 1. `LogManager::creating`, or `CleanerControl::busy` for a whole compaction pass.
//! 2. A partition's writer lock, or its `SyncState::serial`, never both. The `syncfs` job holds the `serial` of many
//!    partitions, and takes each with `try_lock`.
//! 3. `Checkpointer::written`, `Checkpointer::contents` or `Tiering::stored`. Retention and truncation write checkpoints
//!    under the writer lock, so checkpointing must never take a writer lock. Then the `SyncedEnds`.
//! 4. `Checkpointer::absent` or `Checkpointer::unreadable`, then the `PartitionTable`.
//! 5. The `SegmentList`, which is locked only to clone or replace the list, the `EpochCache`, and `Tiering::ends`.
//! 6. A segment's `indexes` or `aborted`, which are held across reads and writes of their files. Then its `holes`.
//! 7. `OpenFiles::open` or a `FileSlot::file`. The holder of one takes the other only with `try_lock`.
//! 8. `SyncState::inner`, then `LogDir::offline`. `SyncQueue::state`, then `Pace`. `LogDir::checked`, then the times
//!    of the last rejection and warning.
//!
//! No other lock of this crate is held while another is taken. The observer is called without its own lock: `on_append`
//! under the writer lock, `on_durable` under the writer lock, `serial` or neither, and `on_offline` under whichever
//! locks the failing thread holds. So an observer must not wait for an append or a sync.
#![deny(clippy::unwrap_used, clippy::indexing_slicing)]

mod aborted;
mod append;
mod append_queue;
mod append_request;
mod append_write;
mod background;
mod bit_flip;
mod buf_pool;
mod byte_budget;
mod checkpoint;
mod checkpointed;
mod clean_segment;
mod clean_transactions;
mod cleaner;
mod cleaner_control;
mod config;
mod contents;
mod dir_checkpoints;
mod dir_identity;
mod epoch_cache;
mod epoch_scan;
mod error;
mod full_disk;
mod gaps;
mod index_checksums;
mod kept_files;
mod key_map;
mod leader_epochs;
mod leftovers;
mod load_dir;
mod loader;
mod log_dir;
mod log_offsets;
mod losses;
mod manager;
mod merge;
mod offset_index;
mod open_files;
mod options;
mod partition_context;
mod partition_log;
mod partition_table;
mod producer_recovery;
mod producer_snapshot;
mod producer_state;
mod read;
mod read_batches;
mod recover;
mod rejected_batches;
mod replay;
mod restore_stray;
mod retention;
mod salvage;
mod scrub;
mod segment;
mod segment_list;
mod shutdown;
mod snapshot_files;
mod space_log;
mod sync;
mod synced_ends;
mod tail_cache;
mod tail_copy;
mod takeover_gaps;
#[cfg(test)]
mod tests;
mod tiered_log;
mod tiering;
mod time_index;
mod timestamps;
mod topic_partition;
mod transaction_guard;
mod transactions;
mod trash;
mod truncate;
mod validate;
mod validate_run;
mod writer;

pub use aborted::AbortedTransaction;
pub use append_request::{AppendInfo, AppendRequest, FrameReservation};
pub use buf_pool::{BufPool, PooledBuf};
pub use checkpoint::{decode_uuid, encode_uuid};
pub use config::{LogConfig, TierMode};
pub use dir_identity::{lock_dir, stored_cluster_id, stored_node_id};
pub use error::{LogError, OpenError};
pub use kept_files::KeptFile;
pub use leader_epochs::{EpochEndOffset, EpochEntry};
#[cfg(test)]
pub(crate) use log_dir::SyncCounts;
pub use log_dir::{LogDir, RecordHold};
pub use losses::{Loss, LossKind};
pub use manager::LogManager;
pub use open_files::DescriptorShares;
pub use options::{DEFAULT_SYNCFS_MIN_FILES, LogManagerOptions};
pub use partition_context::{LogObserver, LogPin};
pub use partition_log::PartitionLog;
pub use producer_state::KnownProducer;
pub use read::{FileRange, LogRead, ReadData, ReadLimits};
pub use rejected_batches::RejectedBatches;
pub use tiered_log::{TieredLog, fingerprint, first_open_offset};
pub use timestamps::TimestampOffset;
pub use topic_partition::TopicPartition;
pub use transaction_guard::{TransactionGuard, TransactionGuards};
pub use truncate::Offloaded;
pub use validate::ValidationError;
#[cfg(test)]
pub(crate) use validate::validate_batches;
pub use validate::{AppendOrigin, ValidationRules};

/// The Raft directory, inside the first log directory. No partition can have this name.
pub const RAFT_DIR: &str = "raft";
