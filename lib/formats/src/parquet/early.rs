//! Encodes a column apart from its file. So it can have its own settings, and a large one can be encoded while its row group is
//! still being filled, after which memory holds its compressed pages only.

use levada_connector_api::Bytes;
use parquet::{
    column::{
        page::{CompressedPage, PageWriteSpec, PageWriter},
        writer::{ColumnCloseResult, ColumnWriter, get_column_writer},
    },
    errors::Result,
    file::{
        properties::WriterProperties,
        writer::{SerializedPageWriter, TrackedWrite},
    },
    schema::types::ColumnDescPtr,
};
use std::sync::{Arc, Mutex, PoisonError};

/// A column chunk that is built apart from its file.
pub(super) struct EarlyChunk {
    pub writer: ColumnWriter<'static>,
    pages: Pages,
}

/// The pages of a column chunk, behind a shared handle. The library's page writer borrows its output, so the writer and
/// the output cannot be stored in one struct.
#[derive(Clone)]
struct Pages(Arc<Mutex<TrackedWrite<Vec<u8>>>>);

impl PageWriter for Pages {
    fn write_page(&mut self, page: CompressedPage) -> Result<PageWriteSpec> {
        let mut out = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        SerializedPageWriter::new(&mut *out).write_page(page)
    }

    fn close(&mut self) -> Result<()> {
        let mut out = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        SerializedPageWriter::new(&mut *out).close()
    }
}

impl EarlyChunk {
    pub(super) fn new(descriptor: ColumnDescPtr, properties: Arc<WriterProperties>) -> Self {
        let pages = Pages(Arc::new(Mutex::new(TrackedWrite::new(Vec::new()))));
        Self { writer: get_column_writer(descriptor, properties, Box::new(pages.clone())), pages }
    }

    /// Ends the chunk, and returns what a row group needs to append it.
    pub(super) fn finish(self) -> Result<(Bytes, ColumnCloseResult)> {
        let closed = self.writer.close()?;
        let pages = std::mem::take(self.pages.0.lock().unwrap_or_else(PoisonError::into_inner).inner_mut());
        Ok((Bytes::from(pages), closed))
    }
}
