//! The structs that cross the boundary. `connector.h` is generated from this file.
//!
//! Compatibility rules: a struct grows only at its end and starts with its size, so each side knows which members the
//! other has. An optional function is null if absent. Memory is freed only through its allocator's `release`. No panic
//! and no C++ exception crosses the boundary.

mod v10;
mod v7;
mod v8;
mod v9;

use super::describe::{CType, abi_struct};
use std::ffi::c_void;
pub use v7::{
    ConnectorContextV7, ConnectorV7, Log, SignalCheck, SinkContextV7, SinkTaskV7, SourceContextV7, SourceTaskV7,
};
pub use v8::ConnectorV8;
pub use v9::{SinkContextV9, SourceContextV9, TransformV9};
pub use v10::{ConnectorV10, SinkContextV10, SinkTaskV10, SourceContextV10, SourceTaskV10};

/// The first eight bytes of the entry: `LEVADA` and two bytes that do not occur in text.
pub const MAGIC: u64 = u64::from_le_bytes(*b"LEVADA\x01\xFE");
/// The ABI's major version; a library with another one is rejected. It stays 0 until a second placement
/// and a connector other than the file connectors have used it.
pub const ABI_MAJOR: u16 = 0;
/// The ABI's minor version; it grows with each addition at the end of a struct.
pub const ABI_MINOR: u16 = 10;
/// Name of the symbol that a library exports.
pub const ENTRY_SYMBOL: &str = "levada_plugin_entry";
/// Name of the symbol that a library with transforms exports.
pub const TRANSFORMS_SYMBOL: &str = "levada_transforms_entry";

/// [`Connector::kind`] of a source.
pub const KIND_SOURCE: u32 = 1;
/// [`Connector::kind`] of a sink.
pub const KIND_SINK: u32 = 2;

/// The result of a call: 0, or the kind of the failure and perhaps of its cause ([`super::status`]).
pub type Status = i32;

/// A `*const T` inside an array of pointers.
#[repr(transparent)]
pub struct Pointer<T>(pub *const T);

/// A pointer to constant pointers: C writes the inner `const` last.
impl<T: CType> CType for *const Pointer<T> {
    fn c_name() -> String {
        format!("const {} *const *", T::c_name())
    }
}

/// An instance, opaque to the other side.
pub type Handle = *mut c_void;

