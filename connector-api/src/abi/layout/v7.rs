//! The calls of minor version 7.
//!
//! In C they are further members of the existing structs. In Rust each is a separate struct that starts with the one
//! that it extends, because a new public field would break struct literals. `struct_size` shows whether the extension
//! is present.

use super::{Buffer, Connector, ConnectorContext, SinkContext, SinkTask, Slice, SourceContext, SourceTask};
use crate::abi::describe::abi_struct;
use std::{ffi::c_void, ops::Deref};

abi_struct! {
    /// The daemon's log (minor version 7). It is valid for the life of the process, on any thread.
    struct Log = "levada_log" {
        /// Size of this struct in the daemon.
        struct_size: u32,
        /// Zero.
        reserved: u32,
    } calls {
        /// Writes a line. `level`: 1 error, 2 warning, 3 info, 4 debug. `module` names its origin. It must not contain
        /// a secret.
        write(level: u32, module: Slice, message: Slice) -> ();
    }

    /// A task's check of signals (minor version 7). The daemon copies the struct.
    struct SignalCheck = "levada_signal_check" {
        /// Size of this struct in the library.
        struct_size: u32,
        /// Zero.
        reserved: u32,
        /// First argument of the calls.
        handle: *mut c_void,
    } calls {
        /// An error rejects `signals`, which has the form of `take_signals`. Called on any thread; must not block.
        check(handle: *mut c_void, signals: Slice, out: *mut Buffer) -> i32;
        /// Last call; it may come after the task was released.
        release(handle: *mut c_void) -> ();
    }

    /// [`SourceContext`] as of minor version 7.
    struct SourceContextV7 = "levada_source_context" {
        /// The earlier members.
        base: SourceContext,
    } calls {
        /// May be missing (minor version 7, as are all that follow). Fails the task from outside of a call, with a status and
        /// an error string.
        raise_error(handle: *mut c_void, status: i32, text: Slice) -> ();
        /// Requests calls of `acknowledged`. Returns 1 if they will be made.
        request_acknowledged(handle: *mut c_void) -> i32;
        /// In `start`: requests calls of `records_committed` and `offsets_flushed`. Returns 1 if they will be made.
        request_record_metadata(handle: *mut c_void) -> i32;
        /// In `start`: requests that only `transaction_ends` ends transactions. Returns 1 with
        /// transaction.boundary=connector.
        define_transactions(handle: *mut c_void) -> i32;
        /// Announces calls of `wake`, so that polls may be given longer waits; 1 if `wake` has an effect.
        request_waker(handle: *mut c_void) -> i32;
        /// Ends the current or next `wait`, or a suspension.
        wake(handle: *mut c_void) -> ();
        /// Sets the check for signals that come through the REST interface. The daemon releases it.
        check_signals(handle: *mut c_void, check: *const SignalCheck) -> ();
        /// The size above which a record for the topic fails the task; 0 if it is unknown. Queries the cluster.
        max_record_bytes(handle: *mut c_void, topic: Slice) -> u64;
        /// All committed offsets of the connector: JSON array of [partition, offset] pairs.
        stored_offsets(handle: *mut c_void, out: *mut Buffer) -> i32;
        /// Stores offsets at once, one after the other: JSON array of [partition, offset or null] pairs. For migrations in `start`.
        store_offsets(handle: *mut c_void, changes: Slice, out: *mut Buffer) -> i32;
        /// The value of a key before config providers replaced its placeholders; no bytes if it has none.
        unresolved_value(handle: *mut c_void, key: Slice, out: *mut Buffer) -> i32;
    }

    /// [`SinkContext`] as of minor version 7.
    struct SinkContextV7 = "levada_sink_context" {
        /// The earlier members.
        base: SinkContext,
    } calls {
        /// May be missing (minor version 7, as are all that follow). The same as in the source's context.
        raise_error(handle: *mut c_void, status: i32, text: Slice) -> ();
        /// 1 if the connector has a dead letter topic or errors.log.enable=true.
        has_error_reporter(handle: *mut c_void) -> i32;
        /// Stops delivering records of assigned partitions: JSON array of {"topic", "partition"}.
        pause(handle: *mut c_void, partitions: Slice, out: *mut Buffer) -> i32;
        /// Undoes `pause`.
        resume(handle: *mut c_void, partitions: Slice, out: *mut Buffer) -> i32;
        /// Writes records to a topic and waits for their acknowledgement. `topic`: JSON object {"name", "partitions",
        /// "replication_factor"}. `records`: a source batch whose keys, values and header values are bytes or null.
        publish(handle: *mut c_void, topic: Slice, records: Slice, out: *mut Buffer) -> i32;
    }

    /// [`SourceTask`] as of minor version 7.
    struct SourceTaskV7 = "levada_source_task" {
        /// The earlier members.
        base: SourceTask,
    } calls {
        /// May be null or missing (minor version 7, as are all that follow). Called after `start`: JSON object
        /// {"movable"}. A movable task may be polled while its last batch is converted, and may be suspended.
        options(task: *mut c_void, out: *mut Buffer) -> i32;
        /// The task has been idle. Result: the milliseconds for which it needs no poll unless it calls `wake`, as a
        /// JSON number; empty to be polled as before.
        suspend(task: *mut c_void, out: *mut Buffer) -> i32;
        /// Offsets up to which all records are in the log, in the form of `committed`.
        acknowledged(task: *mut c_void, offsets: Slice, out: *mut Buffer) -> i32;
        /// Called after each poll: JSON array of {"after": records of the batch before the end, "abort": boolean}.
        transaction_ends(task: *mut c_void, out: *mut Buffer) -> i32;
        /// The outcome of the next polled records, in order: JSON array of [topic, partition, offset, timestamp], with null for
        /// a record that was dropped, skipped or aborted.
        records_committed(task: *mut c_void, records: Slice, out: *mut Buffer) -> i32;
        /// Offsets were committed, or a flush interval has passed without any.
        offsets_flushed(task: *mut c_void, out: *mut Buffer) -> i32;
    }

    /// [`SinkTask`] as of minor version 7.
    struct SinkTaskV7 = "levada_sink_task" {
        /// The earlier members.
        base: SinkTask,
    } calls {
        /// May be null or missing (minor version 7, as are all that follow). Called after `start`: JSON object
        /// {"movable", "commit_interval_ms", "idle_put_interval_ms"}, each of them optional.
        options(task: *mut c_void, out: *mut Buffer) -> i32;
        /// The movable task is idle and fully committed, and may release threads and buffers.
        suspend(task: *mut c_void, out: *mut Buffer) -> i32;
    }

    /// [`ConnectorContext`] as of minor version 7.
    struct ConnectorContextV7 = "levada_connector_context" {
        /// The earlier members.
        base: ConnectorContext,
    } calls {
        /// May be missing (minor version 7, as are all that follow). Fails the connector, with a status and an error string.
        raise_error(handle: *mut c_void, status: i32, text: Slice) -> ();
        /// As `offsets` of a source task's context.
        offsets(handle: *mut c_void, partitions: Slice, out: *mut Buffer) -> i32;
    }

    /// [`Connector`] as of minor version 7.
    struct ConnectorV7 = "levada_connector" {
        /// The earlier members.
        base: Connector,
    } calls {
        /// May be null or missing (minor version 7, as are all that follow). Called before `info` and before each `create`, on any
        /// thread. `settings`: the node's settings as a JSON object, or JSON null.
        attach(settings: Slice, log: *const Log, out: *mut Buffer) -> i32;
        /// Warnings about a valid `config`, in the form of `validate`.
        advice(config: Slice, out: *mut Buffer) -> i32;
        /// Sources: sets `supported` to 1 if transaction.boundary=connector works with `config`. Without this function
        /// it counts as supported.
        transaction_boundaries(connector: *mut c_void, config: Slice, supported: *mut i32, out: *mut Buffer) -> i32;
        /// Previews without side effects, on an instance that is not started; sets `supported` to 1 if it can.
        /// `limits`: JSON object {"records", "bytes", "timeout_ms"}. A source returns a source batch. A sink gets a
        /// sink batch in `records`, and returns a JSON array of {"records": indexes, "target", "detail", "error"}.
        preview(connector: *mut c_void, config: Slice, limits: Slice, records: Slice, supported: *mut i32, out: *mut Buffer) -> i32;
    }
}

macro_rules! extends {
    ($($extension:ty => $base:ty),*) => {$(
        impl Deref for $extension {
            type Target = $base;

            fn deref(&self) -> &$base {
                &self.base
            }
        }
    )*};
}
pub(super) use extends;

extends!(
    SourceContextV7 => SourceContext,
    SinkContextV7 => SinkContext,
    SourceTaskV7 => SourceTask,
    SinkTaskV7 => SinkTask,
    ConnectorContextV7 => ConnectorContext,
    ConnectorV7 => Connector
);
