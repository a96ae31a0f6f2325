//! The calls of a cutover. All of them block.

use super::{Activity, Inventory, Name, Retirement, SequenceValue};
use levada_connector_api::{Config, Result};

/// A database that an application can leave. Nothing is changed, no table is read, and no writer is blocked (invariant 14).
pub trait CutoverSource: Sync {
    /// Lists its objects.
    fn inventory(&self, config: &Config) -> Result<Inventory>;
    /// Reads what shows whether it is still in use.
    fn activity(&self, config: &Config) -> Result<Activity>;
}

/// A database that an application can move to.
pub trait CutoverTarget: Sync {
    /// Lists its objects, and says what it calls these tables and sequences of the source.
    fn inventory(&self, config: &Config, names: &[Name]) -> Result<Inventory>;
    /// The stored retirement of a sink, if there is one.
    fn retirement(&self, config: &Config, sink: &str) -> Result<Option<Retirement>>;
    /// Advances the sequences, and then stores the retirement. Fails without storing it if the sink has written a later record.
    fn retire(&self, config: &Config, sink: &str, values: &[SequenceValue], retirement: &Retirement) -> Result<()>;
}
