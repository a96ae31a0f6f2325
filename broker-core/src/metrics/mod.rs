//! What the broker reports to `/metrics`. Everything is read at scrape time; the daemon gives it names.

mod group_lag;
mod snapshot;

pub use crate::api::RequestMetrics;
pub use group_lag::{GroupLag, GroupLags, PartitionLag};
pub use levada_broker_replica::Traffic;
pub use levada_broker_tier::{RemoteSizes, TierMetrics, Transfers};
pub use snapshot::{BrokerMetrics, LogDirMetrics, LogHealth, PartitionMetrics, TopicMetrics};
