//! Connects the worker to the cluster: in-process calls for partitions that this node leads, and connections for the
//! others.

use levada_broker::Broker;
use levada_bus::native::Transports;
use levada_client::{Cluster, TcpOptions, TcpTransport, cluster::Dial};
use std::{sync::Arc, time::Duration};

/// Transports to the whole cluster of `broker`, and a dialer for single brokers. Connections run on `runtime`.
pub(super) fn transports(broker: &Broker, runtime: &tokio::runtime::Handle) -> (Transports, Dial) {
    let (home, broker, runtime) = (broker.node_id(), broker.clone(), runtime.clone());
    let dial: Dial = Arc::new(move |node, client_id| {
        if node.id == home {
            return broker.transport(client_id);
        }
        let options = TcpOptions {
            client_id: client_id.to_owned(),
            connect_timeout: Duration::from_secs(2),
            login: broker.node_credentials(),
            tls: broker.node_tls(),
            ..TcpOptions::default()
        };
        Arc::new(TcpTransport::new(&runtime, format!("{}:{}", node.host, node.port), options))
    });
    let cluster = Cluster::with_local_broker(home, Arc::clone(&dial), "connect-worker");
    (Arc::new(move |client_id: &str| Arc::new(cluster.for_client(client_id))), dial)
}
