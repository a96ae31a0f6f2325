//! What the catalogs share that write metadata files themselves. Pure.

use crate::{Error, TableMetadata, catalog_error::CatalogError, properties::DELETE_OLD_METADATA};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use std::io::{self, Write};

fn has(metadata: &TableMetadata, name: &str, value: &str) -> bool {
    metadata.properties.get(name).is_some_and(|set| set.eq_ignore_ascii_case(value))
}

/// The file's content, and whether it is compressed.
pub(super) fn encode(metadata: &TableMetadata) -> Result<(Bytes, bool), CatalogError> {
    let is_compressed = has(metadata, "write.metadata.compression-codec", "gzip");
    let content = || -> io::Result<Vec<u8>> {
        let json = serde_json::to_vec(metadata)?;
        if !is_compressed {
            return Ok(json);
        }
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(&json)?;
        encoder.finish()
    };
    let failed =
        |error| CatalogError::Rejected(format!("the metadata of {} can't be written: {error}", metadata.location));
    Ok((content().map_err(failed)?.into(), is_compressed))
}

/// Whether a commit deletes the files that have left the metadata log.
pub(super) fn deletes_old(metadata: &TableMetadata) -> bool {
    has(metadata, DELETE_OLD_METADATA, "true")
}

pub(super) fn translate(error: Error) -> CatalogError {
    match error {
        Error::Conflict(_) => CatalogError::Conflict(error.to_string()),
        _ => CatalogError::Rejected(error.to_string()),
    }
}
