//! A broker's configuration for authentication, encryption and authorization.
//!
//! A key is looked up as `listener.name.NAME.MECHANISM.KEY`, then `listener.name.NAME.KEY`, then `KEY`, as Kafka does; name and mechanism
//! are in lower case.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use levada_client::BoxFuture;
use levada_client::jaas::parse_jaas;
use levada_tls::{ClientAuth, NO_KEYSTORE, SslConfig};
use rustls::ClientConfig;

use super::broker_keys::broker_key;
use super::key::{ValueError, split_list};
use super::principal_rules::PrincipalRules;

/// The prefix of per-listener keys.
pub const LISTENER_PREFIX: &str = "listener.name.";

/// The supported SASL mechanisms.
pub const MECHANISMS: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];

/// Kafka's security protocols.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecurityProtocol {
    /// Neither encryption nor authentication.
    Plaintext,
    /// TLS. A client's certificate identifies it.
    Ssl,
    /// SASL authentication without encryption.
    SaslPlaintext,
    /// SASL authentication over TLS.
    SaslSsl,
}

impl SecurityProtocol {
    /// Parses Kafka's name of a protocol.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "PLAINTEXT" => Some(Self::Plaintext),
            "SSL" => Some(Self::Ssl),
            "SASL_PLAINTEXT" => Some(Self::SaslPlaintext),
            "SASL_SSL" => Some(Self::SaslSsl),
            _ => None,
        }
    }

    /// Whether clients must authenticate with SASL.
    pub fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// Whether connections are encrypted.
    pub(crate) fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }
}

/// The security of one listener.
#[derive(Clone)]
pub struct ListenerSecurity {
    /// Its protocol.
    pub protocol: SecurityProtocol,
    /// The enabled SASL mechanisms; empty without SASL.
    pub mechanisms: Vec<String>,
    /// The PLAIN users and passwords from the configuration.
    pub plain_users: BTreeMap<String, String>,
    /// Certificates, for protocols with TLS.
    pub ssl: Option<SslConfig>,
    /// Maps certificates to users.
    pub principal_rules: PrincipalRules,
    /// The session lifetime, by mechanism. Without an entry it is unlimited.
    pub max_reauth: BTreeMap<String, Duration>,
    /// How tokens of OAUTHBEARER are checked, where that is enabled.
    pub oauth: Option<OauthConfig>,
}

/// Passwords stay out of logs.
impl std::fmt::Debug for ListenerSecurity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ListenerSecurity")
            .field("protocol", &self.protocol)
            .field("mechanisms", &self.mechanisms)
            .finish_non_exhaustive()
    }
}

/// `sasl.oauthbearer.*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OauthConfig {
    /// Where the keys are: `http:`, `https:` or `file:`.
    pub jwks_url: String,
    /// The maximum age of cached keys.
    pub refresh: Duration,
    /// The minimum time between two attempts to fetch keys.
    pub retry: Duration,
    /// One of these must be in the token's `aud`. If empty, any audience is accepted.
    pub audiences: Vec<String>,
    /// The token's `iss`.
    pub issuer: Option<String>,
    /// The allowed clock skew.
    pub skew: Duration,
    /// The claim that has the user's name.
    pub subject_claim: String,
    /// The TLS settings for the JWKS server.
    pub ssl: SslConfig,
}

/// A downloaded JSON Web Key Set, or why the download failed.
pub type JwksDownload = Result<Vec<u8>, Box<dyn Error + Send + Sync>>;

/// Downloads the keys that verify OAUTHBEARER tokens. The broker has no HTTP client; the process that embeds it supplies one.
pub trait JwksClient: std::fmt::Debug + Send + Sync {
    /// Gets the document at an `http` or `https` URL. It must fail if the document exceeds `max_bytes`, and must time out:
    /// clients whose key is unknown wait for it.
    fn get<'a>(&'a self, url: &'a str, tls: ClientConfig, max_bytes: usize) -> BoxFuture<'a, JwksDownload>;
}

