//! Manifests.

use super::{
    avro::{self, Encoder, Record, id_map, optional, required},
    list::{Counts, Manifest, PartitionSummary},
};
use crate::{
    Content, DataFile, Error, Field, Metrics, Partition, Result, Schema, Snapshot, TableMetadata, Type, literal,
};
use bytes::Bytes;
use levada_connector_api::Value;
use serde_json::{Value as Json, json};
use std::{collections::HashSet, sync::Arc};

/// What the snapshot that wrote a manifest did to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Existing = 0,
    Added = 1,
    Deleted = 2,
}

/// An entry of a manifest, with what it inherits filled in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub status: Status,
    pub snapshot_id: i64,
    /// Decides which deletes apply.
    pub sequence_number: i64,
    /// Old writers did not record it.
    pub file_sequence_number: Option<i64>,
    pub file: Arc<DataFile>,
}

impl Entry {
    pub(crate) fn is_live(&self) -> bool {
        self.status != Status::Deleted
    }
}

pub(super) fn count(entries: &[Entry]) -> Counts {
    let mut counts = Counts::default();
    for entry in entries {
        let index = match entry.status {
            Status::Added => 0,
            Status::Existing => 1,
            Status::Deleted => 2,
        };
        counts.files[index] += 1;
        counts.rows[index] = counts.rows[index].saturating_add(entry.file.record_count);
    }
    counts
}

fn schema(partition: &[Field], is_version_3: bool) -> Result<Json> {
    let mut names = HashSet::new();
    let partition_field = |field: &Field| {
        let kind = avro::primitive(field.id, &field.kind).ok_or_else(|| {
            Error::Unsupported(format!(
                "the partition field {:?} has the unknown transform or type {}",
                field.name, field.kind
            ))
        })?;
        let mut name = avro::valid_name(&field.name);
        while !names.insert(name.clone()) {
            name.push('_');
        }
        Ok(optional(field.id, &name, kind))
    };
    let mut file = vec![
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", avro::record("r102", partition.iter().map(partition_field).collect::<Result<_>>()?)),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
        optional(108, "column_sizes", id_map(117, 118, "long")),
        optional(109, "value_counts", id_map(119, 120, "long")),
        optional(110, "null_value_counts", id_map(121, 122, "long")),
        optional(137, "nan_value_counts", id_map(138, 139, "long")),
        optional(125, "lower_bounds", id_map(126, 127, "bytes")),
        optional(128, "upper_bounds", id_map(129, 130, "bytes")),
        optional(131, "key_metadata", "bytes"),
        optional(132, "split_offsets", avro::list(133, "long")),
        optional(135, "equality_ids", avro::list(136, "int")),
        optional(140, "sort_order_id", "int"),
        optional(143, "referenced_data_file", "string"),
    ];
    if is_version_3 {
        let longs = [(142, "first_row_id"), (144, "content_offset"), (145, "content_size_in_bytes")];
        file.extend(longs.map(|(id, name)| optional(id, name, "long")));
    }
    let fields = vec![
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        required(2, "data_file", avro::record("r2", file)),
    ];
    Ok(avro::record("manifest_entry", fields))
}

/// Encodes manifests of one partition spec, for data files or for delete files.
pub(crate) struct ManifestWriter<'a> {
    metadata: &'a TableMetadata,
    spec_id: i32,
    has_deletes: bool,
    partition: Vec<Field>,
    schema: Json,
    out: Encoder,
    entries: Vec<Entry>,
    partitions: Vec<Vec<Value>>,
}

impl<'a> ManifestWriter<'a> {
    pub(crate) fn new(metadata: &'a TableMetadata, spec_id: i32, has_deletes: bool) -> Result<Self> {
        let partition = metadata.partition_fields(spec_id)?;
        let (schema, partitions) = (schema(&partition, metadata.is_version_3())?, vec![Vec::new(); partition.len()]);
        Ok(Self {
            metadata,
            spec_id,
            has_deletes,
            partition,
            schema,
            out: Encoder::default(),
            entries: Vec::new(),
            partitions,
        })
    }

    /// The uncompressed size of the entries so far.
    pub(crate) fn bytes(&self) -> usize {
        self.out.0.len()
    }

