//! Resumable uploads.
//!
//! GCS fixes the condition of an upload when it begins, but the caller decides on it at the end. So an upload requires the
//! generation that the object had at the beginning, and OpenDAL holds back the last chunk until the completion.

use super::bucket::Bucket;
use crate::backend::{Call, Channel, Rejection};
use bytes::Bytes;
use levada_store::{Error, ErrorKind, Observer, Permission, Result, Upload};
use opendal_core::{
    options,
    raw::{
        OpWrite, Servicer,
        oio::{self, Write},
    },
};
use parking_lot::Mutex;
use std::sync::Arc;

pub(super) struct ResumableUpload {
    bucket: Arc<Bucket>,
    key: String,
    service: Servicer,
    /// With the generation that the upload replaces, if the object existed.
    options: options::WriteOptions,
    channel: Channel,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Created with the first part, on which the content encoding depends.
    writer: Option<oio::Writer>,
    /// Of the parts so far.
    crc32c: u32,
    /// Whether GCS has rejected the condition, because another writer was faster. It may do so at any request.
    is_superseded: bool,
    /// Whether it is superseded by an object that a retention policy protects.
    is_retained: bool,
}

impl ResumableUpload {
    pub(super) fn begin(
        bucket: Arc<Bucket>,
        observer: &dyn Observer,
        key: &str,
        service: Servicer,
        mut options: options::WriteOptions,
    ) -> Result<Self> {
        let existing = match bucket.stat(observer, key) {
            // Credentials that may only create objects can't replace one either.
            Err(error) if error.kind() == ErrorKind::Denied(Permission::Read) => None,
            other => other?,
        };
        options.if_version_match = existing.and_then(|object| object.version().map(str::to_owned));
        options.if_not_exists = options.if_version_match.is_none();

        let channel = bucket.client.channel();
        Ok(Self { bucket, key: key.to_owned(), service, options, channel, state: Mutex::default() })
    }

    /// Runs `step` unless the upload is superseded. `start` is the first part, if this is the first step.
    fn advance(
        &self,
        observer: &dyn Observer,
        verb: &str,
        start: &[u8],
        mut step: impl AsyncFnMut(&mut oio::Writer) -> opendal_core::Result<()>,
    ) -> Result<()> {
        let state = &mut *self.state.lock();
        if state.is_superseded {
            return Ok(());
        }

        let call = self.bucket.write_call(format!("{verb} {}", self.key), state.crc32c);
        let result = self.bucket.client.run(observer, &self.channel, &call, async || {
            let writer = match &mut state.writer {
                Some(writer) => writer,
                none => {
                    let content_encoding = self.bucket.encoding_of(start);
                    let options = options::WriteOptions { content_encoding, ..self.options.clone() };
                    none.insert(writer(&self.service, &self.channel, &self.key, options)?)
                }
            };
            step(writer).await
        });

        let failure = result.as_ref().err().map(Error::kind);
        state.is_retained = failure == Some(ErrorKind::Immutable);
        state.is_superseded = state.is_retained || failure == Some(ErrorKind::Exists);
        if state.is_superseded { Ok(()) } else { result }
    }

    fn exists(&self) -> Error {
        Error::new(ErrorKind::Exists, format!("completing {} failed: the object exists", self.key))
    }

    fn lost(&self) -> Error {
        let message = format!("completing {} failed: another writer changed the object during the upload", self.key);
        Error::new(ErrorKind::Changed, message).into_upload_lost()
    }
}

impl Upload for ResumableUpload {
    fn send_part(&mut self, observer: &dyn Observer, body: &Bytes) -> Result<()> {
        self.advance(observer, "writing a part of", body, async |writer| writer.write(body.clone().into()).await)?;

        let state = self.state.get_mut();
        state.crc32c = crc32c::crc32c_append(state.crc32c, body);
        Ok(())
    }

    fn complete(&self, observer: &dyn Observer, only_new: bool) -> Result<()> {
        // The last chunk would replace the object.
        if only_new && !self.options.if_not_exists {
            return Err(if self.bucket.stat(observer, &self.key)?.is_some() { self.exists() } else { self.lost() });
        }

        self.advance(observer, "completing", b"", async |writer| writer.close().await.map(drop))?;

        let state = self.state.lock();
        match state.is_superseded {
            false => Ok(()),
            true if only_new => Err(self.exists()),
            true if state.is_retained => {
                Err(Error::new(ErrorKind::Immutable, format!("{} can't be replaced", self.key)))
            }
            true => Err(self.lost()),
        }
    }

    fn abort(&self, observer: &dyn Observer) -> Result<()> {
        let state = &mut *self.state.lock();
        let Some(writer) = state.writer.as_mut().filter(|_| !state.is_superseded) else { return Ok(()) };

        let call = Call::new(format!("aborting {}", self.key), Permission::AbortUpload);
        cancelled(self.bucket.client.run(observer, &self.channel, &call, async || writer.abort().await))
    }
}

/// Interprets the response to the cancellation of a session, which GCS confirms with status 499.
pub(super) fn cancelled(result: Result<()>) -> Result<()> {
    match result {
        Err(error) if matches!(Rejection::status_of(&error), Some(404 | 410 | 499)) => Ok(()),
        other => other,
    }
}

/// Creates a writer, which sends nothing yet.
pub(super) fn writer(
    service: &Servicer,
    channel: &Channel,
    key: &str,
    options: options::WriteOptions,
) -> opendal_core::Result<oio::Writer> {
    let (write, _) = OpWrite::from_options(&service.capability_dyn(), options)?;
    service.write_dyn(&channel.context, key, write)
}