/// A broker's settings for authentication, encryption and authorization.
#[derive(Debug, Clone)]
pub struct SecurityConfig {
    /// By listener.
    pub listeners: BTreeMap<Arc<str>, ListenerSecurity>,
    /// Whether ACLs are enforced (`authorizer.class.name`). Otherwise everything is allowed.
    pub has_acls: bool,
    /// `super.users`, as `User:alice`.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub open_without_acls: bool,
    /// `connection.failed.authentication.delay.ms`.
    pub failed_authentication_delay: Duration,
    /// `sasl.server.max.receive.size`.
    pub max_sasl_bytes: usize,
    /// Not set by any key. Without it, only a `file:` JWKS URL works.
    pub jwks_client: Option<Arc<dyn JwksClient>>,
}

/// Looks up a key in its three spellings.
struct Lookup<'a> {
    values: &'a BTreeMap<String, String>,
    /// `listener.name.NAME.`
    prefix: String,
}

impl Lookup<'_> {
    fn of_listener(&self, key: &str) -> Option<&str> {
        self.values.get(&format!("{}{key}", self.prefix)).map(String::as_str)
    }

    fn get(&self, key: &str) -> Option<&str> {
        let own = || self.values.get(key).map(String::as_str);
        self.of_listener(key).or_else(own).or_else(|| broker_key(key).and_then(|def| def.default))
    }

    fn of_mechanism(&self, mechanism: &str, key: &str) -> Option<&str> {
        self.of_listener(&format!("{}.{key}", mechanism.to_ascii_lowercase())).or_else(|| self.get(key))
    }

    fn millis(&self, mechanism: &str, key: &str) -> Duration {
        let text = self.of_mechanism(mechanism, key).unwrap_or_default();
        Duration::from_millis(text.trim().parse().unwrap_or(0))
    }
}

/// The `KEY` of `listener.name.NAME.KEY` or `listener.name.NAME.MECHANISM.KEY`. Any other key is returned unchanged.
pub(crate) fn bare_key(key: &str) -> &str {
    let Some((_, rest)) = key.strip_prefix(LISTENER_PREFIX).and_then(|rest| rest.split_once('.')) else { return key };
    let of_mechanism = |mechanism: &&str| rest.strip_prefix(&mechanism.to_ascii_lowercase())?.strip_prefix('.');
    MECHANISMS.iter().find_map(of_mechanism).unwrap_or(rest)
}

impl SecurityConfig {
    /// Reads the keys of listeners with these protocols, and adds every error to `errors`.
    pub(super) fn read(
        values: &BTreeMap<String, String>,
        listeners: &[(Arc<str>, SecurityProtocol)],
        errors: &mut Vec<ValueError>,
    ) -> Self {
        let all = Lookup { values, prefix: String::new() };
        let number = |key: &str| all.get(key).and_then(|text| text.trim().parse::<u64>().ok()).unwrap_or(0);
        let super_users = all.get("super.users").unwrap_or_default().split(';').map(str::trim);
        let super_users: BTreeSet<String> = super_users.filter(|user| !user.is_empty()).map(str::to_owned).collect();
        if let Some(odd) = super_users.iter().find(|user| !user.contains(':')) {
            let text = format!("super.users has {odd:?}; write User:NAME, with semicolons between users");
            errors.push(ValueError::Conflict { text });
        }
        let listeners = listeners.iter().map(|(name, protocol)| {
            let prefix = format!("{LISTENER_PREFIX}{}.", name.to_ascii_lowercase());
            let mut wrong = Vec::new();
            let security = ListenerSecurity::read(&Lookup { values, prefix }, *protocol, &mut wrong);
            errors.extend(
                wrong.into_iter().map(|text| ValueError::Conflict { text: format!("listener {name}: {text}") }),
            );
            (name.clone(), security)
        });
        Self {
            listeners: listeners.collect(),
            has_acls: all.get("authorizer.class.name").is_some_and(|class| !class.trim().is_empty()),
            super_users,
            open_without_acls: all
                .get("allow.everyone.if.no.acl.found")
                .is_some_and(|text| text.trim().eq_ignore_ascii_case("true")),
            failed_authentication_delay: Duration::from_millis(number("connection.failed.authentication.delay.ms")),
            max_sasl_bytes: number("sasl.server.max.receive.size") as usize,
            jwks_client: None,
        }
    }

