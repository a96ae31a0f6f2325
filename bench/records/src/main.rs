//! Times the converters and the CSV source alone, on one thread and in CPU time.
//!
//! `records-bench [ROWS [FILTER]]` prints one JSON object for each measurement whose `converter`, `shape` and
//! `direction`, joined by spaces, contain FILTER. `digest` is a hash of the results: two builds with the same digest
//! convert identically.

use levada_records_bench::{CONVERTERS, Codec, CsvSource, Error, Shape};
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    hint::black_box,
    io::Write,
};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Each shape, and by how much its number of rows is divided.
const SHAPES: [(Shape, usize); 4] =
    [(Shape::Row, 1), (Shape::Event, 5), (Shape::Wide(100), 25), (Shape::Wide(1000), 250)];
/// Rows of the smallest shape that are in memory together, as in a task.
const BATCH_ROWS: usize = 2000;

fn main() -> Result<(), Error> {
    let mut arguments = std::env::args().skip(1);
    let rows = arguments.next().map_or(Ok(1_000_000), |rows| rows.parse::<usize>())?;
    let filter = arguments.next().unwrap_or_default();
    for (shape, divisor) in SHAPES {
        let values = shape.values(BATCH_ROWS / divisor);
        let batches = (rows / BATCH_ROWS).max(1);
        for converter in CONVERTERS {
            let mut codec = Codec::new(converter)?;
            // Converters compile a plan once a schema repeats.
            codec.write_batch(&values)?;
            let records = codec.write_batch(&values)?;
            let bytes = records.iter().map(|record| record.len()).sum::<usize>() / records.len();
            let case = |direction| Case { converter, shape, direction, rows: batches * values.len(), bytes };
            case("write").measure(&filter, digest(&records), || {
                let mut all = (0..batches).flat_map(|_| &values);
                all.try_for_each(|value| codec.write(value).map(|bytes| _ = black_box(bytes)))
            })?;
            let read = || records.iter().map(|record| codec.read(record)).collect::<Result<Vec<_>, _>>();
            case("read").measure(&filter, digest(&format!("{:?}", read()?.last())), || {
                (0..batches).try_for_each(|_| read().map(|values| drop(black_box(values))))
            })?;
        }
    }
    let case = Case { converter: "CSV source", shape: Shape::Row, direction: "read", rows, bytes: 100 };
    let mut first = Vec::new();
    CsvSource::new(100)?.read_all(|record| first.push((record.key, record.value)))?;
    let mut source = CsvSource::new(if case.matches(&filter) { rows } else { 0 })?;
    case.measure(&filter, digest(&format!("{first:?}")), || source.read_all(|record| drop(black_box(record))))
}

struct Case {
    converter: &'static str,
    shape: Shape,
    direction: &'static str,
    rows: usize,
    bytes: usize,
}

impl Case {
    fn matches(&self, filter: &str) -> bool {
        format!("{} {} {}", self.converter, self.shape.name(), self.direction).contains(filter)
    }

    fn measure(&self, filter: &str, digest: u32, work: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
        if !self.matches(filter) {
            return Ok(());
        }
        let start = cpu_seconds();
        work()?;
        let line = serde_json::json!({
            "converter": self.converter,
            "shape": self.shape.name(),
            "direction": self.direction,
            "rows_per_s": (self.rows as f64 / (cpu_seconds() - start)) as u64,
            "rows": self.rows,
            "bytes_per_value": self.bytes,
            "digest": format!("{digest:08x}"),
        });
        Ok(writeln!(std::io::stdout(), "{line}")?)
    }
}

fn digest(value: &impl Hash) -> u32 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish() as u32
}

fn cpu_seconds() -> f64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is to a live `timespec`.
    unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &raw mut time) };
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
