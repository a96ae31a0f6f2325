//! Allocations per record. They do not depend on the machine, so a regression of the record path fails here.

use levada_records_bench::{Codec, CsvSource, Shape};
use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
};

struct Counting;

thread_local! {
    static ALLOCATIONS: Cell<usize> = const { Cell::new(0) };
}

// SAFETY: every call is passed to the system allocator unchanged. The default `realloc` calls `alloc`, so it counts too.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: the caller's guarantees are passed on.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        // SAFETY: the caller's guarantees are passed on.
        unsafe { System.dealloc(at, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The allocations of `work` for each of its records, rounded down: a batch or a file may have some of its own.
fn per_record(records: usize, work: impl FnOnce()) -> usize {
    let before = ALLOCATIONS.get();
    work();
    (ALLOCATIONS.get() - before) / records
}

/// Allocations for writing and for reading a record, once the converter knows its schema.
fn converted(converter: &str, shape: Shape) -> (usize, usize) {
    let (mut codec, values) = (Codec::new(converter).unwrap(), shape.values(20));
    let records = codec.write_batch(&values).unwrap();
    codec.read(&records[0]).unwrap();
    let written = per_record(values.len(), || values.iter().for_each(|value| _ = codec.write(value).unwrap()));
    (written, per_record(records.len(), || records.iter().for_each(|record| _ = codec.read(record).unwrap())))
}

const WITH_SCHEMAS: [&str; 4] = ["JSON with schemas", "Avro", "JSON Schema", "Protobuf"];

/// A struct is two allocations; its strings are slices of the record.
#[test]
fn a_row_is_written_without_allocating_and_read_into_one_struct() {
    for shape in [Shape::Row, Shape::Wide(100), Shape::Wide(1000)] {
        assert_eq!(WITH_SCHEMAS.map(|converter| converted(converter, shape)), [(0, 2); 4], "{shape:?}");
    }
    assert_eq!(converted("JSON", Shape::Row), (0, 1));
}

/// Three structs, a Decimal, and in JSON two strings with escapes.
#[test]
fn a_change_event_allocates_only_its_structs_and_decoded_values() {
    assert_eq!(WITH_SCHEMAS.map(|converter| converted(converter, Shape::Event)), [(0, 11), (0, 6), (1, 11), (1, 7)]);
    assert_eq!(converted("JSON", Shape::Event), (0, 8));
}

/// The struct and its one string. Validating the file, the key and the headers add none.
#[test]
fn a_csv_row_takes_three_allocations() {
    let mut source = CsvSource::new(20_000).unwrap();
    assert_eq!(per_record(20_000, || source.read_all(drop).unwrap()), 3);
}
