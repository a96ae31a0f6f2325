//! Admin operations on the log: topics, records, groups, dead letter queues, nodes.
//!
//! REST's `/v1` paths call it, and through them the web page and the command line. It speaks Kafka's protocol, so that any
//! node answers for the whole cluster.

mod acls;
mod assignment;
mod cluster;
mod dead_letters;
mod error;
mod groups;
mod internal_topics;
mod lag_history;
mod records;
mod topics;

pub use acls::Acl;
pub(crate) use acls::ScramUser;
pub use cluster::{ClusterView, Disk, NodeView, StatusSource};
pub(crate) use dead_letters::{CdcSource, Choice, DeadLetterQuery, KeyOrder, LetterChange, ResendRequest, queue_of};
pub use dead_letters::{DeadLetters, Origin, Resend, SnapshotOffer, UnsentCounts};
pub use error::{AdminError, check};
pub(crate) use groups::{GroupEntry, GroupView, MoveTo, MovedOffset};
pub use internal_topics::InternalTopics;
pub use lag_history::LagHistory;
pub(crate) use records::{Cursor, NewRecord, Query, Start, Written};
pub use records::{Format, FoundRecord, Page, Part, readable};
pub use topics::{NewTopic, TopicPartition};
pub(crate) use topics::{TopicChange, TopicEntry, TopicView};

use levada_client::{Admin, ClientError, Transport, call, cluster::Dial};
use levada_converters::BuiltinRegistry;
use levada_env::{Clock, time::Duration};
use levada_wire::kinds::TypedRequest;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// A page that waits longer is no help to anybody.
const DEADLINE: Duration = Duration::from_secs(10);

/// Searches and pages of records at a time; further ones wait (invariant 9).
const READERS: usize = 8;

/// Makes a way to the cluster for a `client.id`.
pub type TransportFactory = Arc<dyn Fn(&str) -> Arc<dyn Transport> + Send + Sync>;

type Result<T, E = AdminError> = std::result::Result<T, E>;

/// See the module's documentation. Cheap to clone.
#[derive(Clone)]
pub struct LogAdmin {
    shared: Arc<Shared>,
}

struct Shared {
    transports: TransportFactory,
    transport: Arc<dyn Transport>,
    /// The way to one node.
    dial: Dial,
    status: Arc<dyn StatusSource>,
    admin: Admin,
    readers: Semaphore,
    clock: Arc<dyn Clock>,
    resends: dead_letters::Resends,
    own: InternalTopics,
    schemas: Option<BuiltinRegistry>,
}

/// What a [`LogAdmin`] is made of.
pub struct LogAdminOptions {
    /// TransportFactory to the whole cluster.
    pub transports: TransportFactory,
    /// The way to one of its nodes, for what only that one knows.
    pub dial: Dial,
    /// Fetches the cluster's status.
    pub status: Arc<dyn StatusSource>,
    /// This process's node.
    pub node: i32,
    /// Wall time.
    pub clock: Arc<dyn Clock>,
    /// The node's own state.
    pub own: InternalTopics,
    /// Schemas of records that name one.
    pub schemas: Option<BuiltinRegistry>,
}

impl LogAdmin {
    /// Makes it; nothing is asked yet.
    pub fn new(options: LogAdminOptions) -> Self {
        let LogAdminOptions { transports, dial, status, node, clock, own, schemas } = options;
        let transport = transports("levada-admin");
        let admin = Admin::new(Arc::clone(&transport), DEADLINE);
        let resends = dead_letters::Resends::new(node);
        let readers = Semaphore::new(READERS);
        Self {
            shared: Arc::new(Shared {
                transports,
                transport,
                dial,
                status,
                admin,
                readers,
                clock,
                resends,
                own,
                schemas,
            }),
        }
    }

    /// How keys or values are read: by their looks (`auto`, or empty), or by a converter.
    pub fn format(&self, name: &str, is_key: bool) -> Result<Format> {
        Format::parse(name, is_key, self.shared.schemas.as_ref())
    }

    /// Whether a topic is the worker's topic of source offsets or of statuses.
    pub(crate) fn has_offsets_or_statuses(&self, topic: &str) -> bool {
        topic != self.shared.own.config && self.shared.own.others.contains(topic)
    }

    async fn call<R: TypedRequest>(&self, request: R) -> Result<R::Response, ClientError> {
        call(&*self.shared.transport, request, DEADLINE).await
    }
}