    /// The security of a listener.
    pub fn listener(&self, name: &str) -> Option<&ListenerSecurity> {
        self.listeners.get(name)
    }
}

impl ListenerSecurity {
    fn read(keys: &Lookup<'_>, protocol: SecurityProtocol, errors: &mut Vec<String>) -> Self {
        let mut security = Self {
            protocol,
            mechanisms: Vec::new(),
            plain_users: BTreeMap::new(),
            ssl: None,
            principal_rules: PrincipalRules::default(),
            max_reauth: BTreeMap::new(),
            oauth: None,
        };
        if protocol.has_tls() {
            security.read_ssl(keys, errors);
        }
        if protocol.has_sasl() {
            security.read_sasl(keys, errors);
        }
        security
    }

    fn read_ssl(&mut self, keys: &Lookup<'_>, errors: &mut Vec<String>) {
        match SslConfig::from_keys(&|key| keys.get(key).map(str::to_owned)) {
            Ok(config) => {
                if !config.has_keystore() {
                    errors.push(NO_KEYSTORE.to_owned());
                }
                // A SASL client needs no certificate, unless `ssl.client.auth` is set with this listener's prefix.
                let unasked = self.protocol.has_sasl() && keys.of_listener("ssl.client.auth").is_none();
                self.ssl = Some(if unasked { config.with_client_auth(ClientAuth::None) } else { config });
            }
            Err(wrong) => errors.extend(wrong),
        }
        match PrincipalRules::parse(keys.get("ssl.principal.mapping.rules").unwrap_or_default()) {
            Ok(rules) => self.principal_rules = rules,
            Err(cause) => errors.push(format!("ssl.principal.mapping.rules: {cause}")),
        }
    }

    fn read_sasl(&mut self, keys: &Lookup<'_>, errors: &mut Vec<String>) {
        let wanted = keys.get("sasl.enabled.mechanisms").unwrap_or_default();
        for mechanism in split_list(wanted) {
            if MECHANISMS.contains(&mechanism) {
                self.mechanisms.push(mechanism.to_owned());
            } else {
                errors.push(format!(
                    "sasl.enabled.mechanisms has {mechanism}; set it to one or more of {}",
                    MECHANISMS.join(", ")
                ));
            }
        }
        if self.mechanisms.is_empty() && split_list(wanted).next().is_none() {
            errors
                .push(format!("sasl.enabled.mechanisms is empty; set it to one or more of {}", MECHANISMS.join(", ")));
        }
        for mechanism in self.mechanisms.clone() {
            let max = keys.millis(&mechanism, "connections.max.reauth.ms");
            if !max.is_zero() {
                self.max_reauth.insert(mechanism.clone(), max);
            }
            self.read_jaas(keys, &mechanism, errors);
        }
        if self.mechanisms.iter().any(|mechanism| mechanism == "OAUTHBEARER") {
            // `read_jaas` has already reported any parse error.
            let entry = self.jaas(keys, "OAUTHBEARER").and_then(|text| parse_jaas(text).ok());
            self.oauth = read_oauth(keys, &entry.unwrap_or_default().options, errors);
        }
    }

