//! The coordinator's options and dependencies.

use levada_env::time::Duration;

use levada_broker_config::BrokerConfig;

/// Options of the coordinator, from the broker's configuration.
#[derive(Debug, Clone)]
pub struct TransactionOptions {
    /// `transaction.state.log.num.partitions`, for when the topic doesn't exist yet.
    pub partitions: i32,
    /// `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub expiration: Duration,
    /// Interval between checks for expired transactional ids.
    pub expiration_check_interval: Duration,
    /// How long a request waits for its partition to load before it gets a retriable error.
    pub load_wait: Duration,
    /// How long a request waits for the previous transaction to complete, so that clients need not retry.
    pub completion_wait: Duration,
    /// Transactional ids that clients may create (invariant 9). What the log holds is always loaded.
    pub max_ids: usize,
}

impl Default for TransactionOptions {
    fn default() -> Self {
        Self {
            partitions: 50,
            max_timeout_ms: 900_000,
            expiration: Duration::from_secs(7 * 24 * 3600),
            expiration_check_interval: Duration::from_secs(3600),
            load_wait: Duration::from_secs(1),
            completion_wait: Duration::from_millis(500),
            max_ids: 200_000,
        }
    }
}

impl TransactionOptions {
    /// Reads the options from the broker's configuration.
    pub fn from_config(config: &BrokerConfig) -> Self {
        Self {
            partitions: config.transactions_topic_partitions,
            max_timeout_ms: config.transaction_max_timeout_ms,
            expiration: config.transactional_id_expiration,
            ..Self::default()
        }
    }
}
