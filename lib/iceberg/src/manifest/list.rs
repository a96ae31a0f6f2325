//! Manifest lists.

use super::avro::{self, Encoder, Record, optional, required};
use crate::{Result, Snapshot};
use bytes::Bytes;
use serde_json::Value as Json;

/// An entry of a manifest list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub path: String,
    pub length: u64,
    pub spec_id: i32,
    pub has_deletes: bool,
    /// What its new entries inherit.
    pub sequence_number: i64,
    pub min_sequence_number: i64,
    pub added_snapshot_id: i64,
    /// Optional in format version 1.
    pub counts: Option<Counts>,
    pub partitions: Option<Vec<PartitionSummary>>,
    pub key_metadata: Option<Bytes>,
    /// The first row id that its data files inherit.
    pub first_row_id: Option<i64>,
}

/// The files and rows of a manifest, each as added, existing and deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub files: [u64; 3],
    pub rows: [u64; 3],
}

/// The values of one partition field in a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionSummary {
    pub contains_null: bool,
    pub contains_nan: Option<bool>,
    pub lower_bound: Option<Bytes>,
    pub upper_bound: Option<Bytes>,
}

impl Manifest {
    /// The number of live files. `ManifestStore::of_head` has filled in missing counts.
    pub(crate) fn live_files(&self) -> u64 {
        self.counts.map_or(u64::MAX, |counts| counts.files[0].saturating_add(counts.files[1]))
    }
}

fn schema(has_row_ids: bool) -> Json {
    let summary = vec![
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let mut fields = vec![
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
        required(517, "content", "int"),
        required(515, "sequence_number", "long"),
        required(516, "min_sequence_number", "long"),
        required(503, "added_snapshot_id", "long"),
        required(504, "added_files_count", "int"),
        required(505, "existing_files_count", "int"),
        required(506, "deleted_files_count", "int"),
        required(512, "added_rows_count", "long"),
        required(513, "existing_rows_count", "long"),
        required(514, "deleted_rows_count", "long"),
        optional(507, "partitions", avro::list(508, avro::record("r508", summary))),
        optional(519, "key_metadata", "bytes"),
    ];
    fields.extend(has_row_ids.then(|| optional(520, "first_row_id", "long")));
    avro::record("manifest_file", fields)
}

/// Gives row ids from `first` to the data manifests that have none, and returns how many were reserved. Existing files
/// count too, because those from before an upgrade to format version 3 inherit their ids in the same way.
pub(crate) fn assign_row_ids(manifests: &mut [Manifest], first: i64) -> i64 {
    let mut next = first;
    for manifest in manifests.iter_mut().filter(|manifest| !manifest.has_deletes && manifest.first_row_id.is_none()) {
        let [added, existing, _] = manifest.counts.unwrap_or_default().rows;
        manifest.first_row_id = Some(next);
        next = next.saturating_add_unsigned(added).saturating_add_unsigned(existing);
    }
    next - first
}

/// The manifest list of `snapshot`, in format version 3 if that has row ids.
pub(crate) fn encode_list(snapshot: &Snapshot, manifests: &[Manifest]) -> Result<Bytes> {
    let mut out = Encoder::default();
    for manifest in manifests {
        out.bytes(&manifest.path);
        out.long(manifest.length as i64);
        out.long(manifest.spec_id.into());
        out.long(manifest.has_deletes.into());
        out.long(manifest.sequence_number);
        out.long(manifest.min_sequence_number);
        out.long(manifest.added_snapshot_id);
        let Counts { files, rows } = manifest.counts.unwrap_or_default();
        for count in files.into_iter().chain(rows) {
            out.long(count as i64);
        }
        out.optional(manifest.partitions.as_deref(), |out, summaries| {
            out.list(summaries, |out, summary| {
                out.boolean(summary.contains_null);
                out.optional(summary.contains_nan, Encoder::boolean);
                out.optional(summary.lower_bound.as_ref(), Encoder::bytes);
                out.optional(summary.upper_bound.as_ref(), Encoder::bytes);
            });
        });
        out.optional(manifest.key_metadata.as_ref(), Encoder::bytes);
        if snapshot.first_row_id.is_some() {
            out.optional(manifest.first_row_id, Encoder::long);
        }
    }
    let (id, sequence_number) = (snapshot.snapshot_id.to_string(), snapshot.sequence_number.to_string());
    let parent = snapshot.parent_snapshot_id.map_or_else(|| "null".to_owned(), |id| id.to_string());
    let first_row_id = snapshot.first_row_id.map(|id| id.to_string());
    let mut header = vec![
        ("snapshot-id", id.as_str()),
        ("parent-snapshot-id", parent.as_str()),
        ("sequence-number", sequence_number.as_str()),
        ("format-version", if first_row_id.is_some() { "3" } else { "2" }),
    ];
    header.extend(first_row_id.as_deref().map(|id| ("first-row-id", id)));
    out.into_file(&schema(first_row_id.is_some()), &header, manifests.len())
}

pub(super) fn decode_list(location: &str, content: Bytes) -> Result<Vec<Manifest>> {
    avro::read_file(location, content, |record| {
        let three = |[added, existing, deleted]: [i32; 3]| {
            Some([record.count(added)?, record.count(existing)?, record.count(deleted)?])
        };
        let summary = |summary: Record<'_>| PartitionSummary {
            contains_null: summary.boolean(509).unwrap_or(true),
            contains_nan: summary.boolean(518),
            lower_bound: summary.bytes(510),
            upper_bound: summary.bytes(511),
        };
        Ok(Manifest {
            path: record.need("manifest_path", record.string(500))?,
            length: record.need("manifest_length", record.count(501))?,
            spec_id: record.need("partition_spec_id", record.long(502))? as i32,
            has_deletes: record.long(517).is_some_and(|content| content != 0),
            sequence_number: record.long(515).unwrap_or(0),
            min_sequence_number: record.long(516).unwrap_or(0),
            added_snapshot_id: record.need("added_snapshot_id", record.long(503))?,
            counts: three([504, 505, 506]).zip(three([512, 513, 514])).map(|(files, rows)| Counts { files, rows }),
            partitions: record
                .value(507)
                .filter(|it| !it.is_null())
                .map(|_| record.records(507).map(summary).collect()),
            key_metadata: record.bytes(519),
            first_row_id: record.long(520),
        })
    })
}
