//! Encodes a large column while its row group is still being filled, so that memory holds its compressed pages only.

use levada_connector_api::Bytes;
use parquet::{
    column::{
        page::{CompressedPage, PageWriteSpec, PageWriter},
        writer::{ColumnWriter, get_column_writer},
    },
    errors::Result,
    file::writer::{SerializedFileWriter, SerializedPageWriter, SerializedRowGroupWriter, TrackedWrite},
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
    pub(super) fn new(file: &SerializedFileWriter<Vec<u8>>, column: usize) -> Self {
        let pages = Pages(Arc::new(Mutex::new(TrackedWrite::new(Vec::new()))));
        let (descriptor, properties) = (file.schema_descr().column(column), Arc::clone(file.properties()));
        Self { writer: get_column_writer(descriptor, properties, Box::new(pages.clone())), pages }
    }

    /// Ends the chunk, as the next column of a row group.
    pub(super) fn append_to(self, group: &mut SerializedRowGroupWriter<'_, Vec<u8>>) -> Result<()> {
        let closed = self.writer.close()?;
        let pages = std::mem::take(self.pages.0.lock().unwrap_or_else(PoisonError::into_inner).inner_mut());
        group.append_column(&Bytes::from(pages), closed)
    }
}
