//! The workloads of the record path, shared by `records-bench` and the tests that count allocations.

mod converters;
mod csv;
mod shapes;

pub use converters::{CONVERTERS, Codec};
pub use csv::CsvSource;
pub use shapes::Shape;

/// Why a workload could not run.
pub type Error = Box<dyn std::error::Error>;
