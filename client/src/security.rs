//! Authentication and encryption of clients by Apache Kafka's keys: `security.protocol`, `sasl.*` and `ssl.*`.

use crate::jaas::parse_jaas;
use crate::scram::ScramMechanism;
use crate::{SaslCredentials, SaslMechanism};
use levada_env::Disk;
use levada_tls::{SSL_KEYS, SslConfig};
use rustls::ClientConfig;
use std::path::Path;
use std::sync::Arc;

/// The keys other than `ssl.*`. The user is set in `sasl.jaas.config`, or with librdkafka's shorter keys.
const KEYS: [&str; 5] = ["security.protocol", "sasl.mechanism", "sasl.jaas.config", "sasl.username", "sasl.password"];
const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
/// The size limit of a certificate file.
const LARGEST_FILE: u64 = 16 << 20;

/// Whether a key configures a client's authentication or encryption.
pub fn is_security_key(key: &str) -> bool {
    KEYS.contains(&key) || SSL_KEYS.contains(&key)
}

/// A client's TLS and SASL settings. The default is plaintext without authentication.
#[derive(Clone, Debug, Default)]
pub struct ClientSecurity {
    /// The TLS configuration, if connections are encrypted.
    pub tls: Option<Arc<ClientConfig>>,
    /// The credentials.
    pub login: Option<SaslCredentials>,
}

impl ClientSecurity {
    /// Reads the keys through `get`, and the files that they name. The error names the key and the fix, and contains no
    /// secret.
    pub fn from_keys(get: &dyn Fn(&str) -> Option<String>, disk: &dyn Disk) -> Result<Self, String> {
        let given = |key: &str| get(key).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
        let has_user = given("sasl.username").is_some() || given("sasl.jaas.config").is_some();
        let usual = if has_user { "SASL_PLAINTEXT" } else { "PLAINTEXT" };
        let protocol = given("security.protocol").unwrap_or_else(|| usual.to_owned());
        if !PROTOCOLS.contains(&&*protocol) {
            return Err(format!("security.protocol={protocol}: use {}", PROTOCOLS.join(", ")));
        }
        let tls = if protocol.ends_with("SSL") {
            let config = SslConfig::from_keys(get).map_err(|errors| errors.join("; "))?;
            Some(Arc::new(config.client(&|path| disk.read_file(Path::new(path), LARGEST_FILE))?))
        } else {
            None
        };
        Ok(Self { tls, login: if protocol.starts_with("SASL") { Some(credentials(&given)?) } else { None } })
    }
}

fn credentials(given: &dyn Fn(&str) -> Option<String>) -> Result<SaslCredentials, String> {
    let name = given("sasl.mechanism").unwrap_or_else(|| "PLAIN".to_owned());
    let mechanism = match ScramMechanism::from_name(&name) {
        Some(mechanism) => SaslMechanism::Scram(mechanism),
        None if name == "PLAIN" => SaslMechanism::Plain,
        None => return Err(format!("sasl.mechanism={name}: use SCRAM-SHA-256, SCRAM-SHA-512 or PLAIN")),
    };
    let (user, password) = match given("sasl.jaas.config") {
        Some(text) => {
            let mut entry = parse_jaas(&text).map_err(|cause| format!("sasl.jaas.config: {cause}"))?;
            let wanted = if name == "PLAIN" { "PlainLoginModule" } else { "ScramLoginModule" };
            if entry.class != wanted {
                let class = entry.class;
                return Err(format!("sasl.jaas.config has {class}: sasl.mechanism={name} needs {wanted}"));
            }
            (entry.options.remove("username"), entry.options.remove("password"))
        }
        None => (given("sasl.username"), given("sasl.password")),
    };
    match (user, password) {
        (Some(user), Some(password)) => Ok(SaslCredentials { mechanism, user, password }),
        _ => Err("sasl.jaas.config has no username and password, which security.protocol requires".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_env::RealDisk;

    fn read(pairs: &[(&str, &str)]) -> Result<ClientSecurity, String> {
        let get = |key: &str| pairs.iter().find(|(name, _)| *name == key).map(|(_, value)| (*value).to_owned());
        ClientSecurity::from_keys(&get, &RealDisk::new())
    }

    #[test]
    fn a_configuration_of_a_java_client_is_read() {
        let module =
            r#"org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="hush";"#;
        let keys =
            [("security.protocol", "SASL_SSL"), ("sasl.mechanism", "SCRAM-SHA-512"), ("sasl.jaas.config", module)];
        let security = read(&keys).unwrap();
        let login = security.login.unwrap();
        assert_eq!((&*login.user, &*login.password, login.mechanism.name()), ("alice", "hush", "SCRAM-SHA-512"));
        assert!(security.tls.is_some());
        let nothing = read(&[]).unwrap();
        assert!(nothing.tls.is_none() && nothing.login.is_none());
        assert!(read(&[("sasl.username", "a"), ("sasl.password", "b")]).unwrap().login.is_some());
    }

    #[test]
    fn errors_name_the_key_and_no_secret() {
        let jaas = |text: &'static str| vec![("security.protocol", "SASL_PLAINTEXT"), ("sasl.jaas.config", text)];
        for (keys, key) in [
            (vec![("security.protocol", "TLS")], "security.protocol"),
            (vec![("security.protocol", "SASL_SSL")], "sasl.jaas.config"),
            (vec![("sasl.username", "a"), ("sasl.password", "hush"), ("sasl.mechanism", "GSSAPI")], "sasl.mechanism"),
            (jaas("ScramLoginModule required username=a password=hush;"), "PlainLoginModule"),
            (jaas("PlainLoginModule required username=a password=hush"), "sasl.jaas.config"),
            (vec![("security.protocol", "SSL"), ("ssl.truststore.location", "/no/such")], "/no/such"),
        ] {
            let error = read(&keys).unwrap_err();
            assert!(error.contains(key) && !error.contains("hush"), "{error}");
        }
    }
}
