//! Builds a node's authentication and TLS configuration from its settings.

use super::{NodeError, address::RestAddress, broker_config, jaas_file::file_of_connect};
use crate::config::{Settings, Table, keys};
use levada_broker::{
    Broker, BrokerConfig, StartError,
    cluster::Identity,
    config::listeners::{inter_broker_listener, parse_endpoints},
    log::OpenError,
    security::node_tls,
};
use levada_env::{Disk, Env, RealDisk};
use levada_rest::{
    RestTls,
    auth::{RestUsers, UsersFile},
};
use levada_tls::{ClientAuth, SSL_KEYS, SslConfig};
use rustls::ClientConfig;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

/// The variable that usually holds the JVM option for the JAAS file.
const JVM_OPTIONS: &str = "KAFKA_OPTS";
const JAAS_OPTION: &str = "-Djava.security.auth.login.config=";

/// The prefixes of listener keys. A broker without listeners needs none of these keys, and a command that changes users
/// may not have all of them.
const OF_LISTENERS: [&str; 7] =
    ["listener", "advertised.listeners", "controller.listener", "inter.broker.", "security.inter.", "ssl.", "sasl."];

/// TLS of the REST listener, where it is an https one.
pub(super) fn rest_tls(env: &Env, settings: &Settings, address: &RestAddress) -> Result<Option<RestTls>, NodeError> {
    let open = |config| RestTls::open(config, &env.disk).map_err(|text| wrong_ssl(settings, &text));
    rest_ssl(settings, address)?.map(open).transpose()
}

/// The certificates of an https listener.
pub(super) fn rest_ssl(settings: &Settings, address: &RestAddress) -> Result<Option<SslConfig>, NodeError> {
    if !address.is_https {
        return Ok(None);
    }
    let prefix = ssl_prefix(settings);
    let values = settings.table(Table::Worker);
    let get = |key: &str| {
        values.get(&*format!("{prefix}{key}")).filter(|value| !value.is_empty()).map(|value| (*value).to_owned())
    };
    SslConfig::from_keys(&get).map(Some).map_err(|errors| wrong_ssl(settings, &errors.join("\n")))
}

/// The keys of an https listener are `listeners.https.ssl.*`; if there is none, `ssl.*`.
fn ssl_prefix(settings: &Settings) -> &'static str {
    let prefix = keys::worker::LISTENERS_HTTPS_PREFIX;
    let has_own =
        settings.below(prefix).iter().any(|(key, value)| SSL_KEYS.contains(&key.as_str()) && !value.is_empty());
    if has_own { prefix.name } else { "" }
}

fn wrong_ssl(settings: &Settings, text: &str) -> NodeError {
    NodeError::Config(format!("worker.{}{text}", ssl_prefix(settings)))
}

/// The JAAS file of Connect's authentication extension.
pub(super) fn jaas_file(settings: &Settings) -> Option<String> {
    let options = std::env::var(JVM_OPTIONS).unwrap_or_default();
    let of_jvm = options.split_whitespace().find_map(|option| option.strip_prefix(JAAS_OPTION));
    settings.get(keys::worker::JAVA_SECURITY_AUTH_LOGIN_CONFIG).or(of_jvm).map(str::to_owned)
}

/// The users of the REST interface, if it has any.
pub(super) fn rest_users(env: &Env, settings: &Settings) -> Result<Option<Arc<RestUsers>>, NodeError> {
    let own = settings.get(keys::worker::REST_USERS_FILE).map(|path| UsersFile::Own(path.into()));
    let file = match own {
        Some(file) => file,
        None if settings.get(keys::worker::REST_EXTENSION_CLASSES).is_some() => {
            let path = jaas_file(settings).ok_or_else(|| {
                let text = "worker.rest.extension.classes needs a JAAS file: set worker.java.security.auth.login.config to its path";
                NodeError::Config(text.to_owned())
            })?;
            file_of_connect(Path::new(&path), &*env.disk)
                .map_err(|cause| NodeError::Config(format!("worker.java.security.auth.login.config: {cause}")))?
        }
        None => return Ok(None),
    };
    let users = RestUsers::open(file, Arc::clone(&env.disk));
    users
        .map(|users| Some(Arc::new(users)))
        .map_err(|cause| NodeError::Config(format!("worker.rest.users.file: {cause}")))
}

