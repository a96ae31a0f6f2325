//! Packed polls and blocks cross the boundary unchanged, and no input breaks their readers (invariant 9).

use super::arbitrary::{sink_records, source_batch};
use levada_connector_api::{
    Config, ErrorKind, Result, Schema, SchemaType, SinkRecord, SourceBatch, SourceTask, SourceTaskContext, Value,
    abi::{
        batch::{SourceReader, SourceWriter, read_sink_block, read_source, write_sink, write_sink_records},
        serve,
    },
    extension::calls::BatchLayout,
    packed::{PackedBatch, Part, PolledRecord, RecordTemplate, Row},
    testkit::record,
};
use proptest::{collection::vec, prelude::*, sample::Index};
use std::{borrow::Cow, sync::Arc, time::Duration};

fn writer() -> SourceWriter {
    let mut writer = SourceWriter::default();
    writer.set_max_version(SourceReader::MAX_VERSION);
    writer
}

fn template(value: Part) -> Arc<RecordTemplate> {
    Arc::new(RecordTemplate::new("t", value))
}

fn constant(bytes: usize) -> Arc<RecordTemplate> {
    template(Part::Constant(Value::Bytes(vec![0; bytes].into())))
}

fn fields(count: usize) -> Arc<Schema> {
    let text = Arc::new(Schema::new(SchemaType::String));
    Arc::new(Schema::structure((0..count).map(|index| (format!("f{index}"), Arc::clone(&text)))))
}

fn packed(template: &Arc<RecordTemplate>, cell: Value) -> PolledRecord {
    let mut row = Row::default();
    row.push(cell);
    PolledRecord::packed(template, row)
}

/// A batch with one row of each template.
fn rows(templates: &[&Arc<RecordTemplate>]) -> PackedBatch {
    let records = templates.iter().map(|template| packed(template, Value::string("é"))).collect();
    PackedBatch { records, checkpoints: Vec::new() }
}

/// The template of each record, as it arrives at the reader.
fn cross(writer: &mut SourceWriter, reader: &mut SourceReader, batch: PackedBatch) -> Vec<Option<Arc<RecordTemplate>>> {
    let batch = reader.read(writer.write(batch).unwrap().into()).unwrap();
    let template = |record| match record {
        PolledRecord::Packed(template, _) => Some(template),
        PolledRecord::Plain(_) => None,
    };
    batch.records.into_iter().map(template).collect()
}

fn error_of(reader: &mut SourceReader, bytes: Vec<u8>) -> String {
    reader.read(bytes.into()).map(drop).unwrap_err().message
}

/// Each record in both forms.
fn mixed(batch: &SourceBatch) -> PackedBatch {
    let mut records = Vec::new();
    for record in &batch.records {
        let template = RecordTemplate::new(Arc::clone(&record.topic), Part::cells(&fields(2), 0))
            .with_key(Part::Constant(record.key.clone()))
            .with_headers(record.headers.clone());
        records.extend([packed(&Arc::new(template), record.value.clone()), record.clone().into()]);
    }
    PackedBatch { records, checkpoints: batch.checkpoints.clone() }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn polls_round_trip_in_both_layouts(batches in vec(source_batch(), 1..3)) {
        for mut writer in [SourceWriter::default(), writer()] {
            let mut reader = SourceReader::default();
            for batch in &batches {
                let read = reader.read(writer.write(mixed(batch)).unwrap().into()).unwrap();
                prop_assert_eq!(format!("{:?}", read.unpack()), format!("{:?}", mixed(batch).unpack()));
            }
        }
    }

    #[test]
    fn damaged_polls_never_panic(batch in source_batch(), damage in vec(any::<(Index, u8)>(), 1..4)) {
        let mut bytes = writer().write(mixed(&batch)).unwrap();
        prop_assume!(!bytes.is_empty());
        for (at, byte) in damage {
            *at.get_mut(&mut bytes) = byte;
        }

        drop(SourceReader::default().read(bytes.into()).map(PackedBatch::unpack));
    }

    #[test]
    fn a_block_has_the_records_and_the_bytes_of_its_trees(given in sink_records()) {
        let schema = fields(2);
        let as_row = |record: &SinkRecord| SinkRecord {
            key_schema: None,
            key: Value::Null,
            value_schema: Some(Arc::clone(&schema)),
            value: Value::structure(Arc::clone(&schema), vec![record.key.clone(), record.value.clone()]),
            ..record.clone()
        };
        let records: Vec<_> = given.iter().flat_map(|record| [as_row(record), record.clone()]).collect();
        let bytes = write_sink(&records).unwrap();

        let block = read_sink_block(bytes.clone().into()).unwrap();

        prop_assert_eq!(format!("{:?}", block.unpack()), format!("{records:?}"));
        prop_assert_eq!(write_sink_records(&block.to_refs()).unwrap(), bytes);
    }
}

