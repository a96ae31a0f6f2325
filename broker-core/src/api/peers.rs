//! Connections to other nodes for what the coordinator of transactions and the leaders of partitions ask each other.

use std::collections::HashMap;
use std::sync::Arc;

use levada_client::{ClientError, Transport, call};
use levada_env::time::Duration;
use levada_wire::kinds::TypedRequest;
use parking_lot::Mutex;

use levada_broker_replica::ClusterLink;

/// How long an answer may take.
const PATIENCE: Duration = Duration::from_secs(10);

/// See the module.
pub struct Peers {
    link: Arc<dyn ClusterLink>,
    open: Mutex<HashMap<i32, Arc<dyn Transport>>>,
}

impl Peers {
    /// No connections yet.
    pub fn new(link: Arc<dyn ClusterLink>) -> Self {
        Self { link, open: Mutex::default() }
    }

    /// Asks a broker. After an error it is connected anew. The text of an error is for the log.
    pub async fn ask<R: TypedRequest>(&self, broker: i32, request: R) -> Result<R::Response, String> {
        let open = self.open.lock().get(&broker).cloned();
        let transport = match open {
            Some(transport) => transport,
            None => {
                let transport = self.link.connect(broker).await.map_err(|error| error.to_string())?;
                self.open.lock().entry(broker).or_insert(transport).clone()
            }
        };
        let answer: Result<R::Response, ClientError> = call(&*transport, request, PATIENCE).await;
        answer.map_err(|error| {
            let mut open = self.open.lock();
            if open.get(&broker).is_some_and(|known| Arc::ptr_eq(known, &transport)) {
                open.remove(&broker);
            }
            error.to_string()
        })
    }
}
