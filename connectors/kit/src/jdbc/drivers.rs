//! Selects the driver of a configuration by its `connection.url`.

use super::{
    Backend,
    query::{self, QueryDriver, QuerySource},
    sink::{self, JdbcSink, SinkDriver},
};
use levada_connector_api::{Config, ConnectorError, Result, SinkConnector, SourceConnector, config::KeyError};
use tokio::runtime::{Builder, Runtime};

/// The version that the connectors report.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");
const URL_KEY: &str = "connection.url";

/// Support for some databases.
pub trait Driver: SinkDriver + QueryDriver {
    /// Those databases.
    fn backends(&self) -> &'static [Backend];
}

pub(super) type DriverList = &'static [&'static dyn Driver];

/// A set of drivers. It is a type so that connector factories can be plain function pointers.
pub trait Drivers {
    /// The drivers.
    const ALL: &'static [&'static dyn Driver];
}

/// Creates a source connector that is not started yet.
pub type NewSource = fn() -> Box<dyn SourceConnector>;
/// Creates a sink connector that is not started yet.
pub type NewSink = fn() -> Box<dyn SinkConnector>;

/// The query source in each dialect: Confluent's and Aiven's.
pub fn sources<D: Drivers>() -> Vec<NewSource> {
    use query::Dialect::{Aiven, Confluent};
    vec![|| Box::new(QuerySource::new(Confluent, D::ALL)), || Box::new(QuerySource::new(Aiven, D::ALL))]
}

/// The sink in each dialect: Debezium's, Confluent's and Aiven's.
pub fn sinks<D: Drivers>() -> Vec<NewSink> {
    use sink::Dialect::{Aiven, Confluent, Debezium};
    vec![|| Box::new(JdbcSink::new(Debezium, D::ALL)), || Box::new(JdbcSink::new(Confluent, D::ALL)), || {
        Box::new(JdbcSink::new(Aiven, D::ALL))
    }]
}

/// A runtime for the calling thread.
pub fn runtime() -> Result<Runtime> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| ConnectorError::retriable("no runtime can be started").caused_by(error))
}

/// The driver for a configuration. For a malformed URL it is the first, whose settings then report the error.
pub(super) fn select(drivers: DriverList, config: &Config) -> Result<&'static dyn Driver> {
    let backend = config.get(URL_KEY).and_then(|url| Backend::of_url(url));
    let found = drivers.iter().find(|driver| backend.is_none_or(|backend| driver.backends().contains(&backend)));
    found.copied().ok_or_else(|| {
        let supported: Vec<_> =
            drivers.iter().flat_map(|driver| driver.backends()).map(|backend| backend.name()).collect();
        let feature = if backend == Some(Backend::Postgres) { "postgres" } else { "sql" };
        ConnectorError::config(format!(
            "{URL_KEY} is for {}, and this build supports only {}; use a build with the feature `{feature}`",
            backend.unwrap_or_default().name(),
            supported.join(", ")
        ))
    })
}

/// The error of [`select`], for validation.
pub(super) fn unavailable(drivers: DriverList, config: &Config) -> Vec<KeyError> {
    Vec::from_iter(
        select(drivers, config).err().map(|error| KeyError { key: URL_KEY.to_owned(), message: error.message }),
    )
}