/// A warning for each listener that other machines can reach without authentication.
pub(super) fn open_listeners(config: &BrokerConfig, rest: &[&RestAddress], has_users: bool) -> Vec<String> {
    let asks = |name: &str| {
        let security = config.security.listener(name);
        let ssl = security.and_then(|security| security.ssl.as_ref());
        security.is_some_and(|security| security.protocol.has_sasl())
            || ssl.is_some_and(|ssl| ssl.client_auth() == ClientAuth::Required)
    };
    let open = config.listeners.iter().filter(|listener| !is_loopback(&listener.host) && !asks(&listener.name));
    let mut words: Vec<String> = open
        .map(|listener| {
            format!(
                "{listener} can be reached from other machines and has no authentication: anyone who reaches it can read and write everything. Use a listener \
                 SASL_SSL://HOST:PORT with broker.sasl.enabled.mechanisms and broker.ssl.keystore.location"
            )
        })
        .collect();
    for address in rest.iter().filter(|address| !has_users && !address.socket.ip().is_loopback()) {
        words.push(format!(
            "{}://{} can be reached from other machines and has no authentication: anyone who reaches it can change connectors and schemas. Set \
             worker.rest.users.file",
            address.scheme(),
            address.socket
        ));
    }
    words
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback())
}

/// Opens the broker of an unused data directory without listeners, to change users before the first start. Returns
/// `None` if a node is using the directory. Also returns `None` if the directory belongs to a cluster, because one node
/// cannot change a cluster's metadata alone.
pub(crate) async fn offline_broker(env: &Env, settings: &Settings) -> Result<Option<Broker>, NodeError> {
    let log_dir = PathBuf::from(settings.get(keys::node::DATA_DIR)).join("log");
    let place = Identity::read(env, &log_dir).await.map_err(|cause| NodeError::Environment(cause.to_string()))?;
    if place.is_some() || settings.get(keys::node::JOIN).is_some() {
        return Ok(None);
    }
    super::data_dir::check_restore(&log_dir)?;
    super::data_dir::create(&log_dir).map_err(|cause| {
        super::environment(&format!("the data directory {} cannot be created", log_dir.display()), &cause)
    })?;
    let mut given = settings.given(Table::Broker);
    given.retain(|key, _| !OF_LISTENERS.iter().any(|begin| key.starts_with(begin)));
    match Broker::start_in_process(env.clone(), broker_config(settings, &given)?).await {
        Ok(broker) => Ok(Some(broker)),
        Err(StartError::Log(OpenError::Locked(_))) => Ok(None),
        Err(error) => Err(NodeError::Environment(super::one_line(&error.to_string()))),
    }
}

/// The address at which a local command reaches this node, on its inter-node listener. `encrypted` is whether the
/// connection uses TLS.
pub(crate) fn own_address(settings: &Settings, encrypted: bool) -> Result<String, NodeError> {
    let endpoints = |key: &str, value: &str| {
        let parsed = parse_endpoints(key, value);
        parsed.map_err(|error| NodeError::Config(format!("[broker] {error}")))
    };
    let (listeners, advertised) = (keys::broker::LISTENERS, keys::broker::ADVERTISED_LISTENERS);
    let listeners = endpoints(listeners.name, settings.get(listeners))?;
    let advertised = endpoints(advertised.name, settings.get(advertised).unwrap_or_default())?;
    let values = settings.table(Table::Broker);
    let at = inter_broker_listener(&listeners, |key| values.get(key).copied().unwrap_or_default());
    let at = at.map_err(|error| NodeError::Config(format!("[broker] {error}")))?;
    let no_listener = || NodeError::Config("broker.listeners is empty: name a node".to_owned());
    let listener = listeners.get(at).ok_or_else(no_listener)?;
    // The certificate is issued for the name that clients use.
    let advertised = advertised.iter().find(|advertised| encrypted && advertised.name == listener.name);
    let mut door = advertised.unwrap_or(listener).clone();
    if matches!(&*door.host, "" | "0.0.0.0" | "::") {
        if encrypted { "localhost" } else { "127.0.0.1" }.clone_into(&mut door.host);
    }
    Ok(door.address())
}

