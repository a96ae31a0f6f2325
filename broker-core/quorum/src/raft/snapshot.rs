//! The metadata at one point as a file: the records that make it, with the offsets that matter.

use base64::{Engine, prelude::BASE64_STANDARD};
use openraft::SnapshotMeta;
use serde::{Deserialize, Serialize};

use super::entries::{Member, NodeId};
use crate::image::MetadataImage;
use crate::record::{MetadataRecord, RecordError};

/// The form of these files; a newer one is refused.
const VERSION: u32 = 1;

/// An image as the records that make it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredImage {
    version: u32,
    /// One past the last record of the metadata.
    offset: i64,
    /// Offset and byte form of each record, to be applied in order.
    records: Vec<(i64, String)>,
}

/// A snapshot as it is stored and sent.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Snapshot {
    pub meta: SnapshotMeta<NodeId, Member>,
    pub image: StoredImage,
}

/// Why a snapshot can't be used. The text is for the operator.
#[derive(Debug, thiserror::Error)]
pub(super) enum SnapshotError {
    #[error("the metadata snapshot has version {0}, this release knows {VERSION}: run a newer release")]
    Newer(u32),
    #[error("the metadata snapshot is damaged: {0}")]
    Damaged(#[from] base64::DecodeError),
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl StoredImage {
    pub(super) fn of(image: &MetadataImage) -> Self {
        let encode = |(offset, record): (i64, MetadataRecord)| (offset, BASE64_STANDARD.encode(record.encode()));
        Self { version: VERSION, offset: image.offset, records: image.records().into_iter().map(encode).collect() }
    }

    pub(super) fn image(&self) -> Result<MetadataImage, SnapshotError> {
        if self.version > VERSION {
            return Err(SnapshotError::Newer(self.version));
        }
        let mut image = MetadataImage::default();
        for (offset, record) in &self.records {
            image.offset = *offset;
            image.apply_one(&MetadataRecord::decode(BASE64_STANDARD.decode(record)?.into())?);
        }
        image.offset = self.offset;
        Ok(image)
    }
}
