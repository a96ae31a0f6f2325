//! The connector classes with the keys of the JDBC connectors of Debezium, Confluent and Aiven. `connection.url` selects one of
//! the [`Driver`]s that the binary was built with.

mod drivers;
pub mod query;
pub mod sink;
mod table_id;
mod url;

pub use drivers::{Driver, Drivers, NewSink, NewSource, runtime, sinks, sources};
pub use table_id::TableId;
pub use url::{Backend, JdbcUrl, split_port};
