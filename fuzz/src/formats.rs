//! Targets for data formats: Avro, JSON and CSV.

use crate::{Target, seeds_of};
use bytes::Bytes;
use levada_connector_api::{
    Projection,
    block::{Cells, Trees},
    testkit,
};
use levada_converters::{Converter, JsonConverter};
use levada_formats::{
    Compression, Datum, FileEncoder, Format, ReadFormat,
    avro::{AvroDecoder, AvroMapping, AvroOptions, AvroSchema},
    csv_read::{CsvReadOptions, CsvReader},
    picker::Picker,
};
use std::{io::Cursor, sync::LazyLock};

pub(crate) const AVRO_DATA: Target = Target { name: "avro-data", seeds: avro_values, run: avro_data };
pub(crate) const AVRO_BLOCKS: Target = Target { name: "avro-blocks", seeds: avro_batches, run: avro_blocks };
pub(crate) const AVRO_SCHEMA: Target = Target { name: "avro-schema", seeds: avro_schemas, run: avro_schema };
pub(crate) const JSON: Target = Target { name: "json", seeds: json_messages, run: json };
pub(crate) const CSV: Target = Target { name: "csv", seeds: csv_files, run: csv };

const AVRO_SCHEMAS: [&str; 4] = [
    r#"{"type":"record","name":"a.R","fields":[{"name":"i","type":"int","default":1},{"name":"s","type":["null","string"],"default":null},
       {"name":"e","type":{"type":"enum","name":"E","symbols":["A","B"]},"default":"A"},{"name":"f","type":{"type":"fixed","name":"F","size":2}},
       {"name":"u","type":["boolean","double","bytes","E"],"aliases":["v"]}]}"#,
    r#"{"type":"map","values":{"type":"array","items":["null","float",{"type":"array","items":"long"}]}}"#,
    r#"{"type":"record","name":"L","fields":[{"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
       {"name":"t","type":{"type":"long","logicalType":"timestamp-micros"}},{"name":"day","type":{"type":"int","logicalType":"date"}},
       {"name":"b","type":{"type":"int","connect.type":"int8","connect.default":3}}]}"#,
    r#"{"type":"record","name":"Tree","fields":[{"name":"next","type":["null","Tree"]},{"name":"all","type":{"type":"array","items":"Tree"}}]}"#,
];

/// The first byte selects one of the schemas, or else a container file.
fn avro_values() -> Vec<Vec<u8>> {
    let (schema, value) = typed_value();
    let mut file = vec![u8::MAX];
    let mut encoder = FileEncoder::new(&Format::Avro(AvroOptions::default()), Compression::None, None).unwrap();
    encoder.write(schema.as_ref(), &value, &mut file).unwrap();
    encoder.finish(&mut file).unwrap();
    seeds_of(&[
        &b"\0\x02\x02\x02a\x02xy\0\x01"[..],
        b"\x01\x02\x02k\x04\0\x04\x02\x06\0\0\0",
        b"\x02\x02\x07\x02\x02\x02",
        b"\x03\x02\0\0\0",
        &file,
    ])
}

fn avro_data(input: &[u8]) {
    static SCHEMAS: LazyLock<[AvroSchema; 4]> =
        LazyLock::new(|| AVRO_SCHEMAS.map(|text| AvroSchema::parse(text, &[], AvroMapping::default()).unwrap()));
    let Some((selector, data)) = input.split_first() else { return };
    match SCHEMAS.get(usize::from(*selector)) {
        Some(schema) => drop(schema.read(Bytes::copy_from_slice(data))),
        None => read_file(&ReadFormat::Avro, data),
    }
}

/// Reads only the first records, because a small valid file may hold a great many.
fn read_file(format: &ReadFormat, file: &[u8]) {
    if let Ok(mut reader) = format.reader(Box::new(Cursor::new(file.to_vec())), Some(Compression::None)) {
        (0..1000).map_while(|_| reader.next().ok()?).for_each(drop);
    }
}

/// A zero byte separates the schema from a value.
fn avro_schemas() -> Vec<Vec<u8>> {
    AVRO_SCHEMAS.map(|schema| [schema.as_bytes(), b"\0\x02\0\0\0"].concat()).into()
}

fn avro_schema(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == 0);
    let Ok(text) = str::from_utf8(parts.next().unwrap_or_default()) else { return };
    if let Ok(schema) = AvroSchema::parse(text, &[], AvroMapping::default()) {
        let _ = schema.read(Bytes::copy_from_slice(parts.next().unwrap_or_default()));
    }
}

const AVRO_EVENT: &str = r#"{"type":"record","name":"t.Envelope","fields":[{"name":"before","type":["null",{"type":"record","name":"Row",
    "fields":[{"name":"id","type":"long"},{"name":"on","type":["boolean","null"]},{"name":"tags","type":{"type":"array","items":"string"}}]}]},
    {"name":"after","type":["null","Row"]},{"name":"source","type":{"type":"record","name":"Source","fields":[{"name":"db","type":"string"},
    {"name":"lsn","type":["null","int"]}]}},{"name":"op","type":"string"}]}"#;

/// A zero byte ends the schema. Each value that follows begins with its length, in one byte.
fn avro_batches() -> Vec<Vec<u8>> {
    let event = b"\x0d\0\x02\x02\0\x01\0\x02d\x02\x02\x04cc";
    let mut seeds = vec![[AVRO_EVENT.as_bytes(), b"\0", event, event].concat()];
    seeds.extend(AVRO_SCHEMAS.map(|schema| [schema.as_bytes(), b"\0\x04\x02\0\0\0"].concat()));
    seeds
}

