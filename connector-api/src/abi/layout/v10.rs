//! The call of minor version 10, which extends the earlier structs in the same way as those of version 7.
//!
//! It carries every [optional call](crate::extension) outside the record path, so those need no further version.

use super::{Buffer, ConnectorV8, SinkContextV9, SinkTaskV7, Slice, SourceContextV9, SourceTaskV7};
use crate::abi::describe::abi_struct;
use std::{ffi::c_void, ops::Deref};

abi_struct! {
    /// [`super::Connector`] as of minor version 10.
    #[derive(Debug)]
    struct ConnectorV10 = "levada_connector" {
        /// The earlier members.
        base: ConnectorV8,
    } calls {
        /// May be null or missing (minor version 10). Serves the optional call `name`, and sets `supported` to 1 if it
        /// knows that name. The request and the result are JSON, which a zero byte and binary data may follow
        /// (docs/reference/plugin-extensions.md).
        extension(connector: *mut c_void, name: Slice, request: Slice, supported: *mut i32, out: *mut Buffer) -> i32;
    }

    /// [`super::SourceTask`] as of minor version 10.
    struct SourceTaskV10 = "levada_source_task" {
        /// The earlier members.
        base: SourceTaskV7,
    } calls {
        /// May be null or missing (minor version 10). As `extension` of a connector, for the calls to a started task.
        extension(task: *mut c_void, name: Slice, request: Slice, supported: *mut i32, out: *mut Buffer) -> i32;
    }

    /// [`super::SinkTask`] as of minor version 10.
    struct SinkTaskV10 = "levada_sink_task" {
        /// The earlier members.
        base: SinkTaskV7,
    } calls {
        /// May be null or missing (minor version 10). As `extension` of a connector, for the calls to a started task.
        extension(task: *mut c_void, name: Slice, request: Slice, supported: *mut i32, out: *mut Buffer) -> i32;
    }

    /// [`super::SourceContext`] as of minor version 10.
    struct SourceContextV10 = "levada_source_context" {
        /// The earlier members.
        base: SourceContextV9,
    } calls {
        /// May be missing (minor version 10). As `extension` of a connector, for a task's calls to the daemon.
        extension(handle: *mut c_void, name: Slice, request: Slice, supported: *mut i32, out: *mut Buffer) -> i32;
    }

    /// [`super::SinkContext`] as of minor version 10.
    struct SinkContextV10 = "levada_sink_context" {
        /// The earlier members.
        base: SinkContextV9,
    } calls {
        /// May be missing (minor version 10). As `extension` of a connector, for a task's calls to the daemon.
        extension(handle: *mut c_void, name: Slice, request: Slice, supported: *mut i32, out: *mut Buffer) -> i32;
    }
}

super::v7::extends!(
    ConnectorV10 => ConnectorV8,
    SourceTaskV10 => SourceTaskV7,
    SinkTaskV10 => SinkTaskV7,
    SourceContextV10 => SourceContextV9,
    SinkContextV10 => SinkContextV9
);