    pub(crate) fn add(&mut self, entry: Entry) -> Result<()> {
        let (out, file) = (&mut self.out, &*entry.file);
        let misfit =
            || Error::Invalid(format!("the partition of {} does not fit partition spec {}", file.path, file.spec_id));
        if file.partition.0.len() != self.partition.len() {
            return Err(misfit());
        }
        let inherits = entry.status == Status::Added;
        out.long(entry.status as i64);
        out.optional(Some(entry.snapshot_id), Encoder::long);
        out.optional((!inherits).then_some(entry.sequence_number), Encoder::long);
        out.optional(entry.file_sequence_number.filter(|_| !inherits), Encoder::long);
        out.long(file.content as i64);
        out.bytes(&file.path);
        out.bytes(&file.format);
        for ((field, value), seen) in self.partition.iter().zip(&file.partition.0).zip(&mut self.partitions) {
            // The source column may have been promoted since the file was written.
            let value = literal::canonical(&field.kind, value).ok_or_else(misfit)?;
            out.partition_value(&field.kind, &value);
            seen.push(value);
        }
        out.long(file.record_count as i64);
        out.long(file.size_bytes as i64);
        let metrics = &file.metrics;
        for counts in
            [&metrics.column_sizes, &metrics.value_counts, &metrics.null_value_counts, &metrics.nan_value_counts]
        {
            out.optional_list(counts, |out, (id, count)| {
                out.long(i64::from(*id));
                out.long(*count);
            });
        }
        for bounds in [&metrics.lower_bounds, &metrics.upper_bounds] {
            out.optional_list(bounds, |out, (id, bound)| {
                out.long(i64::from(*id));
                out.bytes(bound);
            });
        }
        out.optional(file.key_metadata.as_ref(), Encoder::bytes);
        out.optional_list(&file.split_offsets, |out, offset| out.long(*offset));
        out.optional_list(&file.equality_ids, |out, id| out.long(i64::from(*id)));
        out.optional(file.sort_order_id.map(i64::from), Encoder::long);
        out.optional(file.referenced_data_file.as_ref(), Encoder::bytes);
        if self.metadata.is_version_3() {
            out.optional(file.first_row_id, Encoder::long);
            out.optional(file.blob.as_ref().map(|blob| blob.start as i64), Encoder::long);
            out.optional(file.blob.as_ref().map(|blob| (blob.end - blob.start) as i64), Encoder::long);
        }
        self.entries.push(entry);
        Ok(())
    }

    /// Ends the manifest, which `snapshot` adds at `path`, and begins the next.
    pub(crate) fn finish(&mut self, path: String, snapshot: &Snapshot) -> Result<(Manifest, Vec<Entry>, Bytes)> {
        let (entries, spec) = (std::mem::take(&mut self.entries), self.metadata.spec(self.spec_id)?);
        // Readers bind the partition spec to the manifest's schema, so choose a schema that has all the spec's source
        // columns.
        let binds = |schema: &&Schema| spec.fields.iter().all(|field| schema.field(field.source_id).is_some());
        let table_schema = self.metadata.schemas_by_recency().find(binds).map_or_else(|| self.metadata.schema(), Ok)?;
        let header = [
            ("schema", json!(table_schema).to_string()),
            ("schema-id", table_schema.schema_id.to_string()),
            ("partition-spec", json!(spec.fields).to_string()),
            ("partition-spec-id", self.spec_id.to_string()),
            ("format-version", self.metadata.format_version.to_string()),
            ("content", if self.has_deletes { "deletes" } else { "data" }.to_owned()),
        ];
        let header: Vec<_> = header.iter().map(|(key, value)| (*key, value.as_str())).collect();
        let content = std::mem::take(&mut self.out).into_file(&self.schema, &header, entries.len())?;
        let oldest = entries.iter().filter(|entry| entry.is_live()).map(|entry| entry.sequence_number).min();
        let summaries =
            self.partition.iter().zip(&mut self.partitions).map(|(field, seen)| summary(field, &std::mem::take(seen)));
        let summaries: Vec<_> = summaries.collect();
        // Omit the partition summaries for UUIDs. Readers disagree about their order, and a summary without bounds
        // would mean that all values are null.
        let is_ordered = self.partition.iter().all(|field| field.kind != Type::Uuid);
        let manifest = Manifest {
            path,
            length: content.len() as u64,
            spec_id: self.spec_id,
            has_deletes: self.has_deletes,
            sequence_number: snapshot.sequence_number,
            min_sequence_number: oldest.unwrap_or(snapshot.sequence_number),
            added_snapshot_id: snapshot.snapshot_id,
            counts: Some(count(&entries)),
            partitions: is_ordered.then_some(summaries),
            key_metadata: None,
            first_row_id: None,
        };
        Ok((manifest, entries, content))
    }
}

