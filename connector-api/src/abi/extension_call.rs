//! Both ends of the C function `extension`, which connectors, tasks and contexts have alike.

use super::{
    guard::guard,
    layout::{Buffer, Handle, Slice, Status},
    status,
};
use crate::{
    ConnectorError,
    extension::{Response, check_size},
};

/// The function, which a table may lack.
pub(super) type Function = Option<unsafe extern "C" fn(Handle, Slice, Slice, *mut i32, *mut Buffer) -> Status>;

/// Makes a call.
///
/// # Safety
/// The function and the handle belong to one table of the other side, whose contract allows a call now.
pub(super) unsafe fn send(function: Function, handle: Handle, name: &str, request: &[u8]) -> Response {
    let Some(function) = function else { return Ok(None) };
    let mut supported = 0;
    let mut out = Buffer::EMPTY;

    // SAFETY: by contract. The arguments outlive the call, and `out` is a valid buffer after it.
    let (status, response) = unsafe {
        let status = function(handle, Slice::of(name.as_bytes()), Slice::of(request), &raw mut supported, &raw mut out);
        (status, out.take())
    };
    if status != status::OK {
        return Err(status::error_of(status, response.as_ref()));
    }

    check_size(name, response.as_ref())?;
    Ok((supported != 0).then(|| response.into_bytes()))
}

/// Serves a call with `serve`.
///
/// # Safety
/// The arguments are those of a call of the function.
pub(super) unsafe fn receive(
    name: Slice,
    request: Slice,
    supported: *mut i32,
    out: *mut Buffer,
    serve: impl FnOnce(&str, &[u8]) -> Response,
) -> Status {
    let body = || {
        // SAFETY: the slices live as long as this call, and `supported` is null or the caller's output pointer.
        let (name, request, supported) = unsafe { (name.bytes(), request.bytes(), supported.as_mut()) };
        let supported = supported.ok_or_else(|| ConnectorError::fatal("the output pointer is null"))?;

        let response = serve(&String::from_utf8_lossy(name), request)?;
        *supported = response.is_some().into();
        Ok(response.map(Vec::from).unwrap_or_default())
    };
    // SAFETY: `out` is the caller's output buffer.
    unsafe { guard(out, body) }
}
