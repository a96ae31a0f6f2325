//! Upload sessions as Google documents them. fake-gcs-server appends a repeated chunk, completes an upload when it is asked
//! for its status, and ignores the checksum. So the chunks are collected here, and it gets each object whole.

use crate::mock::Message;
use base64::{Engine, prelude::BASE64_STANDARD};
use std::collections::HashMap;

const QUANTUM: usize = 256 * 1024;

#[derive(Default)]
pub(crate) struct Sessions(HashMap<String, Session>);

#[derive(Default)]
struct Session {
    content: Vec<u8>,
    outcome: Option<Message>,
}

impl Sessions {
    /// Responds to any request for the emulator at `address`.
    pub(crate) fn respond(&mut self, mut request: Message, address: &str) -> Message {
        if request.method() != "PUT" {
            let mut response = request.forward(address);
            if let Some(session) = response.headers.get_mut("location") {
                *session = session.replace(address, request.header("host"));
            }
            return response;
        }

        let session = self.0.entry(request.target().to_owned()).or_default();
        if let Some(outcome) = &session.outcome {
            return outcome.clone();
        }

        let (range, total) = request.header("content-range").strip_prefix("bytes ").unwrap().split_once('/').unwrap();
        if let Some((start, _)) = range.split_once('-') {
            assert!(total != "*" || request.body.len().is_multiple_of(QUANTUM), "a chunk has an invalid size");
            let known = session.content.len().checked_sub(start.parse().unwrap()).expect("a chunk is missing");
            session.content.extend(request.body.iter().skip(known));
        }

        let size = session.content.len();
        if total != size.to_string() {
            let range = size.checked_sub(1).map(|last| format!("bytes=0-{last}"));
            return Message::response(308, range.as_deref().map(|range| ("range", range)).as_slice(), "");
        }

        let crc32c = BASE64_STANDARD.encode(crc32c::crc32c(&session.content).to_be_bytes());
        assert_eq!(request.header("x-goog-hash"), format!("crc32c={crc32c}"));

        request.body = std::mem::take(&mut session.content);
        request.headers.insert("content-length".to_owned(), size.to_string());
        request.headers.remove("content-range");
        session.outcome.insert(request.forward(address)).clone()
    }
}
