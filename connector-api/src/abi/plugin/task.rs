//! What the tables of source and sink tasks have in common. Each shim is called with what the table documents: that
//! is its safety contract.

use super::context::{SinkContext, SourceContext};
use crate::{
    Config, ConnectorError, Result, SinkTask, SourceTask,
    abi::{
        batch::SourceWriter,
        guard::guard,
        json,
        layout::{self, Buffer, Handle, Slice, Status},
    },
};
use std::ptr;

/// The operations that the shims need from either kind of task.
pub(super) trait Task {
    /// The raw context that the daemon passes to `start`.
    type Raw;
    /// The context as the task sees it.
    type Context;
    /// What the shims keep between its calls.
    type State: Default;

    /// Takes ownership of a context, so that it is released on every path.
    ///
    /// # Safety
    /// `raw` is null or as the layout describes it.
    unsafe fn take(raw: *const Self::Raw) -> Result<Self::Context>;

    fn start(&mut self, context: Self::Context, config: Config) -> Result<()>;

    fn stop(&mut self);

    fn version(&self) -> String;
}

macro_rules! task {
    ($task:ident, $context:ident, $state:ty) => {
        impl Task for dyn $task {
            type Raw = layout::$context;
            type Context = $context;
            type State = $state;

            unsafe fn take(raw: *const Self::Raw) -> Result<$context> {
                // SAFETY: by contract.
                unsafe { $context::take(raw) }
            }

            fn start(&mut self, context: $context, config: Config) -> Result<()> {
                $task::start(self, context.shared(), config)
            }

            fn stop(&mut self) {
                $task::stop(self);
            }

            fn version(&self) -> String {
                $task::version(self)
            }
        }
    };
}

task!(SourceTask, SourceContext, SourceWriter);
task!(SinkTask, SinkContext, ());

/// What a handle points to.
pub(super) struct Held<T: Task + ?Sized> {
    pub(super) task: Box<T>,
    pub(super) state: T::State,
}

/// Converts a task to an opaque handle.
pub(super) fn into_handle<T: Task + ?Sized>(task: Box<T>) -> Handle {
    Box::into_raw(Box::new(Held { task, state: T::State::default() })).cast()
}

/// The task that a handle refers to, with its state.
///
/// # Safety
/// `handle` is null, or comes from [`into_handle`] with the same `T` and was not released. No other call on it is in
/// progress.
pub(super) unsafe fn held<'a, T: Task + ?Sized + 'a>(handle: Handle) -> Result<&'a mut Held<T>> {
    // SAFETY: by contract.
    unsafe { handle.cast::<Held<T>>().as_mut() }.ok_or_else(|| ConnectorError::fatal("the task's handle is null"))
}

/// The task that a handle refers to.
///
/// # Safety
/// As for [`held`].
pub(super) unsafe fn task<'a, T: Task + ?Sized + 'a>(handle: Handle) -> Result<&'a mut T> {
    // SAFETY: by contract.
    Ok(&mut *unsafe { held::<T>(handle)? }.task)
}

pub(super) unsafe extern "C" fn start<T: Task + ?Sized>(
    handle: Handle,
    context: *const T::Raw,
    config: Slice,
    out: *mut Buffer,
) -> Status {
    let body = || {
        // SAFETY: the context now belongs to the task, the slice lives as long as this call.
        let (context, config) = unsafe { (T::take(context)?, config.bytes()) };
        let config = json::to_config(json::parse(config, "a configuration")?)?;
        // SAFETY: this side created the handle.
        unsafe { task::<T>(handle)? }.start(context, config)?;
        crate::abi::log::make_global();
        Ok(Vec::new())
    };
    // SAFETY: `out` is the caller's output buffer.
    unsafe { guard(out, body) }
}

pub(super) unsafe extern "C" fn stop<T: Task + ?Sized>(handle: Handle, out: *mut Buffer) -> Status {
    // SAFETY: this side created the handle.
    let body = || unsafe { task::<T>(handle) }.map(|task| task.stop()).map(|()| Vec::new());
    // SAFETY: `out` is the caller's output buffer.
    unsafe { guard(out, body) }
}

pub(super) unsafe extern "C" fn version<T: Task + ?Sized>(handle: Handle, out: *mut Buffer) -> Status {
    // SAFETY: this side created the handle, `out` is the caller's output buffer.
    unsafe { guard(out, || Ok(task::<T>(handle)?.version().into_bytes())) }
}

pub(super) unsafe extern "C" fn release<T: Task + ?Sized>(handle: Handle) {
    let body = || {
        if !handle.is_null() {
            // SAFETY: allocated by `into_handle` and released once, with no call in progress.
            drop(unsafe { Box::from_raw(handle.cast::<Held<T>>()) });
        }
        Ok(Vec::new())
    };
    // SAFETY: the output pointer is null.
    unsafe { guard(ptr::null_mut(), body) };
}
