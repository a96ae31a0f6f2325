//! Events that a test cannot get from a server: damaged, unknown, fragmented, or far into a file.

use crate::{
    binlog::{BinlogError, Body, Decoder, Event},
    datatype::Column,
    flavor::Flavor,
};

pub(super) fn event(code: u8, flags: u16, end_position: u32, body: &[u8]) -> Vec<u8> {
    let size = (19 + body.len() as u32).to_le_bytes();
    [&[0; 4][..], &[code], &[1, 0, 0, 0], &size, &end_position.to_le_bytes(), &flags.to_le_bytes(), body].concat()
}

pub(super) fn decode(decoder: &mut Decoder, raw: &[u8]) -> Result<Vec<Event>, BinlogError> {
    decoder.push(raw.to_vec().into());
    std::iter::from_fn(|| decoder.next().transpose()).collect()
}

fn bodies(raw: &[u8]) -> Result<Vec<Body>, BinlogError> {
    Ok(decode(&mut Decoder::new(Flavor::MySql, false, 1000), raw)?.into_iter().map(|event| event.body).collect())
}

#[test]
fn an_unknown_event_is_an_error_unless_it_is_marked_ignorable() {
    for code in [0, 20, 43, 173] {
        assert_eq!(bodies(&event(code, 0, 0, &[])), Err(BinlogError::UnknownEvent { code }));
        assert_eq!(bodies(&event(code, 0x80, 0, &[])), Ok(vec![Body::Ignored]));
    }
}

#[test]
fn a_compressed_transaction_is_returned_whole_or_is_an_error() {
    let payload = |algorithm: u8, claimed: usize, events: &[u8]| {
        let header = [&[2, 1, algorithm, 3, 9, 254][..], &(claimed as u64).to_le_bytes(), &[0]].concat();
        bodies(&event(40, 0, 0, &[header, zstd::encode_all(events, 1).unwrap()].concat()))
    };
    // The transaction exceeds the limit, but none of its events does.
    let commits = event(16, 0, 0, &[0; 8]).repeat(100);
    assert_eq!(payload(0, commits.len(), &commits), Ok(vec![Body::Commit; 100]));
    for claimed in [0, commits.len() - 27, commits.len() - 1, commits.len() + 27] {
        assert!(payload(0, claimed, &commits).is_err(), "{claimed}");
    }
    assert_eq!(payload(1, commits.len(), &commits), Err(BinlogError::UnknownCompression { code: 1 }));
    assert_eq!(payload(0, 1019, &event(16, 0, 0, &[0; 1000])), Err(BinlogError::TooLarge { size: 1019, limit: 1000 }));
    assert!(payload(0, 20, &event(40, 0, 0, &[0])).is_err());
}

#[test]
fn fragments_are_joined_and_none_may_be_missing() {
    let whole = event(23, 0, 0, &[7, 0, 0, 0, 0, 0, 1, 0, 1, 1, 0, 42]);
    let fragment = |number: u8, part: &[u8]| {
        let size = if number == 1 { &[1, 31, 0, 0, 0, 0, 0, 0, 0][..] } else { &[0] };
        event(172, 0, 0, &[&[3, 0, 0, 0, number, 0, 0, 0], size, part].concat())
    };
    let [first, second, third] = [fragment(1, &whole[..10]), fragment(2, &whole[10..25]), fragment(3, &whole[25..])];
    let run = |events: &[&Vec<u8>]| {
        let mut decoder = Decoder::new(Flavor::MariaDb, false, 1000);
        let decoded: Result<Vec<_>, _> = events.iter().map(|raw| decode(&mut decoder, raw)).collect();
        decoded.map(|events| events.concat().into_iter().map(|event| event.body).collect::<Vec<_>>())
    };
    assert_eq!(run(&[&first, &second, &third]), bodies(&whole));
    assert!(run(&[&first, &third]).is_err() && run(&[&second]).is_err());
    assert!(run(&[&first, &event(16, 0, 0, &[0; 8])]).is_err());
}

#[test]
fn positions_continue_beyond_32_bits_and_through_events_without_one() {
    let mut decoder = Decoder::new(Flavor::MariaDb, false, 1000);
    let start = u64::from(u32::MAX) - 30;
    decode(&mut decoder, &event(4, 0x20, 0, &[&start.to_le_bytes()[..], b"log.1"].concat())).unwrap();
    for (index, logged) in [start + 27, start + 54, 0, start + 108].into_iter().enumerate() {
        let commit = &decode(&mut decoder, &event(16, 0, logged as u32, &[0; 8])).unwrap()[0];
        let position = start + 27 * index as u64;
        assert_eq!((commit.position, commit.end_position), (position, position + 27));
    }
    decode(&mut decoder, &event(27, 0, 5, b"log.0")).unwrap();
    assert_eq!((decoder.file().as_str(), decoder.position()), ("log.1", start + 108));
}

#[test]
fn a_start_beyond_32_bits_is_reached_by_skipping_and_must_be_that_of_an_event() {
    let first = u64::from(u32::MAX) - 30;
    let rotate = |position: u64| event(4, 0x20, 0, &[&position.to_le_bytes()[..], b"log.1"].concat());
    let commits = (1..=4).map(|count| event(16, 0, (first + 27 * count) as u32, &[0; 8]));
    let stream: Vec<_> = [rotate(first)].into_iter().chain(commits).chain([rotate(4)]).collect();
    let ends = |start: u64| {
        let (mut decoder, mut ends) = (Decoder::new(Flavor::MySql, false, 1000).skipping_to(Some(start)), Vec::new());
        for raw in &stream {
            ends.extend(decode(&mut decoder, raw)?.iter().map(|_| decoder.position()));
        }
        Ok(ends)
    };
    assert_eq!(ends(first + 54), Ok(vec![first + 54, first + 81, first + 108, 4]));
    assert_eq!(ends(first + 108), Ok(vec![first + 108, 4]));
    assert_eq!([ends(first + 55), ends(first + 135)], [Err(BinlogError::NoEvent), Err(BinlogError::NoEvent)]);
}

#[test]
fn a_year_has_a_sign_only_from_mysql_8_0_22_on() {
    for (version, signs) in [("8.0.21", 0b1000_0000), ("8.0.22-log", 0b1100_0000)] {
        let mut decoder = Decoder::new(Flavor::MySql, false, 1000);
        let format = [&[4, 0][..], format!("{version:\0<50}").as_bytes(), &[0, 0, 0, 0, 19, 0, 0, 0, 0, 0]].concat();
        decode(&mut decoder, &event(15, 0, 0, &format)).unwrap();
        // The table d.t (y YEAR, u INT UNSIGNED, s INT).
        let map =
            [&[0; 8][..], b"\x01d\0\x01t\0", &[3, 13, 3, 3, 0, 0, 1, 1, signs, 4, 6], b"\x01y\x01u\x01s"].concat();
        let Body::TableMap(map) = decode(&mut decoder, &event(19, 0, 0, &map)).unwrap().remove(0).body else {
            panic!("it is no table map");
        };
        let types: Vec<_> = map.columns().unwrap().columns.iter().map(Column::sql_type).collect();
        assert_eq!(types, ["year", "int unsigned", "int"], "{version}");
    }
}
