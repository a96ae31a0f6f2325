//! Binary logs that real servers wrote, as they are and with random damage.
//!
//! Each file is the result of the SQL script of the same name, on MySQL 9.6 and on MariaDB 10.11.

use super::{
    framing::{decode, event},
    summary,
};
use crate::{
    binlog::{BinlogError, Decoder},
    flavor::Flavor,
    fuzz_binlog,
    reader::little_endian,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

const LOGS: [(Flavor, &[u8], &str); 2] = [
    (Flavor::MySql, include_bytes!("mysql.binlog"), include_str!("mysql.txt")),
    (Flavor::MariaDb, include_bytes!("mariadb.binlog"), include_str!("mariadb.txt")),
];

fn split(file: &[u8]) -> Vec<&[u8]> {
    let mut rest = &file[4..];
    std::iter::from_fn(|| rest.split_off(..little_endian(rest.get(9..13)?) as usize)).collect()
}

#[test]
fn recorded_logs_give_the_changes_of_their_scripts() {
    for (flavor, file, expected) in LOGS {
        let mut decoder = Decoder::new(flavor, false, 1 << 20);
        let events: Vec<_> = split(file).iter().flat_map(|raw| decode(&mut decoder, raw).unwrap()).collect();
        assert_eq!(summary(&events).join("\n"), expected.trim_end());
    }
}

#[test]
fn the_checksum_detects_a_flipped_bit_anywhere() {
    for (flavor, file, _) in LOGS {
        for raw in &split(file)[1..] {
            for at in 0..raw.len() {
                let mut damaged = raw.to_vec();
                damaged[at] ^= 1 << (at % 8);
                let outcome = decode(&mut Decoder::new(flavor, true, 1 << 20), &damaged);
                // The size is checked first.
                assert!(
                    matches!(outcome, Err(BinlogError::Checksum { .. })) || (outcome.is_err() && (9..13).contains(&at))
                );
            }
        }
    }
}

/// The target `binlog` in `fuzz/` has the same entry point.
#[test]
fn damaged_events_with_correct_checksums_do_not_panic() {
    const ROUNDS: usize = 4000;
    for (flavor, file, _) in LOGS {
        let magic = [u8::from(flavor == Flavor::MariaDb); 4];
        assert_eq!(fuzz_binlog(&[&magic, &file[4..]].concat()), 0);
        let originals: Vec<_> = split(file).iter().map(|raw| (raw[4], &raw[19..raw.len() - 4])).collect();
        let mut rejected = 0;
        for seed in 0..ROUNDS {
            let (mut random, mut damaged) = (StdRng::seed_from_u64(seed as u64), magic.to_vec());
            // A table map and its rows are neighbours.
            let first = random.random_range(0..originals.len() - 1);
            for (code, body) in &originals[first..first + 2] {
                let (mut code, mut body) = (*code, body.to_vec());
                for _ in 0..random.random_range(0..4) {
                    let at = random.random_range(0..=body.len());
                    match (random.random_range(0..20), body.get_mut(at)) {
                        (0, _) => body.truncate(at),
                        (1, _) => code = originals[random.random_range(0..originals.len())].0,
                        (2, _) | (_, None) => body.insert(at, random.random()),
                        (3..10, Some(byte)) => *byte = [0, 1, 0x7f, 0x80, 0xfc, 0xfe, 0xff][random.random_range(0..7)],
                        (_, Some(byte)) => *byte ^= 1 << random.random_range(0..8),
                    }
                }
                // The room for the checksum.
                body.extend([0; 4]);
                damaged.extend(event(code, 0, random.random(), &body));
            }
            rejected += fuzz_binlog(&damaged);
        }
        assert!((1..ROUNDS).contains(&rejected), "{rejected}");
    }
}
