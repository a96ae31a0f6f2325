//! Change data capture from MySQL and MariaDB, with the keys, events and offsets of Debezium's connectors.
//!
//! | Modules | Their job |
//! |---|---|
//! | `net`, `binlog`, `datatype` | the client protocol, the binlog's events, and the values of columns |
//! | `table`, `event`, `offset` | the plans of tables, Debezium's records, and the stored offset |
//! | `history` | the identities of tables through migrations, and what foreign keys change |
//! | `doctor`, `survey`, `verify` | the checks of a server, what `levada mirror` needs to know, and verifications |
//! | `machine` | every decision, without I/O |
//! | `server`, `shell`, `task` | the SQL, the loop that executes the machine's commands, and the runtime's interface |

mod binlog;
mod config;
mod connector;
mod cutover;
mod datatype;
mod doctor;
mod error;
mod event;
mod flavor;
mod fuzz;
mod history;
pub mod kinds;
mod machine;
mod net;
mod offset;
mod position;
mod reader;
mod registration;
mod server;
mod shell;
mod survey;
mod table;
mod task;
#[cfg(test)]
mod tests;
mod verify;

use levada_connector_api::SourceConnector;

pub use connector::MySqlSource;
#[doc(hidden)]
pub use fuzz::fuzz_binlog;
pub use registration::MirrorSource;

/// Version that the connectors report.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The source under the class names of Debezium's MySQL and MariaDB connectors.
pub fn sources() -> [fn() -> Box<dyn SourceConnector>; 2] {
    [|| Box::new(MySqlSource::mysql()), || Box::new(MySqlSource::mariadb())]
}
