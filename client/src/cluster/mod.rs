//! A whole cluster as one [`Transport`]: each request goes to the broker that must handle it.
//!
//! [`Cluster`] keeps a view of brokers, leaders and coordinators, which it learns from the responses that pass, and a connection
//! for each broker and kind of call. A request for partitions goes to their leaders, in parts where they have several; one for a
//! group or a transaction goes to its coordinator; the rest goes to any broker that responds. What proves wrong (a rejection, a
//! broken connection, silence) is looked up again before the next request for it.
//!
//! A call is made once. Whether to make it again is its caller's matter, who knows what a repetition means: [`crate::Producer`],
//! [`crate::Consumer`] and [`crate::Admin`] do it within their deadlines. Only look-ups and the list of groups, which change nothing, are
//! repeated here.

mod clients;
mod connections;
mod dispatch;
mod leader_hints;
mod routing;
mod view;

use crate::{BoxFuture, TcpOptions, TcpTransport, Transport, TransportError};
use connections::Connections;
use levada_wire::{RequestKind, ResponseKind};
use parking_lot::RwLock;
use std::sync::Arc;
use view::View;

pub use view::Node;

/// Makes a way to a broker, for a `client.id`. Called without waiting; a connection is made when it is first used.
pub type Dial = Arc<dyn Fn(&Node, &str) -> Arc<dyn Transport> + Send + Sync>;

/// What clients of one cluster share.
struct Shared {
    view: RwLock<View>,
    /// One look-up at a time: whoever comes second finds the response of the first.
    looking_up: tokio::sync::Mutex<()>,
    /// Addresses given to start with, under negative ids.
    bootstrap: Vec<Node>,
    /// The broker in this process, if there is one.
    home: Option<i32>,
    dial: Dial,
}

/// See the module's documentation. Cheap to clone; clones share connections.
#[derive(Clone)]
pub struct Cluster {
    shared: Arc<Shared>,
    connections: Arc<Connections>,
}

impl Cluster {
    /// A cluster reached over TCP by the addresses (`host:port`) of some of its brokers. Nothing is connected yet. Connections
    /// run on `runtime`.
    pub fn connect(runtime: &tokio::runtime::Handle, bootstrap: &[String], options: TcpOptions) -> Self {
        let client_id = options.client_id.clone();
        let runtime = runtime.clone();
        let dial: Dial = Arc::new(move |node, client_id| {
            let options = TcpOptions { client_id: client_id.to_owned(), ..options.clone() };
            Arc::new(TcpTransport::new(&runtime, format!("{}:{}", node.host, node.port), options))
        });
        Self::dialling(bootstrap, dial, &client_id)
    }

    /// As [`Cluster::connect`] with connections that `dial` makes.
    pub fn dialling(bootstrap: &[String], dial: Dial, client_id: &str) -> Self {
        let nodes = (2..).zip(bootstrap).map(|(place, address)| {
            let (host, port) = address.rsplit_once(':').unwrap_or((address, "9092"));
            Node { id: -place, host: host.to_owned(), port: port.parse().unwrap_or(9092) }
        });
        Self::new(nodes.collect(), None, dial, client_id)
    }

    /// A cluster of one broker, to which there is a way already.
    pub fn single(transport: Arc<dyn Transport>, client_id: &str) -> Self {
        let node = Node { id: -2, host: "localhost".to_owned(), port: 0 };
        Self::new(vec![node], None, Arc::new(move |_, _| transport.clone()), client_id)
    }

    /// The cluster of the broker `home`, which is in this process: `dial` gives the way to it without a socket, and to the others
    /// over one.
    pub fn around(home: i32, dial: Dial, client_id: &str) -> Self {
        let node = Node { id: home, host: "localhost".to_owned(), port: 0 };
        Self::new(vec![node], Some(home), dial, client_id)
    }

    fn new(bootstrap: Vec<Node>, home: Option<i32>, dial: Dial, client_id: &str) -> Self {
        let looking_up = tokio::sync::Mutex::default();
        let shared = Shared { view: RwLock::default(), looking_up, bootstrap, home, dial };
        Self { shared: Arc::new(shared), connections: Arc::new(Connections::new(client_id)) }
    }

    /// The same cluster with connections of its own, under its own `client.id`: for a client whose waits must not hold up others.
    pub fn for_client(&self, client_id: &str) -> Self {
        Self { shared: self.shared.clone(), connections: Arc::new(Connections::new(client_id)) }
    }

    /// The brokers that are known.
    pub fn nodes(&self) -> Vec<Node> {
        let view = self.shared.view.read();
        view.brokers().filter_map(|id| view.node(id).cloned()).collect()
    }
}

impl Transport for Cluster {
    fn call(&self, request: RequestKind) -> BoxFuture<'_, Result<ResponseKind, TransportError>> {
        Box::pin(self.route(request))
    }

    fn leader(&self, topic: &str, partition: i32) -> i32 {
        let view = self.shared.view.read();
        // One that is in doubt is asked for alone, so that its look-up holds up no other.
        if view.is_sure(topic) { view.leader(topic, partition) } else { view::NOBODY }
    }
}
