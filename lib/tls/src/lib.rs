//! TLS as Apache Kafka's `ssl.*` keys describe it, for listeners and for clients, by rustls with ring.
//!
//! [`SslConfig::from_keys`] reads the keys, and [`SslConfig::server`] and [`SslConfig::client`] build the rustls
//! configurations. The crate opens no file itself: the caller passes a function that reads one. Clients with their own
//! keys, such as connectors, use [`client_config`]. Both verify certificates by the same rules.

mod client_tls;
mod ec_key;
mod keystore;
mod pem;
mod server_tls;
mod ssl_config;
mod subject;
mod trust;
mod verify;
mod version1;

pub use client_tls::ClientTls;
pub use keystore::{Identity, KeyStore};
pub use server_tls::ServerTls;
pub use ssl_config::{ClientAuth, ClientStores, NO_KEYSTORE, SSL_KEYS, SslConfig};
pub use subject::subject_of;
pub use trust::{ClientCertificate, ServerVerification, TrustStore, client_config, distrustful_client_config};
