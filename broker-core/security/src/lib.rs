//! Authentication, authorization and quotas. Every handler uses them, also for in-process callers.

mod acls;
mod authorizer;
mod log_limit;
mod principal;
mod quotas;
pub mod sasl;

use std::io;
use std::path::Path;
use std::sync::Arc;

use levada_env::disk::run;
use levada_env::time::{Duration, timeout};
use levada_env::{Disk, Env, IoClass};
use levada_tls::ClientTls;
use tokio::sync::watch;

use levada_broker_config::BrokerConfig;
use levada_broker_config::security::SecurityConfig;
use levada_broker_quorum::MetadataQuorum;

pub use acls::AclAuthorizer;
use authorizer::AllowAll;
pub use authorizer::{Authorizer, Operation, Resource, ResourceType};
pub use log_limit::LogLimit;
pub use principal::{NODE_USER, Principal, is_reserved};
pub use quotas::{Quota, QuotaKind, QuotaManager};
pub use sasl::{Credentials, SaslAuthenticator};

/// How often certificate files are checked for changes. A renewed certificate applies to later connections.
pub const CERTIFICATE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum size of a certificate file.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// Creates the configured authorizer.
pub fn authorizer(config: &SecurityConfig, quorum: Arc<dyn MetadataQuorum>) -> Arc<dyn Authorizer> {
    if config.has_acls {
        Arc::new(AclAuthorizer::new(quorum, config.super_users.clone(), config.open_without_acls))
    } else {
        Arc::new(AllowAll)
    }
}

/// The TLS settings for connections to other nodes, if any. They come from this node's first listener, since all nodes
/// listen alike. The error names the invalid key.
pub fn node_tls(env: &Env, config: &BrokerConfig) -> Result<Option<Arc<ClientTls>>, String> {
    let first = config.listeners.first().and_then(|listener| config.security.listener(&listener.name));
    let Some(ssl) = first.and_then(|security| security.ssl.clone()) else { return Ok(None) };
    ClientTls::open(ssl, &|path| read(&*env.disk, path)).map(|tls| Some(Arc::new(tls)))
}

/// Reloads the certificates for connections to other nodes whenever their files change, until `stop` is true.
pub async fn renew_node_tls(disk: Arc<dyn Disk>, tls: Arc<ClientTls>, mut stop: watch::Receiver<bool>) {
    while timeout(CERTIFICATE_CHECK_INTERVAL, stop.wait_for(|stop| *stop)).await.is_err() {
        let (files, renewing) = (disk.clone(), tls.clone());
        match run(&*disk, IoClass::Maintenance, move || renewing.renew(&|path| read(&*files, path))).await {
            Ok(Ok(true)) => tracing::info!("the certificates for connections to other nodes were reloaded"),
            Ok(Err(error)) => {
                tracing::error!(
                    error,
                    "changed certificates cannot be used; connections to other nodes keep the old ones"
                );
            }
            _ => {}
        }
    }
}

fn read(disk: &dyn Disk, path: &str) -> io::Result<Vec<u8>> {
    disk.read_file(Path::new(path), MAX_FILE_BYTES)
}
