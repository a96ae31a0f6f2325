//! The metadata quorum of a running node: its own log at first, and a Raft quorum once another node joins.
//!
//! All higher layers hold this handle. The migration loses no change: earlier changes are part of the Raft quorum's
//! initial state, and concurrent ones wait.

use std::future::Future;
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use super::raft::RaftQuorum;
use super::{
    BoxFuture, ImageListener, MetadataImage, MetadataQuorum, MetadataRecord, Priority, QuorumError, SingleNodeQuorum,
    Turn,
};

/// Where the metadata is stored.
#[derive(Clone)]
enum Side {
    Alone(Arc<SingleNodeQuorum>),
    Cluster(Arc<RaftQuorum>),
}

impl Side {
    fn quorum(&self) -> &dyn MetadataQuorum {
        match self {
            Self::Alone(quorum) => &**quorum,
            Self::Cluster(quorum) => quorum,
        }
    }
}

struct Inner {
    side: ArcSwap<Side>,
    listeners: Mutex<Vec<Arc<dyn ImageListener>>>,
    /// Changes take the read lock, and the migration takes the write lock.
    moving: tokio::sync::RwLock<()>,
    /// The single-node quorum, if this node started standalone. It tracks deleted topics and lost metadata records.
    first: Option<Arc<SingleNodeQuorum>>,
}

/// A handle to the current metadata quorum. Cheap to clone.
#[derive(Clone)]
pub struct QuorumHandle(Arc<Inner>);

impl QuorumHandle {
    /// The quorum of a single node.
    pub fn alone(quorum: Arc<SingleNodeQuorum>) -> Self {
        Self::new(Side::Alone(quorum.clone()), Some(quorum))
    }

    /// The quorum of a member of a cluster.
    pub fn cluster(quorum: Arc<RaftQuorum>) -> Self {
        Self::new(Side::Cluster(quorum), None)
    }

    fn new(side: Side, first: Option<Arc<SingleNodeQuorum>>) -> Self {
        let side = ArcSwap::from_pointee(side);
        Self(Arc::new(Inner { side, listeners: Mutex::default(), moving: tokio::sync::RwLock::default(), first }))
    }

    /// The Raft quorum, or `None` on a standalone node.
    #[inline]
    pub fn raft(&self) -> Option<Arc<RaftQuorum>> {
        match &**self.0.side.load() {
            Side::Alone(_) => None,
            Side::Cluster(quorum) => Some(quorum.clone()),
        }
    }

    /// Migrates the metadata to the Raft quorum that `found` creates from it. `found` must return only once a restart
    /// would open that quorum. If it fails, nothing changes.
    pub async fn move_to<E, F>(&self, found: impl FnOnce(Arc<MetadataImage>) -> F) -> Result<Arc<RaftQuorum>, E>
    where
        E: From<QuorumError>,
        F: Future<Output = Result<Arc<RaftQuorum>, E>>,
    {
        let _nobody_else = self.0.moving.write().await;
        let side = Side::clone(&self.0.side.load());
        let single = match side {
            Side::Cluster(quorum) => return Ok(quorum),
            Side::Alone(single) => single,
        };
        let held = single.hold().await?;
        let before = held.image.clone();
        let quorum = found(before.clone()).await?;
        {
            let listeners = self.0.listeners.lock();
            listeners.iter().for_each(|listener| quorum.subscribe(listener.clone()));
            self.0.side.store(Arc::new(Side::Cluster(quorum.clone())));
            let now = quorum.image();
            listeners.iter().for_each(|listener| listener.on_image(&before, &now));
        }
        held.hand_over();
        Ok(quorum)
    }
}

impl MetadataQuorum for QuorumHandle {
    fn image(&self) -> Arc<MetadataImage> {
        self.0.side.load().quorum().image()
    }

    fn submit(
        &self,
        based_on: i64,
        records: Vec<MetadataRecord>,
    ) -> BoxFuture<'static, Result<Arc<MetadataImage>, QuorumError>> {
        let inner = self.0.clone();
        Box::pin(async move {
            let _not_moving = inner.moving.read().await;
            let side = inner.side.load_full();
            side.quorum().submit(based_on, records).await
        })
    }

    fn turn(&self, priority: Priority) -> BoxFuture<'static, Turn> {
        self.0.side.load().quorum().turn(priority)
    }

    fn subscribe(&self, listener: Arc<dyn ImageListener>) {
        let mut listeners = self.0.listeners.lock();
        listeners.push(listener.clone());
        self.0.side.load().quorum().subscribe(listener);
    }

    fn was_removed(&self, topic: uuid::Uuid) -> bool {
        self.0.first.as_ref().is_some_and(|first| first.was_removed(topic))
    }

    fn has_lost_records(&self) -> bool {
        self.0.first.as_ref().is_some_and(|first| first.has_lost_records())
    }

    fn controller_id(&self) -> i32 {
        match self.raft() {
            Some(quorum) => quorum.leader().map_or(-1, |(_, member)| member.broker_id),
            None => self.image().controller_id(),
        }
    }
}