    /// The `sasl.jaas.config` of a mechanism.
    fn jaas<'a>(&self, keys: &'a Lookup<'_>, mechanism: &str) -> Option<&'a str> {
        let own = keys.of_listener(&format!("{}.sasl.jaas.config", mechanism.to_ascii_lowercase()));
        // Without a mechanism in its name, the key applies only if there is a single mechanism.
        let shared = || keys.get("sasl.jaas.config").filter(|_| self.mechanisms.len() == 1);
        own.or_else(shared).filter(|text| !text.trim().is_empty())
    }

    /// Validates a mechanism's JAAS entry, and reads the PLAIN accounts from it. Other modules define no accounts.
    fn read_jaas(&mut self, keys: &Lookup<'_>, mechanism: &str, errors: &mut Vec<String>) {
        let Some(text) = self.jaas(keys, mechanism) else { return };
        let entry = match parse_jaas(text) {
            Ok(entry) => entry,
            Err(cause) => return errors.push(format!("sasl.jaas.config for {mechanism}: {cause}")),
        };
        match (entry.class.as_str(), mechanism) {
            ("PlainLoginModule", "PLAIN") => {
                let users = entry
                    .options
                    .into_iter()
                    .filter_map(|(key, value)| Some((key.strip_prefix("user_")?.to_owned(), value)));
                self.plain_users = users.collect();
                if self.plain_users.is_empty() {
                    errors.push(
                        "sasl.jaas.config for PLAIN has no accounts: it needs user_NAME=\"PASSWORD\". username and password are client options"
                            .to_owned(),
                    );
                }
            }
            // Kafka's brokers use this for outgoing authentication. The accounts are in the metadata.
            ("ScramLoginModule", "SCRAM-SHA-256" | "SCRAM-SHA-512") => {}
            ("OAuthBearerLoginModule", "OAUTHBEARER") => {
                if entry.options.keys().any(|key| key.starts_with("unsecured")) {
                    errors.push("sasl.jaas.config for OAUTHBEARER has unsecured options: such tokens are not signed, and are rejected".to_owned());
                }
            }
            (class, mechanism) => {
                errors.push(format!("sasl.jaas.config for {mechanism} has {class}, which does not belong to it"));
            }
        }
    }
}

