//! What the coordinator is told when it is made.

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
    /// Between two looks for transactional ids whose time is over.
    pub expiration_check_interval: Duration,
    /// How long a request waits for its partition to be loaded before it is told to come again.
    pub load_wait: Duration,
    /// How long a request waits for the end of the transaction before it, so that clients need not ask again.
    pub patience: Duration,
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
            patience: Duration::from_millis(500),
            max_ids: 200_000,
        }
    }
}

impl TransactionOptions {
    /// The options a broker's configuration asks for.
    pub fn from_config(config: &BrokerConfig) -> Self {
        Self {
            partitions: config.transactions_topic_partitions,
            max_timeout_ms: config.transaction_max_timeout_ms,
            expiration: config.transactional_id_expiration,
            ..Self::default()
        }
    }
}
