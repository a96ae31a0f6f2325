//! The thread that reads a child's frames, and routes its requests and notifications to the runtime's contexts.

use super::{cause::Cause, output, process::Process};
use crate::protocol::{FrameError, MAX_DATA_BYTES, MAX_HEAD_BYTES, Message, error_from_json, panic_error};
use levada_connector_api::ConnectorError;
use parking_lot::Mutex;
use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

/// Each pending request has a thread.
const MAX_REQUESTS: usize = 1024;
const MAX_REQUEST_BYTES: usize = 2 * (MAX_DATA_BYTES + MAX_HEAD_BYTES);

/// A child's requests whose response is not yet written.
#[derive(Default)]
struct PendingRequests {
    count: usize,
    bytes: usize,
}

pub(super) fn read(process: &Arc<Process>) {
    let pending = Arc::default();
    let end = process.peer.read(|message| match message.id {
        Some(id) => request(process, id, message, &pending),
        None => {
            notification(process, message);
            Ok(())
        }
    });
    match end {
        // Usually the child is dying, and its exit status is the better explanation.
        FrameError::Closed(_) => process.expect_exit(Cause::Disconnected),
        violation => process.kill_for(Cause::Protocol(violation)),
    }
}

fn notification(process: &Process, mut message: Message) {
    let listener = process.listener(message.object);
    if message.method == "log" {
        let text = |name: &str| message.params[name].as_str().unwrap_or_default();
        let task = listener.and_then(|listener| listener.task());
        return output::log(&process.name, task, text("level"), text("logger"), text("message"));
    }
    let Some(listener) = listener else { return };
    if message.method == "raise_error" {
        listener.raise_error(error_from_json(&message.params));
    } else if let Err(error) = listener.notified(&mut message) {
        tracing::warn!(connector = process.name, %error, "ignored a notification from the plugin process");
    }
}

fn request(
    process: &Arc<Process>,
    id: u32,
    mut message: Message,
    pending: &Arc<Mutex<PendingRequests>>,
) -> Result<(), FrameError> {
    let mut total = pending.lock();
    total.count += 1;
    total.bytes += message.bytes;
    // Allow twice the limit: a child may send its next request before the thread that responded to the previous one has
    // decremented the count.
    if total.count > 2 * MAX_REQUESTS || total.bytes > MAX_REQUEST_BYTES {
        return Err(FrameError::TooManyRequests);
    }
    drop(total);
    let (own, pending) = (Arc::clone(process), Arc::clone(pending));
    process.in_background(move || {
        let outcome = match own.listener(message.object) {
            Some(listener) => catch_unwind(AssertUnwindSafe(|| listener.requested(&mut message)))
                .unwrap_or_else(|payload| Err(panic_error(&message.method, &*payload))),
            None => Err(ConnectorError::cancelled()),
        };
        own.peer.respond(id, &message.method, outcome);
        let mut total = pending.lock();
        total.count -= 1;
        total.bytes -= message.bytes;
    });
    Ok(())
}
