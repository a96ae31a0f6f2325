//! One end of a connection: sends from any thread, and matches responses with their requests.

use super::{
    error::{error_from_json, error_to_json, host_failure},
    frame::{self, FrameError, Kind},
    message::{Message, Reply},
};
use levada_connector_api::{ConnectorError, Result};
use levada_env::child::Socket;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use std::{
    collections::HashMap,
    io::BufReader,
    net::Shutdown,
    sync::mpsc::{self, SyncSender},
};

/// Small frames take one read; larger data bypasses the buffer.
const READ_BUFFER_BYTES: usize = 16 << 10;

pub(crate) struct Peer {
    socket: Socket,
    /// Held while a frame is written.
    writing: Mutex<()>,
    calls: Mutex<Calls>,
}

#[derive(Default)]
struct Calls {
    last_id: u32,
    waiting: HashMap<u32, SyncSender<Result<Reply>>>,
    /// Why the connection is closed.
    closed: Option<String>,
}

impl Peer {
    pub(crate) fn new(socket: Socket) -> Self {
        Self { socket, writing: Mutex::new(()), calls: Mutex::default() }
    }

    /// Sends a request, and waits for its response or for [`Self::close`].
    pub(crate) fn call(&self, object: u32, method: &str, params: Json, data: &[u8]) -> Result<Reply> {
        let head = head(object, method, params);
        frame::check_lengths(head.len(), data.len())
            .map_err(|cause| too_large(&format!("the request {method}"), &cause))?;
        let (sender, response) = mpsc::sync_channel(1);
        let id = {
            let mut calls = self.calls.lock();
            if let Some(reason) = &calls.closed {
                return Err(host_failure(reason));
            }
            let id = calls.next_id();
            calls.waiting.insert(id, sender);
            id
        };
        self.write(Kind::Request, id, &head, data);
        response.recv().unwrap_or_else(|_| Err(host_failure(self.calls.lock().closed.as_deref().unwrap_or_default())))
    }

    /// Sends a notification. One that exceeds a frame is dropped.
    pub(crate) fn notify(&self, object: u32, method: &str, params: Json) {
        let head = head(object, method, params);
        if frame::check_lengths(head.len(), 0).is_ok() {
            self.write(Kind::Notification, 0, &head, &[]);
        }
    }

    /// Responds to the request `id`. A result that exceeds a frame becomes an error.
    pub(crate) fn respond(&self, id: u32, method: &str, outcome: Result<Reply>) {
        let sent = outcome.and_then(|Reply { result, data }| {
            let head = if result.is_null() { Vec::new() } else { result.to_string().into_bytes() };
            frame::check_lengths(head.len(), data.len())
                .map_err(|cause| too_large(&format!("the result of {method}"), &cause))?;
            self.write(Kind::Result, id, &head, &data);
            Ok(())
        });
        if let Err(error) = sent {
            self.write(Kind::Error, id, error_to_json(&error).to_string().as_bytes(), &[]);
        }
    }

    fn write(&self, kind: Kind, id: u32, head: &[u8], data: &[u8]) {
        let _writing = self.writing.lock();
        if frame::write(&mut &self.socket, kind, id, head, data).is_err() {
            // Nothing may be written after a partial frame. The shutdown ends the reader, and the reader's owner then
            // determines the cause and closes the connection.
            self.shut_down(Shutdown::Both);
        }
    }

    /// Reads until the connection ends or `receive` rejects a message. `receive` must not block.
    pub(crate) fn read(&self, mut receive: impl FnMut(Message) -> Result<(), FrameError>) -> FrameError {
        let mut input = BufReader::with_capacity(READ_BUFFER_BYTES, &self.socket);
        loop {
            if let Err(error) = frame::read(&mut input).and_then(|frame| self.deliver(frame, &mut receive)) {
                return error;
            }
        }
    }

    fn deliver(
        &self,
        frame::Frame { kind, id, head, data }: frame::Frame,
        receive: &mut impl FnMut(Message) -> Result<(), FrameError>,
    ) -> Result<(), FrameError> {
        if matches!(kind, Kind::Request | Kind::Notification) {
            let (id, bytes) = ((kind == Kind::Request).then_some(id), head.len() + data.len());
            return receive(Message { data, id, bytes, ..serde_json::from_slice(&head)? });
        }
        let result = if head.is_empty() { Json::Null } else { serde_json::from_slice(&head)? };
        let outcome = if kind == Kind::Result { Ok(Reply { result, data }) } else { Err(error_from_json(&result)) };
        let mut calls = self.calls.lock();
        match calls.waiting.remove(&id) {
            // The caller is waiting, and its channel has capacity for this one response.
            Some(caller) => drop(caller.send(outcome)),
            None if calls.closed.is_some() => {}
            None => return Err(FrameError::UnknownId(id)),
        }
        Ok(())
    }

    /// Makes the other end read the end of the stream.
    pub(crate) fn finish_writing(&self) {
        self.shut_down(Shutdown::Write);
    }

    /// Fails all current and future calls with `reason`, and wakes the threads that read or write.
    pub(crate) fn close(&self, reason: &str) {
        let mut calls = self.calls.lock();
        calls.closed.get_or_insert_with(|| reason.to_owned());
        calls.waiting.clear();
        drop(calls);
        self.shut_down(Shutdown::Both);
    }

    fn shut_down(&self, direction: Shutdown) {
        // It fails only if the socket is already disconnected.
        let _ = self.socket.shutdown(direction);
    }
}

impl Calls {
    /// The next request id: one that is not in use, and that is also positive as a Java `int`.
    fn next_id(&mut self) -> u32 {
        loop {
            self.last_id = self.last_id % i32::MAX as u32 + 1;
            if !self.waiting.contains_key(&self.last_id) {
                return self.last_id;
            }
        }
    }
}

fn head(object: u32, method: &str, params: Json) -> Vec<u8> {
    let mut head = json!({ "method": method, "object": object });
    if !params.is_null() {
        head["params"] = params;
    }
    head.to_string().into_bytes()
}

fn too_large(what: &str, cause: &FrameError) -> ConnectorError {
    ConnectorError::fatal(format!(
        "{what} is too large for a plugin process: {cause}; reduce the connector's batch size or the size of its records"
    ))
}
