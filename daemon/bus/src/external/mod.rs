//! Client settings for an external cluster, under the names of Kafka's Java clients, including credentials and OAuth
//! tokens.
//!
//! The node's wiring and the librdkafka bus use this. `levada-client` and librdkafka take their credentials from the
//! same [`Security`], so both authenticate as the same principal.

mod error;
mod keys;
mod msk;
mod oauth;
mod security;

pub use error::SettingsError;
#[cfg(feature = "rdkafka")]
pub(crate) use keys::is_security_key;
pub use keys::{ClientKeys, Role};
pub use msk::{MskOptions, MskSigner};
pub(crate) use oauth::Tokens;
pub use security::Security;
