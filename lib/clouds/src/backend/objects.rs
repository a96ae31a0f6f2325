//! The operations on objects that are the same on both clouds.

use super::{Call, Client, Rejection};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use levada_store::{Content, ContentRequest, Error, ErrorKind, Observer, Permission, Result, WriteOptions, check_key};
use opendal_core::{
    BytesRange, Metadata, options,
    raw::{
        OpDelete, OpRead, OpStat,
        oio::{Delete, Read, ReadStream},
    },
};

impl Client {
    /// Rejects a key that OpenDAL would take for its root or for a directory.
    pub(crate) fn check_key(key: &str) -> Result<()> {
        check_key(key)?;
        if key.starts_with('/') || key.ends_with('/') {
            return Err(invalid_key(key, "it begins or ends with a slash"));
        }
        Ok(())
    }

    pub(crate) fn stat(&self, observer: &dyn Observer, key: &str) -> Result<Metadata> {
        let channel = self.channel();
        let call = Call::new(format!("inspecting {key}"), Permission::Read);
        let stat = async || self.service.stat_dyn(&channel.context, key, OpStat::new()).await;
        Ok(self.run(observer, &channel, &call, stat)?.into_metadata())
    }

    /// Fails with [`ErrorKind::NotFound`] if the object does not exist.
    pub(crate) fn delete(&self, observer: &dyn Observer, key: &str) -> Result<()> {
        let channel = self.channel();
        let call = Call::new(format!("deleting {key}"), Permission::Delete);
        self.run(observer, &channel, &call, async || {
            let mut deleter = self.service.delete_dyn(&channel.context)?;
            deleter.delete(key, OpDelete::new()).await?;
            deleter.close().await
        })
    }

    /// Requests the bytes of an object. `conditions` has the cloud's form of the wanted version.
    pub(crate) fn fetch(
        &self,
        observer: &dyn Observer,
        mut call: Call,
        wanted: &ContentRequest<'_>,
        conditions: options::ReaderOptions,
    ) -> Result<Option<Content>> {
        call.streams = true;
        let range = BytesRange::new(wanted.start, wanted.end.map(|end| end - wanted.start));
        let (read, _): (OpRead, _) = conditions.into();

        let channel = self.channel();
        let open = async || self.service.read_dyn(&channel.context, wanted.key, read.clone())?.open(range).await;
        let (_, body) = match self.run(observer, &channel, &call, open) {
            Err(error) if Rejection::status_of(&error) == Some(416) => return Ok(None),
            other => other?,
        };
        let (status, headers) = channel.take_head().unwrap_or_default();

        let body = stream::unfold(body, |mut body| async move {
            let chunk: Result<Bytes, String> = match body.read().await {
                Ok(chunk) if chunk.is_empty() => return None,
                Ok(chunk) => Ok(chunk.to_bytes()),
                Err(cause) => Err(cause.message().to_owned()),
            };
            Some((chunk, body))
        });
        Ok(Some(Content { status: status.as_u16(), headers, body: body.boxed() }))
    }
}

pub(crate) fn invalid_key(key: &str, reason: &str) -> Error {
    Error::new(ErrorKind::InvalidKey, format!("the object key {key:?} can't be addressed: {reason}"))
}

pub(crate) fn check_untagged(key: &str, options: &WriteOptions) -> Result<()> {
    if options.tags.is_empty() {
        return Ok(());
    }
    Err(Error::new(ErrorKind::Unsupported, format!("writing {key} failed: objects can have tags only on S3")))
}