fn summary(field: &Field, values: &[Value]) -> PartitionSummary {
    let ordered = || values.iter().filter(|value| !value.is_null() && !literal::is_nan(value));
    let order = |left: &&Value, right: &&Value| literal::compare(&field.kind, left, right);
    PartitionSummary {
        contains_null: values.iter().any(Value::is_null),
        contains_nan: Some(values.iter().any(literal::is_nan)),
        lower_bound: ordered().min_by(order).map(literal::to_bytes),
        upper_bound: ordered().max_by(order).map(literal::to_bytes),
    }
}

/// The entries of `manifest`, with partition values of the types in `partition`.
pub(super) fn decode_entries(manifest: &Manifest, partition: &[Field], content: Bytes) -> Result<Vec<Entry>> {
    avro::read_file(&manifest.path, content, |record| {
        let status = [Status::Existing, Status::Added, Status::Deleted]
            .into_iter()
            .find(|it| record.long(0) == Some(*it as i64));
        let status = record.need("status", status)?;
        // In format version 1, manifests have sequence number 0 and their entries have no sequence number.
        let inherited = (status == Status::Added || manifest.sequence_number == 0).then_some(manifest.sequence_number);
        let sequence_number = record.long(3).or(inherited).or((status == Status::Deleted).then_some(0));
        Ok(Entry {
            status,
            snapshot_id: record.long(1).unwrap_or(manifest.added_snapshot_id),
            sequence_number: record.need("sequence_number", sequence_number)?,
            file_sequence_number: record.long(4).or(inherited),
            file: Arc::new(decode_file(record.need("data_file", record.record(2))?, manifest.spec_id, partition)?),
        })
    })
}

fn decode_file(file: Record<'_>, spec_id: i32, partition: &[Field]) -> Result<DataFile> {
    let contents = [Content::Data, Content::PositionDeletes, Content::EqualityDeletes];
    let content = contents.into_iter().find(|it| file.long(134).unwrap_or(0) == *it as i64);
    let value = |field: &Field| literal::canonical(&field.kind, file.record(102)?.value(field.id)?);
    let counts = |id, key| file.records(id).filter_map(|it| Some((it.long(key)? as i32, it.long(key + 1)?))).collect();
    let bounds = |id, key| file.records(id).filter_map(|it| Some((it.long(key)? as i32, it.bytes(key + 1)?))).collect();
    Ok(DataFile {
        content: file.need("content", content)?,
        path: file.need("file_path", file.string(100))?,
        format: file.need("file_format", file.string(101))?,
        spec_id,
        partition: Partition(file.need("partition", partition.iter().map(value).collect())?),
        record_count: file.need("record_count", file.count(103))?,
        size_bytes: file.need("file_size_in_bytes", file.count(104))?,
        metrics: Metrics {
            column_sizes: counts(108, 117),
            value_counts: counts(109, 119),
            null_value_counts: counts(110, 121),
            nan_value_counts: counts(137, 138),
            lower_bounds: bounds(125, 126),
            upper_bounds: bounds(128, 129),
        },
        key_metadata: file.bytes(131),
        split_offsets: file.items(132).iter().filter_map(avro::integer).collect(),
        equality_ids: file.items(135).iter().filter_map(avro::integer).map(|id| id as i32).collect(),
        sort_order_id: file.long(140).map(|id| id as i32),
        referenced_data_file: file.string(143),
        first_row_id: file.long(142),
        blob: file.count(144).zip(file.count(145)).map(|(start, length)| start..start + length),
    })
}
