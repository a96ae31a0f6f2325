//! Creates the admin components and connects them to the cluster.

use super::{
    ClusterAdmin, InternalTopics, TransportFactory,
    acls::AclAdmin,
    cluster::{NodeAdmin, StatusSource},
    dead_letters::{DeadLetterQueues, MarksTopic, Resender},
    groups::GroupAdmin,
    records::{RecordCounter, RecordReader, RecordWriter},
    topics::TopicAdmin,
    usage::TopicUsage,
};
use levada_client::cluster::Dial;
use levada_converters::BuiltinRegistry;
use levada_env::Clock;
use std::sync::Arc;

/// The dependencies of [`AdminServices`].
pub struct AdminOptions {
    /// Creates transports to the whole cluster.
    pub transports: TransportFactory,
    /// Connects to a single node, for data that only that node has.
    pub dial: Dial,
    /// Fetches the cluster's status.
    pub status: Arc<dyn StatusSource>,
    /// The id of this node.
    pub node: i32,
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// The topics that hold the node's own state.
    pub internal: InternalTopics,
    /// Resolves the schema ids in records.
    pub schemas: Option<BuiltinRegistry>,
}

/// The admin components of one node.
pub struct AdminServices {
    /// Consumer groups.
    pub groups: Arc<GroupAdmin>,
    /// Dead letter queues.
    pub dead_letters: Arc<DeadLetterQueues>,
    pub(super) cluster: Arc<ClusterAdmin>,
    pub(crate) resender: Arc<Resender>,
    pub(crate) topics: TopicAdmin,
    pub(crate) usage: TopicUsage,
    pub(crate) nodes: Arc<NodeAdmin>,
    pub(crate) acls: AclAdmin,
    pub(crate) counter: RecordCounter,
    pub(crate) reader: RecordReader,
    pub(crate) writer: RecordWriter,
}

impl AdminServices {
    /// Creates the components without sending a request.
    pub fn new(options: AdminOptions) -> Arc<Self> {
        let AdminOptions { transports, dial, status, node, clock, internal, schemas } = options;
        let cluster = Arc::new(ClusterAdmin::new(transports("levada-admin")));
        let internal = Arc::new(internal);
        let nodes = Arc::new(NodeAdmin::new(cluster.clone(), dial, status));
        let marks = Arc::new(MarksTopic::new(cluster.clone()));
        let dead_letters = DeadLetterQueues::new(cluster.clone(), internal.clone(), schemas.clone(), marks.clone());
        Arc::new(Self {
            groups: Arc::new(GroupAdmin::new(cluster.clone())),
            dead_letters: Arc::new(dead_letters),
            resender: Arc::new(Resender::new(cluster.clone(), internal.clone(), schemas.clone(), marks, clock, node)),
            topics: TopicAdmin::new(cluster.clone(), nodes.clone()),
            usage: TopicUsage::new(cluster.clone()),
            nodes,
            cluster: cluster.clone(),
            acls: AclAdmin::new(cluster.clone()),
            counter: RecordCounter::new(cluster.clone()),
            reader: RecordReader::new(cluster.clone(), internal.clone(), schemas, transports),
            writer: RecordWriter::new(cluster, internal),
        })
    }
}