/// The compiled decoder must give the general reader's value or nothing, as cells and as a tree. It must also skip no invalid value.
fn avro_blocks(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == 0);
    let Ok(text) = str::from_utf8(parts.next().unwrap_or_default()) else { return };
    let Ok(schema) = AvroSchema::parse(text, &[], AvroMapping::default()) else { return };
    let decoder = AvroDecoder::new(&schema);

    let all = Projection::ALL;
    let mut tree_picker = Picker::values(&all);
    let mut cell_picker = tree_picker.for_cells();
    let mut cells = Cells::default();

    // These skip a whole key, the fields of a key, and some fields of a change event.
    let after_only = Projection::ALL.with_event_fields(["after", "op"]);
    let mut skippers = [
        Picker::keys(&Projection::ALL.without_key()),
        Picker::keys(&Projection::ALL.without_key_fields()),
        Picker::values(&after_only),
    ];

    // A few bytes may hold thousands of nulls, so only the first values are read.
    let mut rest = parts.next().unwrap_or_default();
    for _ in 0..8 {
        let Some(length) = rest.split_off_first() else { return };
        let Some(bytes) = rest.split_off(..usize::from(*length)).map(Bytes::copy_from_slice) else { return };
        let expected = schema.read(bytes.clone()).ok();

        let tree = decoder.decode(&bytes, 0, &mut tree_picker, &mut Trees);
        let unpacked = decoder.decode(&bytes, 0, &mut cell_picker, &mut cells).map(|cell| cells.unpack(cell));
        for found in [tree, unpacked].iter().filter(|found| found.is_some()) {
            // NaN does not equal itself.
            assert!(*found == expected || format!("{found:?}") == format!("{expected:?}"));
        }
        for skipper in &mut skippers {
            assert!(decoder.decode(&bytes, 0, skipper, &mut Trees).is_none() || expected.is_some());
        }
    }
}

const ENVELOPE: &str = r#"{"schema":{"type":"struct","name":"s","fields":[{"field":"i","type":"int16","default":2},
    {"field":"d","type":"bytes","name":"org.apache.kafka.connect.data.Decimal","version":1,"parameters":{"scale":"2"}},
    {"field":"t","type":"int64","name":"org.apache.kafka.connect.data.Timestamp","version":1,"optional":true},
    {"field":"a","type":"array","items":{"type":"double"}},{"field":"m","type":"map","keys":{"type":"string"},"values":{"type":"boolean"}}]},
    "payload":{"i":1,"d":12.50,"t":1700000000000,"a":[1e3],"m":{"k":true}}}"#;

fn json_converter(with_schemas: &str) -> JsonConverter {
    JsonConverter::from_config(&testkit::config([("schemas.enable", with_schemas)])).unwrap()
}

/// A struct with many types, for the seeds of other formats.
fn typed_value() -> Datum {
    let typed = json_converter("true").to_connect("t", Some(Bytes::from_static(ENVELOPE.as_bytes()))).unwrap();
    (typed.schema, typed.value)
}

fn json_messages() -> Vec<Vec<u8>> {
    seeds_of(&[ENVELOPE, r#"{"a":[1,-2.5e-3,null,true,{}],"b":"\u00e9\ud83d\ude00\n\"","c":1234567890123456789}"#])
}

fn json(input: &[u8]) {
    static CONVERTERS: LazyLock<[JsonConverter; 2]> = LazyLock::new(|| ["true", "false"].map(json_converter));
    let [_, plain] = CONVERTERS.each_ref().map(|converter| {
        let parsed = converter.to_connect("t", Some(Bytes::copy_from_slice(input)))?;
        let _ = converter.from_connect("t", parsed.schema.as_ref(), &parsed.value, &mut Vec::new());
        Ok::<_, levada_converters::ConvertError>(())
    });
    if let Err(error) = plain
        && serde_json::from_slice::<serde_json::Value>(input).is_ok()
    {
        assert!(error.to_string().contains("out of range"), "valid JSON is rejected: {error}");
    }
    read_file(&ReadFormat::Json, input);
}

/// The bits of the first byte select the options.
fn csv_files() -> Vec<Vec<u8>> {
    seeds_of(&[
        &b"\x01id,name\r\n1,\"a \"\"b\"\"\nc\"\r\n2,\n"[..],
        b"\x01\xef\xbb\xbfA title\n\nid;price\n1;1,5\n",
        b"\x07a,b\n\"x\\\"y\", z\n",
        b"\x01\xff\xfea\0\t\0b\0\n\x001\0\t\x002\0",
    ])
}

fn csv(input: &[u8]) {
    let Some((flags, file)) = input.split_first() else { return };
    let flag = |bit: u8| flags & (1 << bit) != 0;
    let mut options = CsvReadOptions { header: flag(0), separator_given: flag(1), ..CsvReadOptions::default() };
    options.dialect.escape = flag(2).then_some(b'\\');
    options.dialect.strict_quotes = flag(3);
    options.dialect.ignore_leading_blanks = flag(4);
    options.skip_lines = flag(5).then_some(1);
    if let Ok(mut reader) = CsvReader::new(Box::new(Cursor::new(file.to_vec())), &options) {
        while let Ok(Some(_)) = reader.next_row() {}
    }
}
