//! The reader with rows that are their own keys.

use super::{
    parts::{MAX_KEY_BYTES, PART_BYTES},
    *,
};
use std::time::Duration;

type Tested = Reader<u64, char, u8>;

fn reader(sessions: usize, rows_per_second: u64) -> Tested {
    let mut reader = Reader::new(Limits { sessions, rows_per_second });
    reader.reached(0);
    reader
}

fn begin(reader: &mut Tested, table: char, until: u64) -> PartId {
    let id = reader.begin(table);
    reader.hold_until(id, until);
    id
}

fn next(reader: &mut Tested, seconds: u64) -> Option<(char, Vec<u8>, bool)> {
    let block = reader.next_block(Duration::from_secs(seconds), |_, row, key| key.push(*row))?;
    Some((block.part, block.rows, block.end.is_some()))
}

#[test]
fn rows_wait_for_the_stream_and_never_overwrite_a_change() {
    let reader = &mut reader(2, 0);
    let a = begin(reader, 'a', 10);
    let b = reader.begin('b');
    reader.changed(&[1], |table| *table == 'a');
    reader.received(a, vec![1, 2, 3], 0, false);
    reader.received(b, vec![1], 0, true);
    reader.changed(&[2], |table| *table == 'a');
    assert!(reader.awaits_stream() && next(reader, 0).is_none());
    reader.reached(10);
    assert_eq!([next(reader, 0), next(reader, 0)], [Some(('a', vec![3], false)), None]);
    reader.hold_until(b, 10);
    reader.changed(&[4], |_| true);
    reader.received(a, vec![4, 5], 0, true);
    assert_eq!([next(reader, 0), next(reader, 0)], [Some(('b', vec![1], true)), Some(('a', vec![5], true))]);
}

#[test]
fn sessions_rows_and_keys_are_bounded() {
    let reader = &mut reader(1, 0);
    let first = begin(reader, 'a', 10);
    assert!(!reader.has_room());
    reader.received(first, vec![1], 1, true);
    assert!(reader.has_room(), "a part that only waits needs no session");
    let second = begin(reader, 'b', 10);
    reader.received(second, vec![1], 2 * PART_BYTES, false);
    assert!(!reader.wants_rows(second));
    reader.changed(&vec![0; MAX_KEY_BYTES], |_| true);
    assert_eq!((reader.take_cancelled(), reader.parts().count()), (vec![second], 0));
    assert_eq!([0, PART_BYTES, PART_BYTES << 10].map(|bytes| next_part_size(100, bytes)), [400, 100, 1]);
}

#[test]
fn all_parts_share_the_rate() {
    let reader = &mut reader(2, 10);
    for id in [begin(reader, 'a', 0), begin(reader, 'b', 0)] {
        reader.received(id, vec![0; 20], 0, false);
        reader.received(id, vec![0; 20], 0, true);
    }
    let sent: String = (100..108).map(|second| next(reader, second).map_or('-', |block| block.0)).collect();
    assert_eq!(sent, "a-b-a-b-");
}

#[test]
fn an_indivisible_part_waits_for_its_end_and_is_then_sent_at_once() {
    let reader = &mut reader(2, 1);
    let a = begin(reader, 'a', 0);
    reader.keep_together(a);
    reader.received(a, vec![1], 0, false);
    assert_eq!(next(reader, 0), None);

    let b = begin(reader, 'b', 0);
    reader.received(b, vec![3], 0, true);
    reader.received(a, vec![2], 0, true);
    assert_eq!(next(reader, 0), Some(('a', vec![1], false)));
    assert_eq!(reader.partly_sent(), Some(a));
    assert_eq!(next(reader, 0), Some(('a', vec![2], true)));

    assert_eq!(next(reader, 1), None, "the rate holds on average");
    assert_eq!(next(reader, 2), Some(('b', vec![3], true)));
}

#[test]
fn streamed_keys_hold_only_for_their_columns_and_until_the_next_load() {
    let mut keys = StreamedKeys::default();
    keys.watch("t");
    keys.insert("t", &["id"], vec![1]);
    assert_eq!(keys.of("t", &["id"]), Some(&[vec![1]].into()));
    assert_eq!(keys.of("t", &["code"]), None);

    keys.watch("t");
    assert_eq!(keys.of("t", &["id"]), None);
}
