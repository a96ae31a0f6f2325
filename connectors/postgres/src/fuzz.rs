//! The entry point for fuzzing the `pgoutput` parser and the decoders of column values (invariant 9).

use crate::{
    config::{DecimalMode, HstoreMode, IntervalMode, TimeMode, TypesConfig},
    datatype::{Codec, Decode, Kind, Placeholder, TypeInfo, TypeRegistry},
    pgoutput::{Cell, Message, Piece, Tuple},
};
use levada_connector_api::{Bytes, Config, ConnectorConfig, packed::Row};
use std::sync::LazyLock;

const TYPES: &str = "bool int2 int4 int8 float4 float8 text bytea varbit numeric money date time timetz timestamp timestamptz \
                     interval hstore point geometry vector halfvec sparsevec";

/// The decoder of every type in every mode, and of arrays.
static DECODERS: LazyLock<Vec<Decode>> = LazyLock::new(|| {
    let Ok(default) = TypesConfig::parse(&Config::new()) else { return Vec::new() };
    let modes = [
        TypesConfig {
            time: TimeMode::Structured,
            decimal: DecimalMode::Double,
            hstore: HstoreMode::Map,
            ..default.clone()
        },
        TypesConfig {
            time: TimeMode::IsoString,
            decimal: DecimalMode::String,
            interval: IntervalMode::String,
            ..default.clone()
        },
        TypesConfig { time: TimeMode::Nanoseconds, ..default.clone() },
        TypesConfig { time: TimeMode::Connect, ..default.clone() },
        default,
    ];
    let mut decoders = vec![Decode::Decimal(2), Decode::Decimal(-2), Decode::Array(Box::new(Decode::Text), b',')];
    let (mut types, placeholder) = (TypeRegistry::default(), Placeholder::new(""));
    for name in TYPES.split_whitespace() {
        types.insert(0, TypeInfo { name: name.to_owned(), kind: Kind::Base });
        decoders.extend(
            modes.iter().filter_map(|mode| Codec::of(mode, &types, &placeholder, 0, -1)).map(|codec| codec.decode),
        );
    }
    decoders
});

/// Parses `bytes` as a `pgoutput` message of each protocol version, and decodes its values as every type.
///
/// Panics if the parser does, or if it reserves more list elements than the message has bytes for.
pub fn fuzz_pgoutput(bytes: &[u8]) {
    let _ = Piece::parse(bytes);
    if let Ok(Some((_, kind, rest))) = Piece::within(1, bytes) {
        parse(&[&[kind][..], rest].concat());
    }
    parse(bytes);
}

fn parse(bytes: &[u8]) {
    let is_bounded = |capacity: usize| capacity <= bytes.len();
    match Message::parse(bytes) {
        Ok(Message::Relation(relation)) => assert!(is_bounded(relation.columns.capacity())),
        Ok(Message::Truncate(tables)) => assert!(is_bounded(tables.capacity())),
        Ok(Message::Insert(_, row)) => decode(row),
        Ok(Message::Delete(_, old)) => decode(old),
        Ok(Message::Update(_, old, row)) => old.into_iter().chain([row]).for_each(decode),
        _ => {}
    }
}

fn decode(mut row: Tuple<'_>) {
    while let Ok(Some(cell)) = row.next() {
        if let Cell::Text(text) = cell {
            let text = Bytes::copy_from_slice(text);
            for decoder in &*DECODERS {
                let _ = decoder.push(&text, &text, &mut Row::default());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{prelude::*, sample::Index, test_runner::RngSeed};

    const MESSAGES: &[&[u8]] = &[
        b"B\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x01\0\0\0\x07",
        b"C\0\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x0a",
        b"O\0\0\0\0\0\0\0\x09origin\0",
        b"R\0\0\0\x07public\0t\0d\0\x01\x01id\0\0\0\0\x17\xff\xff\xff\xff",
        b"I\0\0\0\x07N\0\x02t\0\0\0\x011n",
        b"U\0\0\0\x07K\0\x01t\0\0\0\x011N\0\x02t\0\0\0\x012u",
        b"D\0\0\0\x07O\0\x01t\0\0\0\x011",
        b"T\0\0\0\x02\0\0\0\0\x07\0\0\0\x08",
        b"M\x01\0\0\0\0\0\0\0\x09prefix\0\0\0\0\x02hi",
    ];
    const VALUES: &[&str] = &[
        "-9223372036854775808",
        "-1234.5678",
        "-$1,234.56",
        "\\x00ff",
        "5874897-12-31",
        "294276-12-31 23:59:59.999999",
        "4713-01-01 00:00:00.5+00 BC",
        "24:00:00",
        "23:59:59.999999-15:59:59",
        "-178000000 years -11 mons +2147483647 days -2562047788:00:54.775807",
        "\"a\"=>\"b\\\"\", \"c\"=>NULL",
        "(1.5,-2)",
        "0101000020E6100000000000000000F03F0000000000000040",
        "{1:1.5,3:2}/5",
        "[0:1]={\"a,b\",NULL}",
    ];

    /// Edits of a byte string: a position, the number of bytes to remove, and their replacement.
    fn edits() -> impl Strategy<Value = Vec<(Index, usize, Vec<u8>)>> {
        let inserted = prop_oneof![
            prop::collection::vec(any::<u8>(), 0..4),
            prop::collection::vec(b'0'..=b'9', 1..20),
            Just(vec![0xff; 4]),
            Just("ä".as_bytes().to_vec()),
        ];
        prop::collection::vec((any::<Index>(), 0..5_usize, inserted), 0..4)
    }

    fn edited(original: &[u8], edits: Vec<(Index, usize, Vec<u8>)>) -> Vec<u8> {
        let mut bytes = original.to_vec();
        for (place, removed, inserted) in edits {
            let start = place.index(bytes.len() + 1);
            bytes.splice(start..bytes.len().min(start + removed), inserted);
        }
        bytes
    }

    #[test]
    fn the_seeds_are_valid_and_every_type_has_its_decoders() {
        for message in MESSAGES {
            assert!(!matches!(Message::parse(message).unwrap(), Message::Other), "{message:?}");
        }
        assert_eq!(DECODERS.len(), 3 + 5 * TYPES.split_whitespace().count());
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 4000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn mutated_messages_never_panic_or_overallocate(message in prop::sample::select(MESSAGES), edits in edits()) {
            fuzz_pgoutput(&edited(message, edits));
        }

        #[test]
        fn mutated_values_never_panic(value in prop::sample::select(VALUES), edits in edits()) {
            let value = edited(value.as_bytes(), edits);
            fuzz_pgoutput(&[&b"I\0\0\0\x07N\0\x01t"[..], &(value.len() as u32).to_be_bytes(), &value].concat());
        }
    }
}
