//! Encodes a Parquet file without rows. It ends a refill whose rows are all in earlier files, or makes saved views fail.
//!
//! It has the columns of the previous file, because many readers take the columns of one file for those of all.

use super::{Catalog, CatalogError, RetryPolicy, refill::Template};
use levada_connector_api::{Bytes, ErrorKind, Result};
use levada_formats::EmptyParquet;

/// The most bytes that are read for a footer (invariant 9).
const MAX_FOOTER_BYTES: u64 = 4 << 20;

/// The bytes of the file, with these entries in its footer.
pub(super) fn encode(
    template: &Template,
    footer: Vec<(&str, String)>,
    retry_policy: &RetryPolicy<'_>,
) -> Result<Vec<u8>> {
    let mut tail = None;
    if let Some((catalog, name)) = retry_policy.shared.target.catalog().zip(template.previous.as_ref()) {
        tail = retry_policy.persist(|| match read_tail(catalog, name) {
            Err(CatalogError::Failed(error)) if error.kind == ErrorKind::Retriable => Err(error),
            // A loader may have taken the file, or the sink may lack the permission to read it.
            other => Ok(other.ok().flatten()),
        })?;
    }

    let like_previous = tail.and_then(|tail| EmptyParquet::like(&tail).ok());
    let file = like_previous.map_or_else(|| EmptyParquet::of(&template.fallback), Ok)?;
    Ok(file.encode(footer)?)
}

fn read_tail(catalog: &dyn Catalog, name: &str) -> Result<Option<Bytes>, CatalogError> {
    let Some(file) = catalog.inspect(name)?.filter(|file| file.size > 0) else { return Ok(None) };
    catalog.read_part(name, file.size.saturating_sub(MAX_FOOTER_BYTES), file.size).map(Some)
}
