//! The callback of minor version 10. Its safety contract is its documentation in the table.

use super::{sink_context, source_context};
use crate::abi::{
    extension_call::receive,
    layout::{Buffer, Handle, SinkContextV9, SinkContextV10, Slice, SourceContextV9, SourceContextV10, Status},
    serve,
};

pub(super) fn source(base: SourceContextV9) -> SourceContextV10 {
    SourceContextV10 { base, extension: Some(source_extension) }
}

pub(super) fn sink(base: SinkContextV9) -> SinkContextV10 {
    SinkContextV10 { base, extension: Some(sink_extension) }
}

unsafe extern "C" fn source_extension(
    handle: Handle,
    name: Slice,
    request: Slice,
    supported: *mut i32,
    out: *mut Buffer,
) -> Status {
    // SAFETY: this side created the handle, and the other arguments are passed on.
    unsafe {
        receive(name, request, supported, out, |name, request| {
            serve::source_context(source_context(handle)?, name, request)
        })
    }
}

unsafe extern "C" fn sink_extension(
    handle: Handle,
    name: Slice,
    request: Slice,
    supported: *mut i32,
    out: *mut Buffer,
) -> Status {
    // SAFETY: this side created the handle, and the other arguments are passed on.
    unsafe {
        receive(name, request, supported, out, |name, request| {
            serve::sink_context(sink_context(handle)?, name, request)
        })
    }
}