/// How the node of these settings encrypts its connections to others.
pub(crate) fn own_tls(env: &Env, settings: &Settings) -> Result<Option<Arc<ClientConfig>>, NodeError> {
    let config = broker_config(settings, &settings.given(Table::Broker))?;
    let tls = node_tls(env, &config).map_err(NodeError::Config)?;
    Ok(tls.map(|tls| tls.client()))
}

/// TLS for a client that trusts the certificates in a PEM file.
pub(crate) fn client_tls(trusted: &Path) -> Result<Arc<ClientConfig>, String> {
    let get = |key: &str| (key == "ssl.truststore.location").then(|| trusted.display().to_string());
    let config = SslConfig::from_keys(&get).map_err(|errors| errors.join("\n"))?;
    let disk = RealDisk::new();
    config.client(&|path| disk.read_file(Path::new(path), 16 << 20)).map(Arc::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_unauthenticated_listener_gets_a_warning_that_names_the_keys() {
        let words = |listeners: &str, rest: &str, has_users| {
            let settings = Settings::default()
                .with(keys::broker::LISTENERS, listeners)
                .with_named(Table::Broker, "ssl.keystore.location", "node.pem")
                .with_named(Table::Broker, "sasl.enabled.mechanisms", "PLAIN")
                .with_named(Table::Broker, "listener.name.ssl.ssl.client.auth", "required")
                .with(keys::worker::LISTENERS, rest);
            let config = broker_config(&settings, &settings.given(Table::Broker)).unwrap();
            open_listeners(&config, &[&RestAddress::from_settings(&settings).unwrap()], has_users)
        };
        let closed = "PLAINTEXT://localhost:1,SASL_SSL://0.0.0.0:2,SSL://0.0.0.0:3";
        assert_eq!(words(closed, "http://127.0.0.1:8083", false), [""; 0]);
        assert_eq!(words(closed, "http://0.0.0.0:8083", true), [""; 0]);
        let open = words("PLAINTEXT://0.0.0.0:1", "http://0.0.0.0:8083", false);
        let [kafka, rest] = &open[..] else { panic!("{open:?}") };
        assert!(kafka.contains("PLAINTEXT://0.0.0.0:1") && kafka.contains("broker.sasl.enabled.mechanisms"), "{kafka}");
        assert!(rest.contains("http://0.0.0.0:8083") && rest.contains("worker.rest.users.file"), "{rest}");
    }

    #[test]
    fn the_nodes_own_address_is_one_that_can_be_reached() {
        let address = |listeners: &str, name: &str, encrypted| {
            let settings = Settings::default()
                .with(keys::broker::LISTENERS, listeners)
                .with(keys::broker::ADVERTISED_LISTENERS, "SSL://node.example:9094")
                .with_named(Table::Broker, "inter.broker.listener.name", name);
            own_address(&settings, encrypted).unwrap()
        };
        assert_eq!(address("PLAINTEXT://0.0.0.0:9092", "", false), "127.0.0.1:9092");
        assert_eq!(address("PLAINTEXT://10.0.0.1:9093,SSL://:1", "", false), "10.0.0.1:9093");
        assert_eq!(address("PLAINTEXT://10.0.0.1:9093,SSL://:1", "SSL", true), "node.example:9094");
        assert_eq!(address("INSIDE://:1", "", true), "localhost:1");
        let by_protocol = Settings::default()
            .with(keys::broker::LISTENERS, "PLAINTEXT://:1,SSL://:2")
            .with_named(Table::Broker, "listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SSL:SSL")
            .with_named(Table::Broker, "security.inter.broker.protocol", "SSL");
        assert_eq!(own_address(&by_protocol, true).unwrap(), "localhost:2");
    }
}
