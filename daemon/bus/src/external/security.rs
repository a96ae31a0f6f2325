//! A client's authentication and encryption, read from its keys and the files that they name.

use super::{ClientKeys, SettingsError, Tokens};
use levada_client::{ClientSecurity, SaslCredentials, TcpOptions, TcpTransport, cluster::Dial};
use levada_env::Env;
use std::sync::Arc;

const MECHANISMS: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];

/// The credentials and TLS settings of one client.
#[derive(Clone, Debug)]
pub struct Security {
    /// The settings for `levada-client`.
    pub client: ClientSecurity,
    /// The token source for OAUTHBEARER.
    pub tokens: Option<Arc<Tokens>>,
}

impl Security {
    /// Reads files but opens no connection. The error starts with a key and contains no secret.
    pub fn from_keys(keys: &ClientKeys, env: &Env) -> Result<Self, SettingsError> {
        let get = |key: &str| keys.get(key).map(str::to_owned);
        let protocol = keys.given("security.protocol");
        let mechanism = keys.given("sasl.mechanism").filter(|_| protocol.is_none_or(|name| name.starts_with("SASL_")));
        if let Some(name) = mechanism.filter(|name| protocol.is_some() && !MECHANISMS.contains(name)) {
            return Err(format!("sasl.mechanism={name}: use {}", MECHANISMS.join(", ")).into());
        }
        if mechanism != Some("OAUTHBEARER") {
            return Ok(Self { client: ClientSecurity::from_keys(&get, &*env.disk)?, tokens: None });
        }
        let encryption = match protocol {
            None | Some("SASL_PLAINTEXT") => "PLAINTEXT",
            Some("SASL_SSL") => "SSL",
            Some(unknown) => unknown,
        };
        let without_sasl = |key: &str| if key == "security.protocol" { Some(encryption.to_owned()) } else { get(key) };
        let tls = ClientSecurity::from_keys(&without_sasl, &*env.disk)?.tls;
        let tokens = Arc::new(Tokens::from_keys(keys, env)?);
        Ok(Self {
            client: ClientSecurity { tls, login: Some(SaslCredentials::oauth_bearer(tokens.clone())) },
            tokens: Some(tokens),
        })
    }

    /// A dialer for `levada-client`, whose connections run on `runtime`.
    pub fn dial(&self, runtime: tokio::runtime::Handle) -> Dial {
        let ClientSecurity { tls, login } = self.client.clone();
        let options = TcpOptions { tls, login, ..TcpOptions::default() };
        Arc::new(move |node, client_id| {
            let options = TcpOptions { client_id: client_id.to_owned(), ..options.clone() };
            Arc::new(TcpTransport::new(&runtime, format!("{}:{}", node.host, node.port), options))
        })
    }
}
