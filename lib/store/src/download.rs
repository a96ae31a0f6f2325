//! Reads an object from a position to its end, and resumes where a connection broke.

use crate::{
    content::{
        Chunks, Content, ContentRequest, ContentSource, Extent, MAX_RESUMES, extent, header, is_encoded, next_chunk,
    },
    error::{Error, ErrorKind, Result},
    interface::Download,
    objects::Listed,
    runtime::{Observer, Watch},
};
use bytes::{Buf, Bytes};
use std::sync::Arc;

/// An object that is being read.
pub struct ResumingDownload {
    source: Arc<dyn ContentSource>,
    observer: Arc<dyn Observer + Send + Sync>,
    object: Listed,
    /// Bytes before the next one that [`Download::read`] returns.
    position: u64,
    /// Received bytes from `position` on.
    chunk: Bytes,
    body: Option<(Chunks, Extent)>,
    /// The ETag of the first response, in case the store ignores `If-Match`.
    etag: Option<String>,
    decompressed: bool,
    resumes: u32,
    finished: bool,
}

impl ResumingDownload {
    /// Opens `object` at `position`.
    pub fn open(
        source: Arc<dyn ContentSource>,
        observer: Arc<dyn Observer + Send + Sync>,
        object: Listed,
        position: u64,
    ) -> Result<Self> {
        let mut download = Self {
            source,
            observer,
            object,
            position,
            chunk: Bytes::new(),
            body: None,
            etag: None,
            decompressed: false,
            resumes: 0,
            finished: false,
        };
        download.body = Some(download.connect()?);
        Ok(download)
    }

    fn receive(&mut self) -> Result<()> {
        let (mut stream, mut extent) = self.body.take().map_or_else(|| self.connect(), Ok)?;
        let watch = Watch::new(&*self.observer);
        let cause = match next_chunk(&*self.source, &watch, &mut stream)? {
            Some(Ok(mut chunk)) => {
                watch.resumed();
                let known = self.position.saturating_sub(extent.next).min(chunk.len() as u64);
                extent.next += chunk.len() as u64;
                chunk.advance(known as usize);
                if !chunk.is_empty() {
                    self.resumes = 0;
                }
                (self.chunk, self.body) = (chunk, Some((stream, extent)));
                return Ok(());
            }
            None if extent.next >= extent.min_length.max(self.position) => {
                watch.resumed();
                self.finished = true;
                return Ok(());
            }
            None => format!("the response ends after {} bytes", extent.next),
            Some(Err(cause)) => cause,
        };
        watch.resumed();
        self.resumes += 1;
        if self.resumes > MAX_RESUMES {
            return Err(Error::invalid_response(&self.operation(), cause));
        }
        Ok(())
    }

    fn connect(&mut self) -> Result<(Chunks, Extent)> {
        // Start the range at the last byte already read, so that the range is satisfiable even at the end of the
        // object.
        let content = match self.fetch(self.position.saturating_sub(1))? {
            // A range refers to the stored bytes. For an encoded object, those may differ from the bytes that the store
            // sends for the whole object.
            Some(content) if content.status == 206 && is_encoded(&content.headers) => self.fetch(0)?,
            None => self.fetch(0)?,
            content => content,
        };

        let invalid = || Error::invalid_response(&self.operation(), "the response is not the requested content");
        let Content { status, headers, body } = content.ok_or_else(invalid)?;
        let extent = extent(status, &headers, self.object.size).filter(|extent| extent.next <= self.position);
        let extent = extent.ok_or_else(invalid)?;
        if let Some(etag) = header(&headers, "etag")
            && self.etag.get_or_insert_with(|| etag.to_owned()) != etag
        {
            return Err(Error::new(ErrorKind::Changed, format!("{} failed: the object has changed", self.operation())));
        }

        self.decompressed = is_encoded(&headers) && header(&headers, "content-encoding") != Some("gzip");
        Ok((body, extent))
    }

    fn fetch(&self, start: u64) -> Result<Option<Content>> {
        let request = ContentRequest { key: &self.object.key, version: &self.object.version, start, end: None };
        self.source.fetch(&*self.observer, &request)
    }

    fn operation(&self) -> String {
        format!("reading {}", self.object.key)
    }
}

impl Download for ResumingDownload {
    fn read(&mut self, out: &mut [u8]) -> Result<usize> {
        while self.chunk.is_empty() && !self.finished {
            self.receive()?;
        }

        let length = self.chunk.len().min(out.len());
        self.chunk.copy_to_slice(&mut out[..length]);
        self.position += length as u64;
        Ok(length)
    }

    fn is_decompressed(&self) -> bool {
        self.decompressed
    }
}