fn read_oauth(keys: &Lookup<'_>, jaas: &BTreeMap<String, String>, errors: &mut Vec<String>) -> Option<OauthConfig> {
    const NAME: &str = "OAUTHBEARER";
    let get = |key: &str| keys.of_mechanism(NAME, key).map(str::trim).filter(|text| !text.is_empty());
    let Some(url) = get("sasl.oauthbearer.jwks.endpoint.url") else {
        errors.push(
            "sasl.oauthbearer.jwks.endpoint.url is missing: OAUTHBEARER verifies tokens with the keys at that URL"
                .to_owned(),
        );
        return None;
    };
    if !["http://", "https://", "file:"].iter().any(|scheme| url.starts_with(scheme)) {
        errors.push(format!("sasl.oauthbearer.jwks.endpoint.url={url} must begin with https://, http:// or file:"));
    }
    // As in Kafka, the listener's own `ssl.*` keys do not count: its trust store is about clients and nodes, not about the issuer of tokens.
    let of_mechanism = |key: &str| keys.of_listener(&format!("oauthbearer.{key}")).map(str::to_owned);
    let ssl = match SslConfig::from_keys(&|key| jaas.get(key).cloned().or_else(|| of_mechanism(key))) {
        Ok(config) => config,
        Err(wrong) => {
            errors.extend(wrong);
            return None;
        }
    };
    Some(OauthConfig {
        jwks_url: url.to_owned(),
        refresh: keys.millis(NAME, "sasl.oauthbearer.jwks.endpoint.refresh.ms"),
        retry: keys.millis(NAME, "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"),
        audiences: split_list(get("sasl.oauthbearer.expected.audience").unwrap_or_default())
            .map(str::to_owned)
            .collect(),
        issuer: get("sasl.oauthbearer.expected.issuer").map(str::to_owned),
        skew: keys.millis(NAME, "sasl.oauthbearer.clock.skew.seconds") * 1000,
        subject_claim: get("sasl.oauthbearer.sub.claim.name").unwrap_or("sub").to_owned(),
        ssl,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(protocol: SecurityProtocol, pairs: &[(&str, &str)]) -> Result<ListenerSecurity, String> {
        let values = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let mut errors = Vec::new();
        let mut config = SecurityConfig::read(&values, &[("OUT".into(), protocol)], &mut errors);
        match errors.first() {
            Some(error) => Err(error.to_string()),
            None => Ok(config.listeners.remove("OUT").unwrap()),
        }
    }

    #[test]
    fn the_most_specific_key_wins() {
        let accounts = |name: &str| format!("a.PlainLoginModule required user_{name}=\"x\";");
        let security = read(
            SecurityProtocol::SaslPlaintext,
            &[
                ("sasl.enabled.mechanisms", "GSSAPI"),
                ("listener.name.out.sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
                ("listener.name.out.plain.sasl.jaas.config", &accounts("alice")),
                ("sasl.jaas.config", &accounts("bob")),
                ("connections.max.reauth.ms", "1000"),
                ("listener.name.out.plain.connections.max.reauth.ms", "2000"),
            ],
        )
        .unwrap();
        assert_eq!(security.plain_users.keys().collect::<Vec<_>>(), ["alice"]);
        assert_eq!(security.max_reauth["PLAIN"], Duration::from_secs(2));
        assert_eq!(security.max_reauth["SCRAM-SHA-512"], Duration::from_secs(1));
        assert!(!format!("{security:?}").contains("alice"));
    }

    #[test]
    fn invalid_settings_are_rejected_naming_their_key() {
        let sasl = SecurityProtocol::SaslPlaintext;
        assert!(read(sasl, &[]).unwrap_err().contains("sasl.enabled.mechanisms has GSSAPI"));
        let client = ("sasl.jaas.config", "PlainLoginModule required username=\"a\" password=\"hush\";");
        let error = read(sasl, &[("sasl.enabled.mechanisms", "PLAIN"), client]).unwrap_err();
        assert!(error.contains("user_NAME") && !error.contains("hush"), "{error}");
        let error = read(sasl, &[("sasl.enabled.mechanisms", "OAUTHBEARER")]).unwrap_err();
        assert!(error.contains("jwks.endpoint.url"), "{error}");
        assert!(read(SecurityProtocol::Plaintext, &[]).unwrap().mechanisms.is_empty());
    }

    #[test]
    fn the_server_of_the_token_keys_is_not_checked_by_the_listeners_trust_store() {
        let trusted = |key: &str, value: &str| {
            let pairs = [
                ("sasl.enabled.mechanisms", "OAUTHBEARER"),
                ("sasl.oauthbearer.jwks.endpoint.url", "https://issuer.example/keys"),
                ("ssl.keystore.location", "node.pem"),
                (key, value),
            ];
            read(SecurityProtocol::SaslSsl, &pairs).unwrap().oauth.unwrap().ssl.files().join(",")
        };
        assert_eq!(trusted("ssl.truststore.location", "clients.pem"), "");
        assert_eq!(trusted("listener.name.out.oauthbearer.ssl.truststore.location", "issuer.pem"), "issuer.pem");
        let jaas = "a.OAuthBearerLoginModule required ssl.truststore.location=\"issuer.pem\";";
        assert_eq!(trusted("listener.name.out.oauthbearer.sasl.jaas.config", jaas), "issuer.pem");
    }

    #[test]
    fn keys_of_a_listener_mean_the_bare_ones() {
        assert_eq!(bare_key("listener.name.out.scram-sha-256.sasl.jaas.config"), "sasl.jaas.config");
        assert_eq!(bare_key("listener.name.out.ssl.client.auth"), "ssl.client.auth");
        assert_eq!(bare_key("ssl.client.auth"), "ssl.client.auth");
    }
}
