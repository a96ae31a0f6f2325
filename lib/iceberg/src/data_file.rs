//! What a manifest records about a data or delete file.

use crate::Partition;
use bytes::Bytes;
use std::ops::Range;

/// The field ids of a position delete file.
pub(crate) const DELETE_PATH_ID: i32 = 2147483546;
pub(crate) const DELETE_POSITION_ID: i32 = 2147483545;
pub(crate) const PARQUET: &str = "PARQUET";
pub(crate) const PUFFIN: &str = "PUFFIN";

/// Identifies a manifest entry's file by its path and offset. Several deletion vectors can share a path.
pub(crate) type FileId = (String, Option<u64>);

/// What a file contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Content {
    /// Rows.
    #[default]
    Data = 0,
    /// Paths and positions of deleted rows, or a deletion vector.
    PositionDeletes = 1,
    /// Column values of deleted rows.
    EqualityDeletes = 2,
}

/// Statistics of a file's columns, each by field id. Readers skip files by them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metrics {
    /// Compressed bytes.
    pub column_sizes: Vec<(i32, i64)>,
    /// Values, including nulls and NaNs.
    pub value_counts: Vec<(i32, i64)>,
    /// Nulls.
    pub null_value_counts: Vec<(i32, i64)>,
    /// NaNs.
    pub nan_value_counts: Vec<(i32, i64)>,
    /// No value is less.
    pub lower_bounds: Vec<(i32, Bytes)>,
    /// No value is greater.
    pub upper_bounds: Vec<(i32, Bytes)>,
}

/// A data or delete file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_field_names, reason = "the specification's names")]
pub struct DataFile {
    /// What it contains.
    pub content: Content,
    /// Its location.
    pub path: String,
    /// `PARQUET`, `AVRO`, `ORC` or `PUFFIN`, in any case.
    pub format: String,
    /// The spec of its partition.
    pub spec_id: i32,
    /// The partition of all its rows.
    pub partition: Partition,
    /// Its rows, including deleted ones.
    pub record_count: u64,
    /// Its size.
    pub size_bytes: u64,
    /// Statistics of its columns.
    pub metrics: Metrics,
    /// Set if the file is encrypted.
    pub key_metadata: Option<Bytes>,
    /// Where its row groups begin.
    pub split_offsets: Vec<i64>,
    /// The fields that equality deletes compare.
    pub equality_ids: Vec<i32>,
    /// The order of its rows, if any.
    pub sort_order_id: Option<i32>,
    /// The only data file that its position deletes refer to.
    pub referenced_data_file: Option<String>,
    /// The row id of a data file's first row. A commit assigns it, from format version 3.
    pub first_row_id: Option<i64>,
    /// Where a deletion vector is in its file.
    pub blob: Option<Range<u64>>,
}

impl DataFile {
    pub(crate) fn is_readable(&self) -> bool {
        (self.format.eq_ignore_ascii_case(PARQUET) || self.is_deletion_vector()) && self.key_metadata.is_none()
    }

    pub(crate) fn is_deletion_vector(&self) -> bool {
        self.content == Content::PositionDeletes && self.format.eq_ignore_ascii_case(PUFFIN)
    }

    pub(crate) fn id(&self) -> FileId {
        (self.path.clone(), self.blob.as_ref().map(|blob| blob.start))
    }

    fn path_bounds(&self) -> [Option<&[u8]>; 2] {
        [&self.metrics.lower_bounds, &self.metrics.upper_bounds]
            .map(|bounds| bounds.iter().find(|(id, _)| *id == DELETE_PATH_ID).map(|(_, bound)| &bound[..]))
    }

    /// The data file of a position delete file that is known to have only one.
    pub(crate) fn only_target(&self) -> Option<&str> {
        if self.content != Content::PositionDeletes {
            return None;
        }
        self.referenced_data_file.as_deref().or_else(|| match self.path_bounds() {
            [Some(lower), Some(upper)] if lower == upper => std::str::from_utf8(lower).ok(),
            _ => None,
        })
    }

    /// Whether the bounds of a position delete file admit this path.
    pub(crate) fn may_refer_to(&self, path: &str) -> bool {
        let [lower, upper] = self.path_bounds();
        lower.is_none_or(|lower| lower <= path.as_bytes()) && upper.is_none_or(|upper| path.as_bytes() <= upper)
    }
}
