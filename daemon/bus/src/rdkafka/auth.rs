//! One authenticated identity at the cluster, for both kinds of client. Connectors with the same security keys share one, and
//! so share its tokens and the connections of `levada-client`.

use super::{
    client::{Client, Handle},
    error_map,
    properties::{self, Properties},
};
use crate::{
    BusError, Result,
    external::{ClientKeys, MskSigner, Role, Security, SettingsError, Tokens},
    native::{CALL_DEADLINE, NativeBus, error_map::bus_error},
};
use levada_client::{Admin, Cluster, call};
use levada_env::{Env, Instant, time};
use levada_kafka_wire::messages::metadata::MetadataRequest;
use levada_tls::SslConfig;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    path::Path,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{runtime::Handle as Runtime, sync::OnceCell};

/// How long new clients share a connector's credentials. After that its key stores are read again.
const SHARED_FOR: Duration = Duration::from_secs(300);
/// Wait before a client asks again for a token that it did not get.
const TOKEN_RETRY: Duration = Duration::from_secs(2);
/// The size limit for key store files.
const LARGEST_FILE: u64 = 16 << 20;

/// An authenticated identity and its shared connections.
pub(super) struct Auth {
    pub(super) env: Env,
    pub(super) runtime: Runtime,
    /// The cluster through `levada-client`: as a transport, for single calls, and as a bus.
    pub(super) cluster: Cluster,
    pub(super) admin: Admin,
    pub(super) direct: NativeBus,
    /// The properties that every librdkafka client gets.
    properties: Properties,
    tokens: Option<Arc<Tokens>>,
}

impl Auth {
    /// Reads the files that the settings name.
    fn new(
        env: Env,
        runtime: Runtime,
        servers: &[String],
        keys: &ClientKeys,
        security: Security,
    ) -> Result<Self, String> {
        let stores = security.client.tls.as_ref().map(|_| {
            let ssl = SslConfig::from_keys(&|key| keys.get(key).map(str::to_owned)).map_err(|all| all.join("; "))?;
            ssl.client_stores(&|path| env.disk.read_file(Path::new(path), LARGEST_FILE))
        });
        let properties = properties::common(servers, stores.transpose()?.as_ref(), security.client.login.as_ref());
        let cluster = Cluster::with_dialer(servers, security.dial(runtime.clone()), "connect-worker");
        let all = cluster.clone();
        let direct = NativeBus::new(
            Arc::new(move |client_id: &str| Arc::new(all.for_client(client_id))),
            runtime.clone(),
            env.clock.clone(),
        );
        let admin = cluster.admin(CALL_DEADLINE);
        Ok(Self { env, runtime, cluster, admin, direct, properties, tokens: security.tokens })
    }

    /// A librdkafka client with these credentials and additional properties.
    pub(super) fn client<H: Handle>(&self, own: Properties) -> Result<Arc<Client<H>>> {
        let mut properties = self.properties.clone();
        properties.extend(own);
        let client = Arc::new(Client::<H>::new(properties, self.runtime.clone()).map_err(error_map::creation)?);
        if let Some(tokens) = &self.tokens {
            let renewal = self.runtime.spawn(renew(Arc::downgrade(&client), tokens.clone(), self.env.clone()));
            client.end_with_it(renewal.abort_handle());
        }
        Ok(client)
    }
}

/// Passes each new OAuth token to a client, until the client is dropped. The `rdkafka` crate's refresh callback is
/// unsuitable: it runs only while a task polls, blocks that task, and can't pass SASL extensions.
async fn renew<H: Handle>(client: Weak<Client<H>>, tokens: Arc<Tokens>, env: Env) {
    loop {
        let set = tokens.current().await.map_err(|error| error.to_string()).and_then(|issued| {
            let life = issued.ends.saturating_duration_since(Instant::now());
            let ends_ms = env.clock.wall_ms() + life.as_millis() as i64;
            client.upgrade().map_or(Ok(()), |client| client.set_token(&issued.token, ends_ms))?;
            Ok(issued.renewal)
        });
        let next = set.unwrap_or_else(|error| {
            tracing::warn!(error, "a Kafka client has no new OAUTHBEARER token");
            Instant::now() + TOKEN_RETRY
        });
        time::sleep_until(next).await;
    }
}

/// An identity that is open or being opened, and when the opening began.
type Entry = (Arc<OnceCell<Arc<Auth>>>, Instant);

/// The identities of the worker and its connectors, by their security keys.
pub(super) struct AuthCache {
    servers: Vec<String>,
    own_keys: ClientKeys,
    own: Arc<Auth>,
    signer: Option<Arc<dyn MskSigner>>,
    others: Mutex<HashMap<ClientKeys, Entry>>,
}

impl AuthCache {
    pub(super) fn new(env: &Env, servers: &[String], own_keys: ClientKeys, security: Security) -> Result<Self, String> {
        let signer = security.signer.clone();
        let own = Arc::new(Auth::new(env.clone(), Runtime::current(), servers, &own_keys, security)?);
        Ok(Self { servers: servers.to_vec(), own_keys, own, signer, others: Mutex::default() })
    }

    pub(super) fn own(&self) -> &Arc<Auth> {
        &self.own
    }

    /// The identity that `keys` describe.
    pub(super) async fn of(&self, role: Role, keys: ClientKeys) -> Result<Arc<Auth>> {
        if keys == self.own_keys {
            return Ok(self.own.clone());
        }
        let cell = {
            let mut others = self.others.lock();
            others.retain(|_, (_, since)| since.elapsed() < SHARED_FOR);
            others.entry(keys.clone()).or_insert_with(|| (Arc::default(), Instant::now())).0.clone()
        };
        cell.get_or_try_init(|| self.open(role, keys)).await.cloned()
    }

    async fn open(&self, role: Role, keys: ClientKeys) -> Result<Arc<Auth>> {
        let (env, runtime, servers) = (self.own.env.clone(), self.own.runtime.clone(), self.servers.clone());
        let signer = self.signer.clone();
        let read = self.own.runtime.spawn_blocking(move || {
            let security = Security::from_keys(&keys, &env, signer)?;
            Auth::new(env, runtime, &servers, &keys, security).map_err(SettingsError::Invalid)
        });
        let access = read.await.map_err(|_| BusError::Closed)?.map_err(|cause| error_map::settings(role, cause))?;
        // librdkafka would retry rejected credentials indefinitely while the task appeared to run.
        let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
        let response = call(&access.cluster, request, CALL_DEADLINE).await;
        response
            .map_err(|error| bus_error(format!("authentication of the connector's {} client", role.name()), error))?;
        Ok(Arc::new(access))
    }
}
