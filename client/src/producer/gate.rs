//! Fencing: a permission to write that can be revoked.

use std::{pin::Pin, task::Poll};

/// Runs a submission unless the owner's permission to write has been revoked.
pub trait Gate: Send + Sync {
    /// Calls `submit` unless the gate is closed, and keeps it open during the call. Returns whether it was called.
    fn pass(&self, submit: &mut dyn FnMut()) -> bool;
}

/// Polls `future` only inside `gate`. Returns `None` once the gate is closed.
pub(crate) async fn gated<F: Future + Unpin>(gate: &dyn Gate, mut future: F) -> Option<F::Output> {
    std::future::poll_fn(|context| {
        let mut polled = Poll::Pending;
        let passed = gate.pass(&mut || polled = Pin::new(&mut future).poll(context));
        if passed { polled.map(Some) } else { Poll::Ready(None) }
    })
    .await
}

/// A gate that is always open.
#[derive(Clone, Copy, Debug, Default)]
pub struct OpenGate;

impl Gate for OpenGate {
    fn pass(&self, submit: &mut dyn FnMut()) -> bool {
        submit();
        true
    }
}