#[test]
fn a_struct_arrives_at_a_sink_as_cells() {
    let value = Value::structure(fields(1), vec![Value::string("a")]);
    let bytes = write_sink(&[SinkRecord { value_schema: Some(fields(1)), ..record("t", 0, 0, value) }]).unwrap();

    assert!(matches!(read_sink_block(bytes.into()).unwrap().unpack(), Cow::Owned(_)));
}

struct OneRow;

impl SourceTask for OneRow {
    fn start(&mut self, _: Arc<dyn SourceTaskContext>, _: Config) -> Result<()> {
        Ok(())
    }

    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        self.poll_packed(max_wait).map(PackedBatch::unpack)
    }

    fn poll_packed(&mut self, _: Duration) -> Result<PackedBatch> {
        Ok(rows(&[&template(Part::Cell(0))]))
    }
}

/// Pins layout 2 byte by byte, because batches from existing libraries must stay readable.
#[test]
fn a_task_keeps_layout_1_until_its_host_offers_layout_2() {
    let mut writer = SourceWriter::default();
    let before = OneRow.poll_encoded(Duration::ZERO, &mut writer).unwrap();
    assert_eq!(read_source(before).unwrap().records[0].value, Value::string("é"));

    BatchLayout::offer(|name, request| serve::encoded_source_task(&mut OneRow, &mut writer, name, request));

    let expected: [&[u8]; 6] = [
        b"LVB1\x01\x02\0\0",
        b"\0\0\0\0\x01\0\0\0\0\0\0\0\x1C\0\0\0",
        b"\0\0\0\0\x01\0\0\0t\xFF\xFF\xFF\xFF\0\0\xFF\xFF\xFF\xFF\x01\0\0\0\0\0\0\0\0",
        &[0; 8],
        b"\x01\0\0\0\x0F\0\0\0\0\0\0\0\x01\0\0\0\x08\x02\0\0\0\xC3\xA9",
        &[0; 8],
    ];
    assert_eq!(OneRow.poll_encoded(Duration::ZERO, &mut writer).unwrap(), expected.concat());
}

#[test]
fn a_template_keeps_its_address_until_its_source_drops_it() {
    let (mut writer, mut reader) = (writer(), SourceReader::default());
    let own = constant(1);

    let [first, second] = [(); 2].map(|()| cross(&mut writer, &mut reader, rows(&[&own])).remove(0).unwrap());
    assert!(Arc::ptr_eq(&first, &second));

    drop((own, second));
    cross(&mut writer, &mut reader, rows(&[&constant(2)]));
    assert_eq!(Arc::strong_count(&first), 1);
}

#[test]
fn a_poll_that_cannot_be_written_does_not_break_the_next() {
    let (mut writer, mut reader) = (writer(), SourceReader::default());
    let [known, new] = [1, 2].map(constant);
    cross(&mut writer, &mut reader, rows(&[&known]));

    let invalid = template(Part::Struct(fields(1), Vec::new()));
    assert_eq!(writer.write(rows(&[&new, &invalid])).unwrap_err().kind, ErrorKind::Data);

    let arrived = cross(&mut writer, &mut reader, rows(&[&new, &known]));
    assert_eq!(arrived[0].as_ref().unwrap().value, new.value);
    assert_eq!(arrived[1].as_ref().unwrap().value, known.value);
}

#[test]
fn the_writer_unpacks_what_exceeds_the_limits() {
    let (mut writer, mut reader) = (writer(), SourceReader::default());
    let [one, other] = [1 << 20; 2].map(constant);

    assert!(matches!(cross(&mut writer, &mut reader, rows(&[&one, &other]))[..], [Some(_), None]));
    assert!(matches!(cross(&mut writer, &mut reader, rows(&[&other; 256]))[..], [.., Some(_), None]));
}

#[test]
fn rejects_invalid_text_and_unknown_or_repeated_templates() {
    let own = template(Part::Cell(0));
    let mut writer = writer();
    let [first, second] = [(); 2].map(|()| writer.write(rows(&[&own])).unwrap());
    let invalid = first.iter().map(|byte| if *byte == 0xA9 { b'x' } else { *byte }).collect();

    let mut reader = SourceReader::default();
    assert!(error_of(&mut reader, second).contains("no template with that id"));
    assert!(error_of(&mut reader, invalid).contains("not valid UTF-8"));
    assert!(error_of(&mut reader, first).contains("is in use"));
}

#[test]
fn rejects_what_exceeds_the_limits() {
    let mut reader = SourceReader::default();
    cross(&mut writer(), &mut reader, rows(&[&constant(1 << 20)]));

    // This writer believes that the reader's template is small.
    let small = constant(1);
    let mut liar = writer();
    liar.write(rows(&[&small])).unwrap();

    assert!(error_of(&mut reader, liar.write(rows(&[&small; 256])).unwrap()).contains("once they are unpacked"));
    assert!(
        error_of(&mut reader, liar.write(rows(&[&constant(1 << 20)])).unwrap()).contains("templates are too large")
    );
}
