//! The replication stream: a thin layer over COPY BOTH.

use super::{
    CHECK_CONNECTION, Cancellation, Dialer,
    session::{Credentials, Row, Session, server_error},
};
use crate::error::{Error, Result};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use postgres_protocol::message::{
    backend::{ErrorResponseBody, Message},
    frontend,
};
use std::{
    collections::VecDeque,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// Microseconds between 1970 and PostgreSQL's own epoch, 2000.
pub(crate) const PG_EPOCH_MICROS: i64 = 946_684_800_000_000;

/// A message of the replication stream.
#[derive(Debug)]
pub(crate) enum Frame {
    /// A message of the decoding plug-in.
    Data {
        /// Its WAL position; 0 for a message that only describes others.
        start: u64,
        /// When it was sent by the server's clock, microseconds since 1970.
        sent: i64,
        /// The message.
        message: Bytes,
    },
    /// A keepalive, with the position up to which everything was sent.
    Keepalive {
        /// End of what was sent.
        end: u64,
        /// Whether the server requests a reply.
        reply: bool,
    },
}

/// The approximate maximum bytes of frames that are read at once.
const MAX_DRAINED_BYTES: usize = 1 << 20;

/// SQLSTATE of the warning about a missing publication. Before PostgreSQL 18, the stream fails instead.
const PUBLICATION_SKIPPED: &str = "55000";

/// A replication session.
pub(crate) struct Replication {
    session: Session,
    cancellation: Cancellation,
    /// Frames that were read ahead.
    drained: VecDeque<Frame>,
    /// The bytes of frames since the socket was last drained.
    burst: usize,
    /// Whether the server has warned that it skips changes, because the publication did not exist at their time.
    has_skipped_changes: bool,
}

impl Replication {
    /// Opens a session, which the server lists as `application`.
    pub(crate) async fn connect(dialer: &Dialer, credentials: &Credentials, application: &str) -> Result<Self> {
        let session = dialer
            .session(async |stream, token| Session::replication(stream, token, credentials, application).await)
            .await?;
        let cancellation = Cancellation(session.cancel_key.map(|(pid, secret)| (dialer.without_token(), pid, secret)));
        Ok(Self { session, cancellation, drained: VecDeque::new(), burst: 0, has_skipped_changes: false })
    }

    /// What cancels its command from another connection.
    pub(crate) fn cancellation(&self) -> Cancellation {
        self.cancellation.clone()
    }

    /// Rows of a replication command or query.
    pub(crate) async fn query(&mut self, action: &str, sql: &str) -> Result<Vec<Row>> {
        self.session.query(action, sql).await
    }

    /// Has the server end this session after 15 s of silence. A machine that hangs or loses power closes no connection,
    /// so its session keeps the slot until then.
    pub(crate) async fn shorten_sender_timeout(&mut self) -> Result<()> {
        // A timeout above the default, or none, is an administrator's choice. No session can set it before PostgreSQL 12.
        let query = "SELECT set_config(name, '15s', false) FROM pg_settings WHERE context = 'user' \
                     AND CASE WHEN name = 'wal_sender_timeout' THEN setting::int BETWEEN 15001 AND 60000 END";
        match self.query("wal_sender_timeout can't be set", query).await {
            // A provider may forbid it.
            Ok(_) | Err(Error::Server { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Has the server end the next command if this node dies meanwhile.
    pub(crate) async fn check_connection(&mut self) -> Result<()> {
        match self.query("the replication session can't be prepared", CHECK_CONNECTION).await {
            Ok(_) | Err(Error::Server { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// The id of the server's process for this session. A proxy may announce another one when the session starts.
    pub(crate) async fn backend_pid(&mut self) -> Result<String> {
        let rows = self.query("the replication session can't be identified", "SELECT pg_backend_pid()").await?;
        let pid = rows.first().and_then(|row| row.first()?.clone());
        pid.ok_or_else(|| Error::Protocol("no response to pg_backend_pid()".to_owned()))
    }

    /// The server's `wal_sender_timeout`; zero for none.
    pub(crate) async fn sender_timeout(&mut self) -> Result<Duration> {
        let query = "SELECT setting FROM pg_settings WHERE name = 'wal_sender_timeout'";
        let rows = self.query("wal_sender_timeout can't be read", query).await?;
        let millis = rows.first().and_then(|row| row.first()?.as_deref()?.parse().ok());
        Ok(Duration::from_millis(millis.unwrap_or(0)))
    }

    /// Begins the stream of a slot at `from`; `options` are the plug-in's.
    pub(crate) async fn start(&mut self, slot: &str, from: u64, options: &[(String, String)]) -> Result<()> {
        let options: Vec<_> =
            options.iter().map(|(name, value)| format!("\"{name}\" '{}'", value.replace('\'', "''"))).collect();
        let sql =
            format!("START_REPLICATION SLOT \"{slot}\" LOGICAL {} ({})", crate::lsn::Lsn(from), options.join(", "));
        self.session.send_query(&sql).await?;
        // The codec supports only COPY IN and COPY OUT, so `W` is handled here.
        loop {
            match self.frame_tag() {
                None => self.session.fill().await?,
                Some(b'W') => {
                    self.take_frame();
                    return Ok(());
                }
                Some(_) => {
                    if let Message::ErrorResponse(body) = self.session.message().await? {
                        return Err(self.rejected(&format!("slot {slot} can't be streamed"), &body).await);
                    }
                }
            }
        }
    }

    async fn rejected(&mut self, action: &str, body: &ErrorResponseBody) -> Error {
        let error = server_error(action, body.fields());
        // The session is usable again after the next ReadyForQuery. If it breaks instead, its next use reports that.
        while let Ok(message) = self.session.message().await {
            if matches!(message, Message::ReadyForQuery(_)) {
                break;
            }
        }
        error
    }

    /// The tag of a message that has arrived whole.
    fn frame_tag(&self) -> Option<u8> {
        let header = self.session.input.get(..5)?;
        let length = u32::from_be_bytes(header.get(1..5)?.try_into().ok()?) as usize;
        (self.session.input.len() > length).then(|| header.first().copied())?
    }

    /// Takes the message that [`Self::frame_tag`] has seen, its body without tag and length.
    fn take_frame(&mut self) -> Bytes {
        let length =
            self.session.input.get(1..5).and_then(|length| length.try_into().ok()).map_or(4, u32::from_be_bytes);
        let mut frame = self.session.input.split_to((length as usize + 1).min(self.session.input.len())).freeze();
        frame.advance(5.min(frame.len()));
        frame
    }

    /// The next frame that has arrived whole, without waiting.
    pub(crate) fn ready(&mut self) -> Result<Option<Frame>> {
        if let Some(frame) = self.drained.pop_front() {
            return Ok(Some(frame));
        }
        while let Some(tag) = self.frame_tag() {
            match tag {
                b'd' => {
                    if let Some(frame) = frame(self.take_frame())? {
                        return Ok(Some(frame));
                    }
                }
                b'E' => {
                    if let Some(Message::ErrorResponse(body)) = Message::parse(&mut self.session.input)? {
                        return Err(ended(server_error("the stream ended", body.fields())));
                    }
                }
                b'N' => {
                    if let Some(Message::NoticeResponse(body)) = Message::parse(&mut self.session.input)? {
                        let notice = server_error("the stream has a warning", body.fields());
                        self.has_skipped_changes |= notice.code() == Some(PUBLICATION_SKIPPED);
                    }
                }
                // The server ends the stream because it is shutting down.
                b'c' => return Err(Error::server("the stream ended", "57P01", "the server is shutting down")),
                _ => drop(self.take_frame()),
            }
        }
        Ok(None)
    }

    /// Whether the stream has passed changes for which its publication did not exist.
    pub(crate) fn has_skipped_changes(&self) -> bool {
        self.has_skipped_changes
    }

    /// Reads the available data, at least one byte. Cancel-safe.
    pub(crate) async fn fill(&mut self) -> Result<()> {
        self.session.fill().await
    }

    /// Lets data arrive without waking the thread, until the session is used again.
    pub(crate) fn unwatch(&mut self) -> Result<()> {
        Ok(self.session.stream.unwatch()?)
    }

    /// Reads frames without processing them, up to about [`MAX_DRAINED_BYTES`]. If that drained the socket, returns the
    /// bytes of frames since it was last drained. Cancel-safe.
    pub(crate) async fn drain(&mut self) -> Result<Option<usize>> {
        let mut bytes = 0;
        loop {
            while self.frame_tag() == Some(b'd') {
                let body = self.take_frame();
                bytes += body.len();
                self.burst += body.len();
                self.drained.extend(frame(body)?);
            }
            // Other messages are left to `ready`.
            if bytes >= MAX_DRAINED_BYTES || self.frame_tag().is_some() {
                return Ok(None);
            }
            // The read freed buffer space, which the server has refilled by now. Yield, so that the poller notices.
            tokio::task::yield_now().await;
            let read = tokio::select! {
                biased;
                read = self.session.fill() => read,
                () = std::future::ready(()) => return Ok(Some(std::mem::take(&mut self.burst))),
            };
            if read.is_err() {
                // The next read reports the error, after the data that was already received is processed.
                return Ok(None);
            }
        }
    }

    /// Whether the server is reached over TCP on this same machine.
    pub(crate) fn is_loopback(&self) -> bool {
        self.session.stream.is_loopback()
    }

    /// Sends the received and the stored position. `request_reply` makes the server respond with a keepalive.
    pub(crate) async fn status(&mut self, received: u64, stored: u64, request_reply: bool) -> Result<()> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as i64);
        let mut body = BytesMut::with_capacity(34);
        body.put_u8(b'r');
        body.put_u64(received.max(stored));
        body.put_u64(stored);
        body.put_u64(stored);
        body.put_i64(now - PG_EPOCH_MICROS);
        body.put_u8(u8::from(request_reply));
        let mut out = BytesMut::with_capacity(40);
        frontend::CopyData::new(body.freeze())?.write(&mut out);
        self.session.write(&out).await
    }

    /// Ends the stream gracefully, if the server responds.
    pub(crate) async fn finish(mut self) {
        let mut out = BytesMut::new();
        frontend::copy_done(&mut out);
        frontend::terminate(&mut out);
        let _ = self.session.write(&out).await;
    }
}

/// Before PostgreSQL 18, the stream itself fails when its publication is dropped. A missing slot has the same SQLSTATE,
/// so this decodes the message.
fn ended(error: Error) -> Error {
    let Error::Server { code, message, .. } = &error else { return error };
    let name = message.strip_prefix("publication \"").and_then(|rest| rest.strip_suffix("\" does not exist"));
    match name.filter(|_| code == "42704") {
        Some(name) => Error::publication_gone(name),
        None => error,
    }
}

fn frame(mut body: Bytes) -> Result<Option<Frame>> {
    let short = || Error::Protocol("a replication message that is too short".to_owned());
    match body.try_get_u8().map_err(|_| short())? {
        b'w' => {
            let start = body.try_get_u64().map_err(|_| short())?;
            let _end = body.try_get_u64().map_err(|_| short())?;
            let sent = body.try_get_i64().map_err(|_| short())?.saturating_add(PG_EPOCH_MICROS);
            Ok(Some(Frame::Data { start, sent, message: body }))
        }
        b'k' => {
            let end = body.try_get_u64().map_err(|_| short())?;
            let _clock = body.try_get_i64().map_err(|_| short())?;
            Ok(Some(Frame::Keepalive { end, reply: body.try_get_u8().map_err(|_| short())? == 1 }))
        }
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::Stream;
    use tokio::{io::AsyncWriteExt, net::UnixStream};

    fn replication() -> (Replication, UnixStream) {
        let (ours, server) = UnixStream::pair().unwrap();
        let session = Session { stream: Stream::Unix(ours), input: BytesMut::new(), cancel_key: None };
        let cancellation = Cancellation::default();
        (Replication { session, cancellation, drained: VecDeque::new(), burst: 0, has_skipped_changes: false }, server)
    }

    fn message(tag: u8, body: &[u8]) -> Vec<u8> {
        [&[tag], &u32::try_from(body.len() + 4).unwrap().to_be_bytes()[..], body].concat()
    }

    /// A data frame of `length` bytes, with `number` as its position.
    fn data(number: u64, length: usize) -> Vec<u8> {
        message(b'd', &[b"w", &number.to_be_bytes()[..], &[0; 16], &vec![b'x'; length]].concat())
    }

    fn numbers(replication: &mut Replication) -> Vec<u64> {
        let next = || match replication.ready().unwrap()? {
            Frame::Data { start, .. } => Some(start),
            Frame::Keepalive { .. } => None,
        };
        std::iter::from_fn(next).collect()
    }

    #[tokio::test]
    async fn frames_that_were_drained_come_in_order_wherever_the_drain_is_cut() {
        let (mut replication, mut server) = replication();
        let all: Vec<u8> = (0..400).flat_map(|number| data(number, 1000)).collect();
        let writer = tokio::spawn(async move {
            for piece in all.chunks(777) {
                server.write_all(piece).await.unwrap();
            }
            server
        });
        let (mut seen, mut cut) = (Vec::new(), 0);
        while seen.len() < 400 {
            replication.fill().await.unwrap();
            for _ in 0..cut % 3 {
                tokio::task::yield_now().await;
            }
            tokio::select! {
                biased;
                drained = replication.drain() => drop(drained.unwrap()),
                () = tokio::task::yield_now() => cut += 1,
            }
            seen.extend(numbers(&mut replication));
        }
        assert_eq!(seen, (0..400).collect::<Vec<_>>());
        assert!(cut > 0);
        drop(writer.await.unwrap());
    }

    #[tokio::test]
    async fn a_drain_ends_at_another_message_at_its_bound_and_at_the_end() {
        let (mut replication, mut server) = replication();
        let notice = message(b'N', b"\0");
        server.write_all(&[data(1, 10), notice, data(2, 10)].concat()).await.unwrap();
        replication.fill().await.unwrap();
        assert_eq!(replication.drain().await.unwrap(), None, "the notice is first");
        assert_eq!(numbers(&mut replication), [1, 2]);

        let writer = tokio::spawn(async move {
            server
                .write_all(&(3..9).flat_map(|number| data(number, MAX_DRAINED_BYTES / 4)).collect::<Vec<_>>())
                .await
                .unwrap();
            server
        });
        while replication.drained.len() < 4 {
            replication.fill().await.unwrap();
            let _ = replication.drain().await.unwrap();
        }
        let bytes: usize = replication.drained.len() * MAX_DRAINED_BYTES / 4;
        assert!(bytes <= MAX_DRAINED_BYTES * 2, "{bytes}");
        let mut seen = numbers(&mut replication);
        while seen.len() < 6 {
            replication.fill().await.unwrap();
            seen.extend(numbers(&mut replication));
        }
        assert_eq!(seen, (3..9).collect::<Vec<_>>());
        let mut server = writer.await.unwrap();

        server.write_all(&data(9, 10)).await.unwrap();
        replication.fill().await.unwrap();
        drop(server);
        assert_eq!(replication.drain().await.unwrap(), None, "the end comes behind what was said");
        assert_eq!(numbers(&mut replication), [9]);
        assert!(replication.fill().await.is_err());
    }
}