abi_struct! {
    /// Bytes that belong to the caller and are valid until the call returns. Strings are UTF-8 without a terminating
    /// zero. `data` may be null when `len` is 0.
    #[derive(Clone, Copy, Debug)]
    struct Slice = "levada_slice" {
        /// First byte.
        data: *const u8,
        /// Number of bytes.
        len: usize,
    } calls {}

    /// Bytes whose ownership is transferred. The receiver calls `release(owner, data, len)` once, on any thread, when
    /// it no longer needs them. A null `release` means that there is nothing to free (static data). The receiver passes
    /// in a zeroed buffer to be filled.
    #[derive(Debug)]
    struct Buffer = "levada_buffer" {
        /// First byte.
        data: *mut u8,
        /// Number of bytes.
        len: usize,
        /// An opaque argument for `release`.
        owner: *mut c_void,
    } calls {
        /// Frees the bytes.
        release(owner: *mut c_void, data: *mut u8, len: usize) -> ();
    }

    /// The daemon's services for a source task. The task owns it from `start` on, even if `start` fails, and it is
    /// valid until the task calls `release`. All functions may be called from any thread.
    struct SourceContext = "levada_source_context" {
        /// Size of this struct in the daemon.
        struct_size: u32,
        /// The task's index.
        task: u32,
        /// First argument of the calls.
        handle: *mut c_void,
        /// Name of the connector; valid until `release`.
        connector: Slice,
    } calls {
        /// Committed offsets. `partitions`: JSON array of source partitions. Result: JSON array of as many
        /// offsets, null where there is none.
        offsets(handle: *mut c_void, partitions: Slice, out: *mut Buffer) -> i32;
        /// Returns 1 once the task must stop, and 0 before. Long calls check it at least every 100 ms.
        cancelled(handle: *mut c_void) -> i32;
        /// Sleeps for up to `timeout_ms`. Returns 1 early if the task must stop.
        wait(handle: *mut c_void, timeout_ms: u64) -> i32;
        /// Logs a warning that does not fail the task. It must not contain a secret.
        warn(handle: *mut c_void, text: Slice) -> ();
        /// Releases the context, which must not be used afterwards.
        release(handle: *mut c_void) -> ();
        /// May be missing (minor version 2). Reports the task's progress: JSON object {"phase", "tables", "rows",
        /// "eta_ms", "lag_ms", "lag_bytes", "items"}, each of them optional (docs/reference/plugin-abi.md).
        progress(handle: *mut c_void, progress: Slice) -> ();
        /// May be missing (minor version 4). Enables signals for the task. `topic`: JSON null, or an object {"topic",
        /// "key", "from": [[partition, offset]]}. That topic's records with that key are then signals too, starting at
        /// these offsets.
        accept_signals(handle: *mut c_void, topic: Slice, out: *mut Buffer) -> i32;
        /// May be missing (minor version 4). The signals since the last call: JSON array of {"id", "text", "next":
        /// [partition, offset] or null}. A signal with an empty "text" only reports a position.
        take_signals(handle: *mut c_void, out: *mut Buffer) -> i32;
        /// May be missing (minor version 6). Reports problems that block the task although no call fails: JSON array of
        /// {"severity": "note", "degraded" or "stalled", "text": cause and fix}. They appear in the connector's health
        /// until the next call replaces them; an empty array clears them.
        problems(handle: *mut c_void, problems: Slice) -> ();
    }

    /// The daemon's services for a sink task. The rules are those of the source's context.
    struct SinkContext = "levada_sink_context" {
        /// Size of this struct in the daemon.
        struct_size: u32,
        /// The task's index.
        task: u32,
        /// First argument of the calls.
        handle: *mut c_void,
        /// Name of the connector; valid until `release`.
        connector: Slice,
    } calls {
        /// Requests an early `pre_commit` and commit.
        request_commit(handle: *mut c_void) -> ();
        /// Sets the delay before a `put` that failed with LEVADA_RETRIABLE is retried.
        set_retry_backoff(handle: *mut c_void, backoff_ms: u64) -> ();
        /// Returns 1 once the task must stop, and 0 before.
        cancelled(handle: *mut c_void) -> i32;
        /// Logs a warning that does not fail the task. It must not contain a secret.
        warn(handle: *mut c_void, text: Slice) -> ();
        /// Releases the context, which must not be used afterwards.
        release(handle: *mut c_void) -> ();
        /// May be missing (minor version 2). Passes a record that can't be written to the connector's error handling.
        /// `record` is a sink batch with that record; `status` and `text` describe the failure, as for a call of the
        /// task. If it returns 0 the record counts as handled. Otherwise `put` must return that status, with the
        /// message in `out`.
        report(handle: *mut c_void, record: Slice, status: i32, text: Slice, out: *mut Buffer) -> i32;
        /// May be missing (minor version 2). Reports the task's progress: JSON object {"phase", "tables", "rows",
        /// "eta_ms", "lag_ms", "lag_bytes", "items"}, each of them optional (docs/reference/plugin-abi.md).
        progress(handle: *mut c_void, progress: Slice) -> ();
        /// May be missing (minor version 3). Moves an assigned partition to `offset` before the next `put`, whatever
        /// its group has committed. Before minor version 7 it may be called only in `open`. A status other than 0 means
        /// that the seek was rejected, with the message in `out`.
        seek(handle: *mut c_void, topic: Slice, partition: i32, offset: i64, out: *mut Buffer) -> i32;
        /// May be missing (minor version 5). Waits until the reported records, and those that a converter or transform
        /// rejected, are durable in the dead letter queue. A sink that stores its own offsets calls it before it writes
        /// an offset past them. The task must return a status other than 0, with the message in `out`.
        flush_reports(handle: *mut c_void, out: *mut Buffer) -> i32;
        /// May be missing (minor version 6). The same as in the source's context.
        problems(handle: *mut c_void, problems: Slice) -> ();
        /// May be missing (minor version 6). The id of a topic that the task reads, as a string; empty if it is
        /// unknown. A recreated topic has a new id. So a sink that stores its own offsets stores the id with them, and
        /// fails in `open` if it has changed.
        topic_id(handle: *mut c_void, topic: Slice, out: *mut Buffer) -> i32;
    }

    /// The functions of a source's tasks. Calls to one task are sequential, but may come from any thread.
    struct SourceTask = "levada_source_task" {
        /// Size of this struct in the library.
        struct_size: u32,
        /// Zero.
        reserved: u32,
    } calls {
        /// First call. `config`: JSON object of strings.
        start(task: *mut c_void, context: *const SourceContext, config: Slice, out: *mut Buffer) -> i32;
        /// Returns the next records, as a source batch. Waits for records, but not much longer than `max_wait_ms`. An
        /// empty result means that there are none yet.
        poll(task: *mut c_void, max_wait_ms: u64, out: *mut Buffer) -> i32;
        /// May be null. Offsets now committed: JSON array of [partition, offset] pairs.
        committed(task: *mut c_void, offsets: Slice, out: *mut Buffer) -> i32;
        /// The last call. It is also made after a call has failed.
        stop(task: *mut c_void, out: *mut Buffer) -> i32;
        /// May be null. The task's version as a string.
        version(task: *mut c_void, out: *mut Buffer) -> i32;
        /// Frees the task.
        release(task: *mut c_void) -> ();
    }

    /// The functions of a sink's tasks. Calls to one task are sequential, but may come from any thread.
    struct SinkTask = "levada_sink_task" {
        /// Size of this struct in the library.
        struct_size: u32,
        /// Zero.
        reserved: u32,
    } calls {
        /// First call. `config`: JSON object of strings.
        start(task: *mut c_void, context: *const SinkContext, config: Slice, out: *mut Buffer) -> i32;
        /// May be null. The newly assigned and all owned partitions: JSON object {"added": [{"topic", "partition",
        /// "offset" or null, "metadata"}], "owned": [{"topic", "partition"}]}.
        open(task: *mut c_void, partitions: Slice, out: *mut Buffer) -> i32;
        /// Takes a sink batch. The task may keep the buffer by copying the struct and setting the original to
        /// zeros; otherwise the caller releases it.
        put(task: *mut c_void, batch: *mut Buffer, out: *mut Buffer) -> i32;
        /// Makes the records from `put` durable. `consumed`: JSON array of {"topic", "partition", "offset"}. Result:
        /// JSON array of {"topic", "partition", "offset", "metadata"} to commit; an empty result commits nothing.
        pre_commit(task: *mut c_void, consumed: Slice, out: *mut Buffer) -> i32;
        /// May be null. The result of the last `pre_commit` is committed.
        committed(task: *mut c_void, out: *mut Buffer) -> i32;
        /// May be null. The revoked partitions: JSON array of {"topic", "partition"}. If `lost` is 1 they already
        /// belong to another owner.
        close(task: *mut c_void, partitions: Slice, lost: i32, out: *mut Buffer) -> i32;
        /// The last call. It is also made after a call has failed.
        stop(task: *mut c_void, out: *mut Buffer) -> i32;
        /// May be null. The task's version as a string.
        version(task: *mut c_void, out: *mut Buffer) -> i32;
        /// Frees the task.
        release(task: *mut c_void) -> ();
    }

    /// The daemon's services for a connector (minor version 5). The connector owns it from `start_in` on, even if that
    /// fails. It is valid until the connector calls `release`, at the latest when the connector itself is released. All
    /// functions may be called from any thread.
    struct ConnectorContext = "levada_connector_context" {
        /// Size of this struct in the daemon.
        struct_size: u32,
        /// Zero.
        reserved: u32,
        /// First argument of the calls.
        handle: *mut c_void,
    } calls {
        /// Requests a call of `task_configs`, after which tasks whose configuration has changed are restarted. Returns
        /// at once. Under load the request may be dropped, so repeat it while it is still needed.
        request_task_reconfiguration(handle: *mut c_void) -> ();
        /// Releases the context, which must not be used afterwards.
        release(handle: *mut c_void) -> ();
    }

    /// A connector class. `info`, `create` and `validate` may be called at any time from several threads. Calls to one
    /// instance are sequential, but may come from any thread. A failing call writes an error string to `out`: the
    /// message, followed by its causes, each after a zero byte.
    struct Connector = "levada_connector" {
        /// Size of this struct in the library.
        struct_size: u32,
        /// LEVADA_SOURCE or LEVADA_SINK.
        kind: u32,
        /// The functions of its tasks, for a source; null for a sink.
        source_task: *const SourceTask,
        /// The functions of its tasks, for a sink; null for a source.
        sink_task: *const SinkTask,
    } calls {
        /// Describes the class without starting it: JSON object {"class", "aliases", "version", "config"}, where
        /// "config" is an array of keys (docs/reference/plugin-abi.md).
        info(out: *mut Buffer) -> i32;
        /// Creates an instance.
        create(connector: *mut *mut c_void, out: *mut Buffer) -> i32;
        /// Starts the instance. `config`: JSON object of strings, which has passed the key definitions and `validate`.
        start(connector: *mut c_void, name: Slice, config: Slice, out: *mut Buffer) -> i32;
        /// Task configurations: JSON array of objects of strings, at most `max_tasks`.
        task_configs(connector: *mut c_void, max_tasks: u32, out: *mut Buffer) -> i32;
        /// Creates a task without starting it.
        create_task(connector: *mut c_void, task: *mut *mut c_void, out: *mut Buffer) -> i32;
        /// Releases the resources that `start` acquired.
        stop(connector: *mut c_void, out: *mut Buffer) -> i32;
        /// Frees the instance.
        release(connector: *mut c_void) -> ();
        /// May be null. The errors of `config`, beyond those that the key definitions detect: JSON array of {"key",
        /// "message"}.
        validate(config: Slice, out: *mut Buffer) -> i32;
        /// May be null, which means unsupported. Sources: sets `supported` to 1 if exactly-once works with `config`.
        exactly_once(connector: *mut c_void, config: Slice, supported: *mut i32, out: *mut Buffer) -> i32;
        /// May be null. Validates a change of offsets, a JSON array of [partition, offset or null] pairs. Sets
        /// `vouched` to 1 if the connector confirms the change. An error rejects it.
        alter_offsets(connector: *mut c_void, config: Slice, changes: Slice, vouched: *mut i32, out: *mut Buffer) -> i32;
        /// May be null or missing (minor version 5), in which case `start` is called. Like `start`, with the daemon's
        /// context.
        start_in(connector: *mut c_void, context: *const ConnectorContext, name: Slice, config: Slice, out: *mut Buffer) -> i32;
    }

    /// The entry symbol of a library, `levada_plugin_entry`. It is data, and is read before any function is called.
    struct PluginEntry = "levada_plugin" {
        /// LEVADA_MAGIC.
        magic: u64,
        /// Size of this struct in the library.
        struct_size: u32,
        /// LEVADA_ABI_MAJOR that the library was built for.
        abi_major: u16,
        /// LEVADA_ABI_MINOR that the library was built for.
        abi_minor: u16,
        /// Display name of the library.
        name: Slice,
        /// Version of the library.
        version: Slice,
        /// The connector classes.
        connectors: *const Pointer<Connector>,
        /// The number of classes.
        connector_count: u32,
        /// Zero.
        reserved: u32,
    } calls {}

    /// A transform class (minor version 7). `info` and `create` may be called from several threads at once. Calls to
    /// one instance are sequential, but may come from any thread. Only `attach` may be null.
    struct Transform = "levada_transform" {
        /// Size of this struct in the library.
        struct_size: u32,
        /// Zero.
        reserved: u32,
    } calls {
        /// Describes the class, in the JSON of a connector's `info`.
        info(out: *mut Buffer) -> i32;
        /// Creates an instance. `config`: JSON object of strings, without the prefix "transforms.ALIAS.".
        /// Validation calls it too; LEVADA_CONFIG rejects the configuration.
        create(config: Slice, transform: *mut *mut c_void, out: *mut Buffer) -> i32;
        /// Takes a source or sink batch. Result: an outcome for each record, then the changed records
        /// (docs/reference/plugin-abi.md). Any other status than 0 fails the task, whatever errors.tolerance says.
        apply(transform: *mut c_void, batch: Slice, out: *mut Buffer) -> i32;
        /// Frees the instance.
        release(transform: *mut c_void) -> ();
    }

    /// The symbol `levada_transforms_entry` (minor version 7). A library exports it beside `levada_plugin_entry`,
    /// or alone.
    struct TransformsEntry = "levada_transforms" {
        /// LEVADA_MAGIC.
        magic: u64,
        /// Size of this struct in the library.
        struct_size: u32,
        /// LEVADA_ABI_MAJOR that the library was built for.
        abi_major: u16,
        /// LEVADA_ABI_MINOR that the library was built for.
        abi_minor: u16,
        /// Name of the library.
        name: Slice,
        /// Version of the library.
        version: Slice,
        /// The transform classes.
        transforms: *const Pointer<Transform>,
        /// The number of classes.
        transform_count: u32,
        /// Zero.
        reserved: u32,
    } calls {}
}

// SAFETY: the tables are constants, and nothing that they point to is ever written.
unsafe impl Sync for Connector {}
// SAFETY: as above.
unsafe impl Sync for PluginEntry {}
// SAFETY: as above.
unsafe impl Sync for TransformsEntry {}
// SAFETY: as above; it only ever points to a constant table.
unsafe impl<T: Sync> Sync for Pointer<T> {}

impl<T: CType> std::fmt::Debug for Pointer<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "*const {}", T::c_name())
    }
}

impl std::fmt::Debug for PluginEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PluginEntry").field("connector_count", &self.connector_count).finish_non_exhaustive()
    }
}
