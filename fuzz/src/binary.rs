//! Targets for binary protocols and layouts.

use crate::{Target, seeds_of};
use bytes::Bytes;
use levada_kafka_wire::{
    frame::{RequestFrame, decode_response, encode_request},
    records::{Batch, Compression, RecordBatchBuilder, RecordScan, RecordStream, walk_batch},
    versions::SUPPORTED,
};
use levada_tls::KeyStore;

pub(crate) const KAFKA_FRAME: Target = Target { name: "kafka-frame", seeds: frames, run: frame };
pub(crate) const RECORD_BATCH: Target = Target { name: "record-batch", seeds: record_batches, run: record_batch };
pub(crate) const JKS: Target = Target { name: "jks", seeds: key_stores, run: key_store };
pub(crate) const PGOUTPUT: Target =
    Target { name: "pgoutput", seeds: pgoutput_messages, run: levada_connector_postgres::fuzz_pgoutput };
pub(crate) const BINLOG: Target = Target { name: "binlog", seeds: binlogs, run: binlog };

/// A header for the first and the last version of each API, before bytes that read as short arrays and strings.
fn frames() -> Vec<Vec<u8>> {
    let mut frames = Vec::new();
    for api in SUPPORTED {
        for version in [api.advertised.min, api.advertised.max] {
            let header = [&api.api_key.code().to_be_bytes()[..], &version.to_be_bytes(), b"\0\0\0\x07\0\x01c"].concat();
            let filler = if api.api_key.is_flexible(version) { [&[0][..], &[1; 48]].concat() } else { vec![0; 48] };
            frames.push([header, filler].concat());
        }
    }
    frames
}

fn frame(input: &[u8]) {
    let Ok(frame) = RequestFrame::decode(Bytes::copy_from_slice(input)) else { return };
    let _ = decode_response(frame.api_key, frame.api_version, frame.body.clone());
    let Ok(request) = frame.request() else { return };
    let Ok(encoded) = encode_request(&request, frame.api_version, frame.correlation_id, None) else { return };
    let without_size = encoded.into_bytes().unwrap().slice(4..);
    let again = RequestFrame::decode(without_size).unwrap().request().unwrap();
    // Compared as text, because NaN is not equal to itself.
    assert_eq!(format!("{again:?}"), format!("{request:?}"));
}

fn record_batches() -> Vec<Vec<u8>> {
    let batch = |codec| {
        let mut builder = RecordBatchBuilder::new(Vec::new());
        builder.set_producer(7, 1, 100);
        builder.append(1000, Some(&b"key"[..]), Some(&b"value"[..]), [(&b"header"[..], Some(&b"x"[..]))]).unwrap();
        builder.append(1001, None, None, []).unwrap();
        builder.finish_with(codec, None, &mut Vec::new()).unwrap()
    };
    Compression::ALL.map(batch).into()
}

/// The checksum is not required to match, since a client can compute it for any content.
fn record_batch(input: &[u8]) {
    const LIMIT: usize = 1 << 20;
    let Ok(batch) = Batch::split_from(&mut Bytes::copy_from_slice(input)) else { return };
    let _ = (batch.verify_crc(), batch.walk_memory(LIMIT));
    let _ = RecordScan::new(&batch, LIMIT).map(|scan| scan.map_while(Result::ok).count());
    let _ = RecordStream::new(&batch, LIMIT).map(|stream| stream.map_while(Result::ok).count());
    let records = batch.records(LIMIT).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    if walk_batch(&batch, LIMIT).is_ok() {
        records.expect("an accepted batch can be read");
    }
}

const JKS_MAGIC: &[u8] = b"\xfe\xed\xfe\xed";

/// Without the magic number, which the target adds so that no input goes to the parsers of other formats.
fn key_stores() -> Vec<Vec<u8>> {
    let certificate =
        [&b"\0\0\0\x02\0\0\0\x01\0\0\0\x02\0\x01a"[..], &[0; 8], b"\0\x05X.509\0\0\0\x02\x30\0", &[0; 20]];
    vec![include_bytes!("../../lib/tls/tests/data/client.jks")[JKS_MAGIC.len()..].to_vec(), certificate.concat()]
}

/// Without the store's password, its digest is not checked.
fn key_store(input: &[u8]) {
    let _ = KeyStore::parse(&[JKS_MAGIC, input].concat(), "", "changeit");
}

fn pgoutput_messages() -> Vec<Vec<u8>> {
    let mut messages = seeds_of(&[
        &b"R\0\0\0\x07public\0t\0d\0\x01\x01id\0\0\0\0\x17\xff\xff\xff\xff"[..],
        b"U\0\0\0\x07K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x012u",
        b"D\0\0\0\x07O\0\x01t\0\0\0\x011",
        b"T\0\0\0\x01\0\0\0\0\x07",
        b"M\x01\0\0\0\0\0\0\0\x01prefix\0\0\0\0\x01x",
        b"Y\0\0\0\x09public\0mood\0",
        b"S\0\0\0\x05\x01",
    ]);
    messages.extend([(b'B', 20), (b'C', 25)].map(|(tag, length)| [vec![tag], vec![0; length]].concat()));
    let cells = [
        "-12.50",
        "2024-02-29 10:34:56.123456+02",
        "0044-03-15 BC",
        "10:34:56.5",
        "1 year 2 mons 3 days 04:05:06.7",
        "{1,NULL,\"a,b\"}",
        "\\x00ff",
        "\"k\"=>\"v\"",
        "(1,2)",
        "1010",
    ];
    let insert =
        |cell: &str| [&b"I\0\0\0\x07N\0\x01t"[..], &(cell.len() as u32).to_be_bytes(), cell.as_bytes()].concat();
    messages.extend(cells.map(insert));
    messages
}

/// Files that real servers wrote. The first byte selects the server.
fn binlogs() -> Vec<Vec<u8>> {
    let mysql = include_bytes!("../../connectors/mysql/src/binlog/tests/mysql.binlog");
    let mariadb = include_bytes!("../../connectors/mysql/src/binlog/tests/mariadb.binlog");
    vec![[&[0], &mysql[1..]].concat(), [&[1], &mariadb[1..]].concat()]
}

fn binlog(input: &[u8]) {
    levada_connector_mysql::fuzz_binlog(input);
}
