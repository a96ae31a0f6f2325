//! Blobs that are written in blocks.
//!
//! OpenDAL gives each block a random id, so that no writer commits the blocks of another. It sends a part when it gets the
//! next one, or at the completion.

use super::container::Container;
use crate::backend::{Channel, writer};
use bytes::Bytes;
use levada_store::{Error, Observer, Result, Upload, WriteOptions};
use opendal_core::{
    options,
    raw::oio::{self, Write},
};
use parking_lot::Mutex;
use std::sync::Arc;

pub(super) struct BlockUpload {
    container: Arc<Container>,
    key: String,
    options: WriteOptions,
    channel: Channel,
    writer: Mutex<oio::Writer>,
}

impl BlockUpload {
    pub(super) fn new(
        container: Arc<Container>,
        key: &str,
        options: &WriteOptions,
        write: options::WriteOptions,
    ) -> Result<Self> {
        let channel = container.client.channel();
        let writer = writer(&container.client.service, &channel, key, write)
            .map_err(|cause| Error::config(format!("writing {key} failed: {}", cause.message())))?;
        Ok(Self { container, key: key.to_owned(), options: options.clone(), channel, writer: Mutex::new(writer) })
    }
}

impl Upload for BlockUpload {
    fn send_part(&mut self, observer: &dyn Observer, body: &Bytes) -> Result<()> {
        // Azure rejects an empty block.
        if body.is_empty() {
            return Ok(());
        }

        let call = self.container.write_call(format!("writing a part of {}", self.key), &self.options)?;
        let writer = self.writer.get_mut();
        self.container.client.run(observer, &self.channel, &call, async || writer.write(body.clone().into()).await)
    }

    fn complete(&self, observer: &dyn Observer, only_new: bool) -> Result<()> {
        let options = WriteOptions { only_new, ..self.options.clone() };
        let call = self.container.write_call(format!("writing {}", self.key), &options)?;

        let writer = &mut *self.writer.lock();
        self.container.client.run(observer, &self.channel, &call, async || writer.close().await.map(drop))
    }

    /// Azure has no request for this. It discards uncommitted blocks after a week.
    fn abort(&self, _: &dyn Observer) -> Result<()> {
        Ok(())
    }
}
